//! The site's own rules for jobs (`JobSubmitPlugins`): what they are told of a submission or a change, and
//! what they make of it.

use std::collections::BTreeMap;

use flurm_conf::associations::Association;
use flurm_model::{Job, PartitionState};
use flurm_wire::messages::RcMsg;
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, INFINITE, Message, NO_VAL, Text};
use serde::{Deserialize, Serialize};

use crate::access;
use crate::access::identity::Identity;
use crate::job::submit::owner_uid;
use crate::job::update;
use crate::plugins::script_fields::{Fields, LuaValue, name_also, put_memory, read, set};
use crate::refused::Refused;
use crate::view::context::ViewContext;

/// Names that scripts have for fields of a partition, beside those on the wire.
const PARTITION_NAMES: [(&str, &str); 4] = [
    ("max_oversubscribe", "max_share"),
    ("qos", "qos_char"),
    ("max_nodes_orig", "max_nodes"),
    ("min_nodes_orig", "min_nodes"),
];
/// And of a job.
const JOB_NAMES: [(&str, &str); 11] = [
    ("min_cpus", "num_cpus"),
    ("total_cpus", "num_cpus"),
    ("min_nodes", "num_nodes"),
    ("total_nodes", "num_nodes"),
    ("curr_dependency", "dependency"),
    ("orig_dependency", "dependency"),
    ("gres_req", "tres_per_node"),
    ("tres_fmt_req_str", "tres_req_str"),
    ("tres_fmt_alloc_str", "tres_alloc_str"),
    ("pack_job_id", "het_job_id"),
    ("pack_job_id_set", "het_job_id_set"),
];

/// What the script of job_submit/lua is asked.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScriptCall {
    /// What is asked for.
    pub desc: Fields,
    /// The environment of a batch job, `NAME=value`.
    pub environment: Vec<String>,
    /// The job that is to be changed; `None` for a submission.
    pub job: Option<Fields>,
    /// The partitions that the job's owner may use.
    pub partitions: BTreeMap<String, Fields>,
    /// Who asks.
    pub uid: u32,
    /// `ClusterName`.
    pub cluster: String,
    /// Priorities by quality of service.
    pub qos: BTreeMap<String, u32>,
}

/// What the script says.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScriptResult {
    /// 0, or why not.
    pub errno: u32,
    /// What the user is to read.
    pub said: Option<String>,
    /// Fields that it set.
    pub changed: Fields,
    /// Variables that it set.
    pub environment: BTreeMap<String, String>,
}

/// What a script may ask for while it works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptTable {
    /// `slurm.jobs`.
    Jobs,
    /// `slurm.reservations`.
    Reservations,
}

/// From the controller to the program that has the script.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToScript {
    /// Judge this.
    Call(Box<ScriptCall>),
    /// The table that was asked for.
    Table(BTreeMap<String, Fields>),
}

/// From the program that has the script to the controller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromScript {
    /// A table is needed.
    Wants(ScriptTable),
    /// The answer.
    Done(ScriptResult),
}

/// One of `JobSubmitPlugins`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteRule {
    /// Jobs without a partition may run in all.
    AllPartitions,
    /// Every request leaves a line in the log.
    Logging,
    /// The script decides.
    Lua,
    /// Jobs without a partition get the one of the highest tier that their user may use.
    Partition,
    /// Jobs must say how long they run.
    RequireTimeLimit,
}

impl SiteRule {
    /// The rules that a list names, in its order. `defaults` changes nothing, as in Slurm.
    pub fn of(plugins: &[String]) -> Vec<Self> {
        let rule = |name: &String| match name.trim_start_matches("job_submit/") {
            "all_partitions" => Some(Self::AllPartitions),
            "logging" => Some(Self::Logging),
            "lua" => Some(Self::Lua),
            "partition" => Some(Self::Partition),
            "require_timelimit" => Some(Self::RequireTimeLimit),
            _ => None,
        };
        plugins.iter().filter_map(rule).collect()
    }

    /// Applies a rule that needs no script.
    ///
    /// # Errors
    /// Why the job is not taken.
    pub fn apply(
        self,
        desc: &mut JobDesc,
        asker: &SubmitContext<'_>,
        tables: &ViewContext<'_>,
    ) -> Result<(), Refused> {
        let is_new = !asker.changes;
        match self {
            Self::Lua | Self::Logging => Ok(()),
            Self::RequireTimeLimit if is_new && desc.time_limit == NO_VAL => {
                Err(Refused::plain(Errno::ESLURM_MISSING_TIME_LIMIT.0))
            }
            Self::RequireTimeLimit if desc.time_limit == INFINITE => {
                Err(Refused::plain(Errno::ESLURM_INVALID_TIME_LIMIT.0))
            }
            Self::AllPartitions | Self::Partition if is_new && desc.partition.is_none() => {
                desc.partition =
                    self.partition(desc, asker, tables).map(|name| name.as_str().into());
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The partition, or partitions, of a job that names none.
    fn partition(
        self,
        desc: &JobDesc,
        asker: &SubmitContext<'_>,
        tables: &ViewContext<'_>,
    ) -> Option<String> {
        let takes_jobs = |state| matches!(state, PartitionState::Up | PartitionState::Down);
        let open = tables.cluster.partitions().filter(|one| takes_jobs(one.conf.state));
        if self == Self::AllPartitions {
            let names: Vec<String> = open.map(|one| one.conf.name.to_string()).collect();
            return (!names.is_empty()).then(|| names.join(","));
        }
        let usable = open.filter(|one| asker.may_use(desc, &one.conf, tables));
        // Of equal tiers the first counts.
        let best = usable.reduce(|best, one| {
            if one.conf.priority_tier > best.conf.priority_tier { one } else { best }
        });
        best.map(|one| one.conf.name.to_string())
    }
}

/// Who asks for what.
#[derive(Clone, Copy, Debug)]
pub struct SubmitContext<'a> {
    /// From the credential.
    pub identity: Identity,
    /// Login name of the job's owner, where known.
    pub user_name: Option<&'a str>,
    /// Names of the groups of the owner, as far as partitions ask for them.
    pub groups: &'a [String],
    /// A job is changed, not submitted.
    pub changes: bool,
}

impl SubmitContext<'_> {
    fn may_use(
        &self,
        desc: &JobDesc,
        conf: &flurm_model::PartitionConf,
        tables: &ViewContext<'_>,
    ) -> bool {
        let owner = owner_uid(desc, self.identity.uid);
        access::lets_in(tables.cluster, conf, self.identity, owner, self.groups).is_ok()
    }
}

/// Whether the site's rules look at such a request.
pub fn is_judged(message: &Message) -> bool {
    matches!(
        message,
        Message::RequestSubmitBatchJob(_)
            | Message::RequestResourceAllocation(_)
            | Message::RequestJobWillRun(_)
            | Message::RequestUpdateJob(_)
            | Message::RequestSubmitBatchHetJob(_)
            | Message::RequestHetJobAllocation(_)
            | Message::RequestUpdateCrontab(_)
    )
}

/// The descriptions in a request that the site's rules look at.
pub fn judged_descs(message: &mut Message) -> Vec<&mut JobDesc> {
    match message {
        Message::RequestSubmitBatchJob(desc)
        | Message::RequestResourceAllocation(desc)
        | Message::RequestJobWillRun(desc)
        | Message::RequestUpdateJob(desc) => vec![&mut **desc],
        Message::RequestSubmitBatchHetJob(list) | Message::RequestHetJobAllocation(list) => {
            list.components.iter_mut().collect()
        }
        Message::RequestUpdateCrontab(update) => update.jobs.iter_mut().collect(),
        _ => Vec::new(),
    }
}

/// What a script is asked about one description. `offset` is its place in a heterogeneous job. `None`
/// where the request will be refused anyway: the job to change does not exist, or is somebody else's.
pub fn script_call(
    desc: &JobDesc,
    offset: Option<u32>,
    asker: &SubmitContext<'_>,
    tables: &ViewContext<'_>,
) -> Option<ScriptCall> {
    let cluster = tables.cluster;
    let job = match asker.changes {
        false => None,
        true => {
            let (_, job) = update::target_of(desc, cluster).ok()?.find(cluster).ok()?;
            asker.identity.may_change(job, cluster.settings()).then_some(Some(job))?
        }
    };
    let mut fields = read(desc);
    let environment = desc.environment.iter().map(|entry| entry.to_string()).collect();
    fields.remove("environment");
    put_memory(&mut fields, desc.pn_min_memory);
    let mut put = |name: &str, word: LuaValue| fields.insert(name.to_owned(), word);
    let uid = job.map_or_else(|| owner_uid(desc, asker.identity.uid), |job| job.spec.uid);
    let user_name = asker.user_name.or(job.and_then(|job| job.spec.user_name.as_deref()));
    put("user_id", LuaValue::Number(uid.into()));
    put("user_name", text(user_name));
    put("argc", LuaValue::Number(desc.argv.len() as f64));
    put("spank_job_env_size", LuaValue::Number(desc.spank_job_env.len() as f64));
    for name in ["het_job_offset", "pack_job_offset"] {
        put(name, LuaValue::Number(offset.unwrap_or(NO_VAL).into()));
    }
    put("cron_job", LuaValue::Truth(desc.crontab_entry.is_some()));
    let own = association(desc, uid, tables);
    put("default_account", text(tables.cluster.default_account(uid)));
    put("default_qos", text(own.and_then(|own| own.qos_default.as_deref())));
    let allowed = own.map(|own| own.qos.join(","));
    put("assoc_qos", text(allowed.as_deref().filter(|list| !list.is_empty())));
    let usable = cluster.partitions().filter(|one| asker.may_use(desc, &one.conf, tables));
    let partitions =
        usable.map(|one| (one.conf.name.to_string(), partition_fields(&tables.partition(one))));
    Some(ScriptCall {
        desc: fields,
        environment,
        job: job.map(|job| job_fields(job, tables)),
        partitions: partitions.collect(),
        uid: asker.identity.uid,
        cluster: cluster.settings().cluster_name.clone(),
        qos: cluster.qos_all().iter().map(|qos| (qos.name.clone(), qos.priority)).collect(),
    })
}

fn text(text: Option<&str>) -> LuaValue {
    text.map_or(LuaValue::Nothing, |text| LuaValue::Text(text.to_owned()))
}

/// The association that a job would have.
fn association<'a>(desc: &JobDesc, uid: u32, tables: &ViewContext<'a>) -> Option<&'a Association> {
    let cluster = tables.cluster;
    let named = desc.partition.as_deref().and_then(|list| list.split(',').next());
    let partition = match named {
        Some(name) => name.into(),
        None => cluster.partition_default()?.conf.name.clone(),
    };
    let at = cluster.association_for(uid, desc.account.as_deref(), &partition)?;
    cluster.associations().get(at)
}

/// A partition as scripts see it (`_part_rec_field`).
fn partition_fields(info: &flurm_wire::records::PartitionInfo) -> Fields {
    let mut fields = read(info);
    let memory = [("def_mem_per_node", "def_mem_per_cpu"), ("max_mem_per_node", "max_mem_per_cpu")];
    for ((per_node, per_cpu), value) in
        memory.iter().zip([info.def_mem_per_cpu, info.max_mem_per_cpu])
    {
        let of_cpu = value & crate::job::submit::MEM_PER_CPU != 0;
        let value = LuaValue::Number((value & !crate::job::submit::MEM_PER_CPU) as f64);
        let (has, lacks) = if of_cpu { (per_cpu, per_node) } else { (per_node, per_cpu) };
        fields.insert((*has).to_owned(), value);
        fields.insert((*lacks).to_owned(), LuaValue::Nothing);
    }
    name_also(&mut fields, &PARTITION_NAMES);
    fields.insert("flag_default".to_owned(), LuaValue::Number(f64::from(info.flags & 1)));
    fields
}

/// A job as scripts see it (`slurm_lua_job_record_field`).
fn job_fields(job: &Job, tables: &ViewContext<'_>) -> Fields {
    let info = tables.job(job);
    let mut fields = read(&info);
    put_memory(&mut fields, info.pn_min_memory);
    name_also(&mut fields, &JOB_NAMES);
    let batch = job.spec.batch.as_deref();
    let argv = batch.map(|batch| batch.argv.clone()).unwrap_or_default();
    fields.insert("job_id".to_owned(), LuaValue::Number(job.id.0.into()));
    fields.insert("argv".to_owned(), LuaValue::List(1, argv));
    fields.insert("script".to_owned(), text(batch.map(|batch| batch.script.as_str())));
    fields
}

/// The table that a script asked for.
pub fn script_table(table: ScriptTable, tables: &ViewContext<'_>) -> BTreeMap<String, Fields> {
    match table {
        ScriptTable::Jobs => {
            let one = |job: &Job| (job.id.to_string(), job_fields(job, tables));
            tables.cluster.jobs().map(one).collect()
        }
        ScriptTable::Reservations => {
            let Message::ResponseReservationInfo(list) = tables.reservations() else {
                return BTreeMap::new();
            };
            let one = |info: &flurm_wire::records::ReservationInfo| {
                let mut fields = read(info);
                let length = info.end_time.0 - info.start_time.0;
                fields.insert("duration".to_owned(), LuaValue::Number(length as f64));
                (info.name.clone().unwrap_or_default(), fields)
            };
            list.reservations.iter().map(one).collect()
        }
    }
}

/// Does to a description what a script said.
///
/// # Errors
/// It said no.
pub fn obey_script(desc: &mut JobDesc, word: &ScriptResult) -> Result<(), Refused> {
    for (name, value) in &word.changed {
        set(desc, name, value);
    }
    for (name, value) in &word.environment {
        let entry: Text = format!("{name}={value}").as_str().into();
        let own = |entry: &Text| entry.split_once('=').is_some_and(|(own, _)| own == name);
        match desc.environment.iter_mut().find(|entry| own(entry)) {
            Some(old) => *old = entry,
            None => desc.environment.insert(0, entry),
        }
    }
    if word.errno == 0 { Ok(()) } else { Err(Refused::plain(word.errno)) }
}

/// Lets a reply tell the user what the site's rules said.
pub fn say(reply: Message, said: Option<String>) -> Message {
    let Some(said) = said else { return reply };
    let with = |text: Option<String>| match text.filter(|text| !text.is_empty()) {
        Some(text) => Some(format!("{said}\n{text}")),
        None => Some(said.clone()),
    };
    match reply {
        Message::ResponseSubmitBatchJob(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseSubmitBatchJob(answer)
        }
        Message::ResponseResourceAllocation(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseResourceAllocation(answer)
        }
        Message::ResponseHetJobAllocation(mut list) => {
            if let Some(first) = list.components.first_mut() {
                first.job_submit_user_msg = with(None);
            }
            Message::ResponseHetJobAllocation(list)
        }
        Message::ResponseJobWillRun(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseJobWillRun(answer)
        }
        Message::ResponseUpdateCrontab(mut answer) => {
            answer.job_submit_user_msg = with(None);
            Message::ResponseUpdateCrontab(answer)
        }
        Message::ResponseSlurmRc(code) => {
            let answer = RcMsg { return_code: code.return_code, err_msg: with(None) };
            Message::ResponseSlurmRcMsg(answer)
        }
        Message::ResponseSlurmRcMsg(answer) => {
            Message::ResponseSlurmRcMsg(RcMsg { err_msg: with(answer.err_msg), ..answer })
        }
        other => other,
    }
}
