//! `JobSubmitPlugins`: the built-in plugins, and the data exchanged with job_submit/lua.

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
use crate::plugins::script_fields::{Fields, LuaValue, add_aliases, put_memory, read, set};
use crate::refused::Refused;
use crate::view::context::ViewContext;

/// Lua aliases of partition fields, as (alias, wire name).
const PARTITION_NAMES: [(&str, &str); 4] = [
    ("max_oversubscribe", "max_share"),
    ("qos", "qos_char"),
    ("max_nodes_orig", "max_nodes"),
    ("min_nodes_orig", "min_nodes"),
];
/// Lua aliases of job fields.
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

/// Input of one job_submit/lua call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScriptCall {
    /// The job description.
    pub desc: Fields,
    /// The environment of a batch job, `NAME=value`.
    pub environment: Vec<String>,
    /// The job that is to be changed; `None` for a submission.
    pub job: Option<Fields>,
    /// The partitions that the job's owner may use.
    pub partitions: BTreeMap<String, Fields>,
    /// The caller.
    pub uid: u32,
    /// `ClusterName`.
    pub cluster: String,
    /// The priority of each QOS.
    pub qos: BTreeMap<String, u32>,
}

/// Result of one job_submit/lua call.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScriptResult {
    /// Slurm error number; 0 accepts the request.
    pub errno: u32,
    /// Message for the user.
    pub said: Option<String>,
    /// Fields that it set.
    pub changed: Fields,
    /// Variables that it set.
    pub environment: BTreeMap<String, String>,
}

/// A table that the script can request during a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScriptTable {
    /// `slurm.jobs`.
    Jobs,
    /// `slurm.reservations`.
    Reservations,
}

/// A message from the controller to the script's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToScript {
    /// Run the script on this request.
    Call(Box<ScriptCall>),
    /// The requested table.
    Table(BTreeMap<String, Fields>),
}

/// A message from the script's process to the controller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromScript {
    /// A table is needed.
    Wants(ScriptTable),
    /// The call has returned.
    Done(ScriptResult),
}

/// One of `JobSubmitPlugins`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteRule {
    /// Jobs without a partition may run in all.
    AllPartitions,
    /// Logs every request.
    Logging,
    /// Runs `job_submit.lua`.
    Lua,
    /// Jobs without a partition get the one of the highest tier that their user may use.
    Partition,
    /// Requires a finite time limit.
    RequireTimeLimit,
}

impl SiteRule {
    /// Parses the plugin list, keeping its order. `defaults` has no effect, as in Slurm.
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

    /// Applies a built-in plugin.
    ///
    /// # Errors
    /// The plugin refuses the job.
    pub fn apply(
        self,
        desc: &mut JobDesc,
        context: &SubmitContext<'_>,
        view: &ViewContext<'_>,
    ) -> Result<(), Refused> {
        let is_new = !context.changes;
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
                    self.partition(desc, context, view).map(|name| name.as_str().into());
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The partition, or partitions, of a job that names none.
    fn partition(
        self,
        desc: &JobDesc,
        context: &SubmitContext<'_>,
        view: &ViewContext<'_>,
    ) -> Option<String> {
        let takes_jobs = |state| matches!(state, PartitionState::Up | PartitionState::Down);
        let open = view.cluster.partitions().filter(|one| takes_jobs(one.conf.state));
        if self == Self::AllPartitions {
            let names: Vec<String> = open.map(|one| one.conf.name.to_string()).collect();
            return (!names.is_empty()).then(|| names.join(","));
        }
        let usable = open.filter(|one| context.may_use(desc, &one.conf, view));
        // The first partition wins a tie.
        let best = usable.reduce(|best, one| {
            if one.conf.priority_tier > best.conf.priority_tier { one } else { best }
        });
        best.map(|one| one.conf.name.to_string())
    }
}

/// The caller and the kind of request, as plugins see them.
#[derive(Clone, Copy, Debug)]
pub struct SubmitContext<'a> {
    /// From the credential.
    pub identity: Identity,
    /// Login name of the job's owner, where known.
    pub user_name: Option<&'a str>,
    /// The owner's group names, if any partition sets `AllowGroups`.
    pub groups: &'a [String],
    /// True for an update, false for a submission.
    pub changes: bool,
}

impl SubmitContext<'_> {
    fn may_use(
        &self,
        desc: &JobDesc,
        conf: &flurm_model::PartitionConf,
        view: &ViewContext<'_>,
    ) -> bool {
        let owner = owner_uid(desc, self.identity.uid);
        access::check_user(view.cluster, conf, self.identity, owner, self.groups).is_ok()
    }
}

/// Returns whether the plugins apply to this message type.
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

/// Returns the job descriptions in a message that the plugins apply to.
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

/// Builds the script's input for one job description; `offset` is its hetjob component index.
///
/// Returns `None` for an update that will be refused anyway, because the job does not exist or the
/// caller may not modify it.
pub fn script_call(
    desc: &JobDesc,
    offset: Option<u32>,
    context: &SubmitContext<'_>,
    view: &ViewContext<'_>,
) -> Option<ScriptCall> {
    let cluster = view.cluster;
    let job = match context.changes {
        false => None,
        true => {
            let (_, job) = update::target_of(desc, cluster).ok()?.find(cluster).ok()?;
            context.identity.may_change(job, cluster.settings()).then_some(Some(job))?
        }
    };
    let mut fields = read(desc);
    let environment = desc.environment.iter().map(|entry| entry.to_string()).collect();
    fields.remove("environment");
    put_memory(&mut fields, desc.pn_min_memory);
    let mut put = |name: &str, value: LuaValue| fields.insert(name.to_owned(), value);
    let uid = job.map_or_else(|| owner_uid(desc, context.identity.uid), |job| job.spec.uid);
    let user_name = context.user_name.or(job.and_then(|job| job.spec.user_name.as_deref()));
    put("user_id", LuaValue::Number(uid.into()));
    put("user_name", text(user_name));
    put("argc", LuaValue::Number(desc.argv.len() as f64));
    put("spank_job_env_size", LuaValue::Number(desc.spank_job_env.len() as f64));
    for name in ["het_job_offset", "pack_job_offset"] {
        put(name, LuaValue::Number(offset.unwrap_or(NO_VAL).into()));
    }
    put("cron_job", LuaValue::Truth(desc.crontab_entry.is_some()));
    let own = association(desc, uid, view);
    put("default_account", text(view.cluster.default_account(uid)));
    put("default_qos", text(own.and_then(|own| own.qos_default.as_deref())));
    let allowed = own.map(|own| own.qos.join(","));
    put("assoc_qos", text(allowed.as_deref().filter(|list| !list.is_empty())));
    let usable = cluster.partitions().filter(|one| context.may_use(desc, &one.conf, view));
    let partitions =
        usable.map(|one| (one.conf.name.to_string(), partition_fields(&view.partition(one))));
    Some(ScriptCall {
        desc: fields,
        environment,
        job: job.map(|job| job_fields(job, view)),
        partitions: partitions.collect(),
        uid: context.identity.uid,
        cluster: cluster.settings().cluster_name.clone(),
        qos: cluster.qos_all().iter().map(|qos| (qos.name.clone(), qos.priority)).collect(),
    })
}

fn text(text: Option<&str>) -> LuaValue {
    text.map_or(LuaValue::Nothing, |text| LuaValue::Text(text.to_owned()))
}

/// The association that a job would have.
fn association<'a>(desc: &JobDesc, uid: u32, view: &ViewContext<'a>) -> Option<&'a Association> {
    let cluster = view.cluster;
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
    add_aliases(&mut fields, &PARTITION_NAMES);
    fields.insert("flag_default".to_owned(), LuaValue::Number(f64::from(info.flags & 1)));
    fields
}

/// A job as scripts see it (`slurm_lua_job_record_field`).
fn job_fields(job: &Job, view: &ViewContext<'_>) -> Fields {
    let info = view.job(job);
    let mut fields = read(&info);
    put_memory(&mut fields, info.pn_min_memory);
    add_aliases(&mut fields, &JOB_NAMES);
    let batch = job.spec.batch.as_deref();
    let argv = batch.map(|batch| batch.argv.clone()).unwrap_or_default();
    fields.insert("job_id".to_owned(), LuaValue::Number(job.id.0.into()));
    fields.insert("argv".to_owned(), LuaValue::List(1, argv));
    fields.insert("script".to_owned(), text(batch.map(|batch| batch.script.as_str())));
    fields
}

/// The table that a script asked for.
pub fn script_table(table: ScriptTable, view: &ViewContext<'_>) -> BTreeMap<String, Fields> {
    match table {
        ScriptTable::Jobs => {
            let one = |job: &Job| (job.id.to_string(), job_fields(job, view));
            view.cluster.jobs().map(one).collect()
        }
        ScriptTable::Reservations => {
            let Message::ResponseReservationInfo(list) = view.reservations(|_| true) else {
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

/// Applies the script's changes to a job description.
///
/// # Errors
/// The script refused the request.
pub fn obey_script(desc: &mut JobDesc, result: &ScriptResult) -> Result<(), Refused> {
    for (name, value) in &result.changed {
        set(desc, name, value);
    }
    for (name, value) in &result.environment {
        let entry: Text = format!("{name}={value}").as_str().into();
        let own = |entry: &Text| entry.split_once('=').is_some_and(|(own, _)| own == name);
        match desc.environment.iter_mut().find(|entry| own(entry)) {
            Some(old) => *old = entry,
            None => desc.environment.insert(0, entry),
        }
    }
    if result.errno == 0 { Ok(()) } else { Err(Refused::plain(result.errno)) }
}

/// Attaches the plugins' user message to a reply.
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
