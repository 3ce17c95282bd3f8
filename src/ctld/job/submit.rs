//! Converts a submitted [`JobDesc`] to a [`JobSpec`].
//!
//! Every option is either kept or refused with Slurm's error; none is silently dropped.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use flurm_base::Time;
use flurm_base::hostlist::Hostlist;
pub(crate) use flurm_base::slurm::MEM_PER_CPU;
pub(crate) use flurm_base::slurm::NICE_OFFSET;
use flurm_model::shape::layout::Distribution;
use flurm_model::shape::request::{self};
use flurm_model::{
    ArrayRequest, Batch, Errno, JobSpec, JobTemplate, Limit, Mail, Memory, NodeName, OpenMode,
    PartitionName, Refusal, Requests, Sharing, Size, Streams, TaskSet, Warning,
};
use flurm_wire::records::JobDesc;
use flurm_wire::{INFINITE, NO_VAL, NO_VAL16, NO_VAL64, Text, UnixTime};

use crate::access::identity::{Identity, Level};
use crate::options::{refuse_unsupported, stored};
use crate::view::context::clipped;

const KILL_INV_DEP: u64 = 1 << 0;
const NO_KILL_INV_DEP: u64 = 1 << 1;
const EXTERNAL_JOB: u64 = 1 << 24;
/// SLURM_AUTH_NOBODY: what clients of 23.11 and later send instead of their own user and group id.
const AUTH_NOBODY: u32 = 99;

/// The caller and the site settings that a submission is validated against.
pub struct Submitter<'a> {
    /// From the credential.
    pub identity: &'a Identity,
    /// Login name of the job's owner, if known.
    pub user_name: Option<String>,
    /// All gids of the job's owner, if known.
    pub groups: Vec<u32>,
    /// The caller's privilege level.
    pub level: Level,
    /// The client's protocol version.
    pub client_release: u16,
    /// `MaxArraySize`.
    pub array_size_max: u32,
    /// `GresTypes`.
    pub gres_types: &'a [String],
}

/// Translates a request for an allocation: a job without a script.
pub fn allocation_job(desc: &JobDesc, submitter: &Submitter<'_>) -> Result<JobSpec, Refusal> {
    refuse_unsupported(desc)?;
    job(desc, submitter, None)
}

/// Translates a batch submission.
pub fn batch_job(desc: &JobDesc, submitter: &Submitter<'_>) -> Result<JobSpec, Refusal> {
    refuse_unsupported(desc)?;
    owner(desc, submitter)?;
    let script = text(&desc.script);
    if desc.bitflags & EXTERNAL_JOB != 0 {
        return match script {
            None => job(desc, submitter, None),
            Some(_) => Err(Refusal::from(Errno::ESLURM_INVALID_EXTERNAL_JOB)),
        };
    }
    let script = script.ok_or_else(|| Refusal::from(Errno::ESLURM_JOB_SCRIPT_MISSING))?;
    if desc.environment.is_empty() {
        return Err(Refusal::from(Errno::ESLURM_ENVIRONMENT_MISSING));
    }
    // A job that submits others must not pass its key on to them.
    let mut environment = strings(&desc.environment);
    environment.retain(|entry| super::submit_key::key_in(entry).is_none());
    let batch = Batch {
        script,
        argv: strings(&desc.argv),
        environment: environment.into(),
        spank_environment: strings(&desc.spank_job_env),
    };
    job(desc, submitter, Some(Arc::new(batch)))
}

fn job(
    desc: &JobDesc,
    submitter: &Submitter<'_>,
    batch: Option<Arc<Batch>>,
) -> Result<JobSpec, Refusal> {
    let (uid, gid) = owner(desc, submitter)?;
    let (nodes_required, nodes_excluded) = named_nodes(desc)?;
    let mut requests = if batch.is_some() { stored::read(desc) } else { allocation_requests(desc) };
    requests.reserve(desc.reservation.as_deref());
    let hosts = task_hosts(desc, submitter, &nodes_required)?;
    requests.details.set_task_hosts(hosts.map(str::to_owned));
    requests.details.set_node_counts(crate::options::values::node_counts(desc)?);
    super::tres_per_task::check(desc.tres_per_task.as_deref())?;
    super::tres_bind::check(desc.tres_bind.as_deref(), submitter.client_release)?;
    let mut size = size(desc, &nodes_required)?;
    requests.are_nodes_candidates = names_candidates(desc, submitter, &nodes_required);
    bound_nodes_by_tasks(desc, submitter, &mut size);
    request::resolve(&requests, &mut size)?;
    let template = JobTemplate {
        gid,
        user_name: submitter.user_name.clone(),
        groups: submitter.groups.clone(),
        // Account names are lower case.
        account: text(&desc.account).map(|name| name.to_lowercase()),
        partitions: partitions(desc),
        qos: text(&desc.qos),
        comment: text(&desc.comment),
        admin_comment: text(&desc.admin_comment)
            .filter(|_| submitter.level >= Level::Administrator),
        size,
        time_limit: limit(desc.time_limit),
        time_min: number(desc.time_min),
        priority: priority(desc, submitter),
        nice: nice(desc, submitter)?,
        begin: time(desc.begin_time),
        deadline: time(desc.deadline),
        nodes_required,
        nodes_excluded,
        features: text(&desc.features),
        // Rebooting requires exclusive nodes.
        sharing: if desc.reboot == 1 { Some(Sharing::Exclusive) } else { sharing(desc.shared)? },
        contiguous: desc.contiguous == 1,
        requeue: flag(desc.requeue),
        kill_on_node_fail: flag(desc.kill_on_node_fail).unwrap_or(true),
        kill_on_invalid_dependency: kills_on_invalid_dependency(desc),
        warning: warning(desc),
        reboot: reboots(desc, submitter)?,
        wait_all_nodes: flag(desc.wait_all_nodes),
        // As in Slurm, arrays ignore `--immediate`.
        immediate: desc.immediate == 1 && text(&desc.array_inx).is_none(),
        submit_host: text(&desc.alloc_node).or_else(|| submit_host(desc)),
        client_release: submitter.client_release,
        array: array(desc, submitter.array_size_max)?.map(Box::new),
        cron: None,
    };
    let spec = JobSpec {
        name: desc.name.as_deref().unwrap_or_default().to_owned(),
        uid,
        work_dir: text(&desc.work_dir).unwrap_or_else(|| "/".into()),
        streams: streams(desc).into(),
        batch,
        mail: Mail { types: count(desc.mail_type).unwrap_or(0), user: text(&desc.mail_user) }
            .into(),
        requests: requests.into(),
        submit_line: desc.submit_line.as_deref().map(Box::from),
        alloc_sid: number(desc.alloc_sid).unwrap_or(0),
        template: template.into(),
    };
    with_known_gres(spec, submitter.gres_types)
}

/// The requests of srun or salloc, which have no [`Batch`] for their command and SPANK variables.
fn allocation_requests(desc: &JobDesc) -> Requests {
    let mut requests =
        Requests { spank_environment: strings(&desc.spank_job_env), ..stored::read(desc) };
    requests.clear_details();
    requests.details.set_command(desc.argv.first().map(|it| clipped(it).into_owned()));
    requests
}

/// The clients of 22.05 leave it to the controller to derive node counts from the task count, and
/// their srun starts no more tasks than it has asked for.
fn bound_nodes_by_tasks(desc: &JobDesc, submitter: &Submitter<'_>, size: &mut Size) {
    let is_older = submitter.client_release < flurm_wire::Release::V23_02.version();
    let Some(tasks) = size.tasks.filter(|_| is_older) else { return };
    if let Some(each) = size.tasks_per_node.filter(|each| *each > 0 && desc.min_nodes == NO_VAL) {
        size.nodes_min = size.nodes_min.max(tasks.div_ceil(each.into()));
    }
    size.nodes_max = size.nodes_max.map(|max| max.min(tasks).max(size.nodes_min));
}

/// Checks the job's GRES against `GresTypes`.
fn with_known_gres(spec: JobSpec, types: &[String]) -> Result<JobSpec, Refusal> {
    let mut names = request::gres_requests(&spec).into_iter().map(|request| request.name);
    let Some(name) = names.find(|name| !types.contains(name)) else { return Ok(spec) };
    Err(Refusal::new(Errno::ESLURM_INVALID_GRES, format!("{name} is not among GresTypes")))
}

/// The required and the excluded nodes.
fn named_nodes(desc: &JobDesc) -> Result<(Vec<NodeName>, Vec<NodeName>), Refusal> {
    let required = nodes(&desc.req_nodes, "--nodelist")?;
    let excluded = nodes(&desc.exc_nodes, "--exclude")?;
    let set: BTreeSet<&NodeName> = excluded.iter().collect();
    if let Some(name) = required.iter().find(|name| set.contains(name)) {
        let text = format!("{name} is both required and excluded");
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text));
    }
    Ok((required, excluded))
}

/// The hostlist of `--distribution=arbitrary`, which must name a node for each task. Before 25.11
/// Slurm accepts other counts, and the list then only names the required nodes.
fn task_hosts<'d>(
    desc: &'d JobDesc,
    submitter: &Submitter<'_>,
    distinct: &[NodeName],
) -> Result<Option<&'d str>, Refusal> {
    let list = desc
        .req_nodes
        .as_deref()
        .filter(|_| Distribution::from_bits(desc.task_dist).is_arbitrary());
    let Some(hosts) = list.and_then(|list| Hostlist::parse(list).ok()) else { return Ok(None) };
    let other_nodes = number(desc.min_nodes).is_some_and(|nodes| nodes as usize != distinct.len());
    let errno = match number(desc.num_tasks) {
        Some(_) if other_nodes => Errno::ESLURM_INVALID_NODE_COUNT,
        Some(tasks) if tasks as usize == hosts.iter().count() => return Ok(list),
        _ => Errno::ESLURM_BAD_TASK_COUNT,
    };
    if submitter.client_release < flurm_wire::Release::V25_11.version() {
        return Ok(None);
    }
    let text = "--distribution=arbitrary: the task and node counts must match the node list";
    Err(Refusal::new(errno, text))
}

/// Since 23.02, a `--nodelist` with more nodes than the job needs names candidates.
fn names_candidates(desc: &JobDesc, submitter: &Submitter<'_>, named: &[NodeName]) -> bool {
    let is_longer = number(desc.min_nodes).is_some_and(|least| named.len() > least as usize);
    let is_new = submitter.client_release >= flurm_wire::Release::V23_02.version();
    is_longer && is_new
}

/// `--reboot`.
fn reboots(desc: &JobDesc, submitter: &Submitter<'_>) -> Result<bool, Refusal> {
    if desc.reboot == 1 && submitter.level < Level::Administrator {
        let text = "rebooting of nodes is only allowed for admins";
        return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text));
    }
    Ok(desc.reboot == 1)
}

/// `--kill-on-invalid-dep` (slurm.h, `KILL_INV_DEP`, `NO_KILL_INV_DEP`).
fn kills_on_invalid_dependency(desc: &JobDesc) -> Option<bool> {
    match (desc.bitflags & KILL_INV_DEP != 0, desc.bitflags & NO_KILL_INV_DEP != 0) {
        (true, _) => Some(true),
        (false, true) => Some(false),
        (false, false) => None,
    }
}

/// Parses `--array`: the task IDs and an optional `%` throttle.
fn array(desc: &JobDesc, size_max: u32) -> Result<Option<ArrayRequest>, Refusal> {
    let Some(text) = text(&desc.array_inx) else { return Ok(None) };
    let refuse = |why: String| Refusal::new(Errno::ESLURM_INVALID_ARRAY, why);
    if size_max == 0 {
        return Err(refuse("MaxArraySize is 0".into()));
    }
    // Any range may have a throttle, and the first one counts. An empty one, as from an unset shell
    // variable, sets no limit.
    let (mut ranges, mut most) = (Vec::new(), None);
    for range in text.split(',') {
        let (range, throttle) = range.split_once('%').map_or((range, None), |(r, t)| (r, Some(t)));
        ranges.push(range.replace(['[', ']'], ""));
        if let Some(throttle) = throttle.map(|text| text.trim_end_matches(']')) {
            let number = if throttle.is_empty() { Ok(0) } else { throttle.parse::<u32>() };
            let number =
                number.map_err(|_| refuse(format!("invalid array task throttle {throttle:?}")))?;
            most.get_or_insert(number);
        }
    }
    let list = &ranges.join(",");
    let tasks = TaskSet::parse(list, size_max).map_err(refuse)?;
    let step = list.split_once(':').and_then(|(_, rest)| rest.split(',').next());
    let step = step.and_then(|step| step.parse().ok()).unwrap_or(1);
    Ok(Some(ArrayRequest { tasks, running_max: most.filter(|most| *most > 0), step }))
}

/// sbatch sends its hostname only in the job's environment.
fn submit_host(desc: &JobDesc) -> Option<String> {
    let entries = desc.environment.iter().filter_map(|entry| entry.split_once('='));
    let mut hosts = entries.filter(|(key, _)| *key == "SLURM_SUBMIT_HOST");
    hosts.next().map(|(_, host)| host.to_owned())
}

/// Returns the uid or gid if the client set one.
pub(crate) fn named_id(id: u32) -> Option<u32> {
    (id != NO_VAL && id != AUTH_NOBODY).then_some(id)
}

/// Returns the owner of a submitted job: the uid in `desc`, or else the sender.
pub fn owner_uid(desc: &JobDesc, sender: u32) -> u32 {
    named_id(desc.user_id).unwrap_or(sender)
}

/// Returns the job's uid and gid. Both must match the credential, unless root or SlurmUser submits
/// (`_valid_id`).
fn owner(desc: &JobDesc, submitter: &Submitter<'_>) -> Result<(u32, u32), Refusal> {
    let me = submitter.identity;
    let uid = named_id(desc.user_id).unwrap_or(me.uid);
    let gid = named_id(desc.group_id).unwrap_or(me.gid);
    if uid != me.uid && submitter.level < Level::SlurmUser {
        return Err(Refusal::from(Errno::ESLURM_USER_ID_MISSING));
    }
    if gid != me.gid && submitter.level < Level::SlurmUser {
        return Err(Refusal::from(Errno::ESLURM_GROUP_ID_MISSING));
    }
    if submitter.user_name.is_none() {
        let text = format!("uid {uid} is not known to the controllers");
        return Err(Refusal::new(Errno::ESLURM_USER_ID_MISSING, text));
    }
    Ok((uid, gid))
}

fn size(desc: &JobDesc, required: &[NodeName]) -> Result<Size, Refusal> {
    let named = u32::try_from(required.len()).unwrap_or(u32::MAX);
    let nodes_min = number(desc.min_nodes).unwrap_or(named).max(1);
    let nodes_max = number(desc.max_nodes).filter(|max| *max > 0);
    if nodes_max.is_some_and(|max| max < nodes_min) {
        return Err(Errno::ESLURM_INVALID_NODE_COUNT.into());
    }
    let tasks = number(desc.num_tasks);
    if tasks == Some(0) {
        return Err(Errno::ESLURM_BAD_TASK_COUNT.into());
    }
    // Slurm's commands always send a CPU count; slurmrestd need not.
    let cpus_min = number(desc.min_cpus).unwrap_or_else(|| match desc.overcommit {
        1 => nodes_min,
        _ => {
            let on_nodes =
                nodes_min.saturating_mul(count(desc.ntasks_per_node).unwrap_or(1).into());
            tasks.unwrap_or(on_nodes).saturating_mul(count(desc.cpus_per_task).unwrap_or(1).into())
        }
    });
    Ok(Size {
        cpus_min: cpus_min.max(1),
        cpus_max: number(desc.max_cpus).filter(|max| *max > 0),
        nodes_min,
        nodes_max,
        tasks,
        tasks_per_node: count(desc.ntasks_per_node),
        tasks_per_socket: count(desc.ntasks_per_socket),
        tasks_per_core: count(desc.ntasks_per_core),
        tasks_per_board: count(desc.ntasks_per_board),
        tasks_per_tres: count(desc.ntasks_per_tres),
        cpus_per_task: count(desc.cpus_per_task),
        cpus_per_node_min: count(desc.pn_min_cpus),
        memory: memory(desc.pn_min_memory),
        tmp_disk_mb: number(desc.pn_min_tmp_disk).unwrap_or(0),
        boards_per_node: count(desc.boards_per_node),
        sockets_per_board: count(desc.sockets_per_board),
        sockets_per_node: count(desc.sockets_per_node),
        cores_per_socket: count(desc.cores_per_socket),
        threads_per_core: count(desc.threads_per_core),
        overcommit: desc.overcommit == 1,
        core_spec: (desc.core_spec != NO_VAL16).then_some(desc.core_spec),
    })
}

/// Decodes Slurm's memory encoding; `None` if unset.
pub(crate) fn memory(value: u64) -> Option<Memory> {
    if value == NO_VAL64 {
        return None;
    }
    if value & MEM_PER_CPU != 0 {
        return Some(Memory::PerCpu(value & !MEM_PER_CPU));
    }
    Some(Memory::PerNode(value))
}

fn streams(desc: &JobDesc) -> Streams {
    let open_mode = match desc.open_mode {
        1 => Some(OpenMode::Append),
        2 => Some(OpenMode::Truncate),
        _ => None,
    };
    Streams {
        std_in: text(&desc.std_in),
        std_out: text(&desc.std_out),
        std_err: text(&desc.std_err),
        open_mode,
    }
}

fn partitions(desc: &JobDesc) -> Vec<PartitionName> {
    let list = desc.partition.as_deref().unwrap_or("");
    let mut seen = BTreeSet::new();
    let names = list.split(',').filter(|name| !name.is_empty() && seen.insert(*name));
    names.map(PartitionName::from).collect()
}

/// Any user may submit with priority 0 (hold). As in Slurm, other values count only for operators.
fn priority(desc: &JobDesc, submitter: &Submitter<'_>) -> Option<u32> {
    let is_operator = submitter.level >= Level::Operator;
    number(desc.priority).filter(|value| *value == 0 || *value != INFINITE && is_operator)
}

fn nice(desc: &JobDesc, submitter: &Submitter<'_>) -> Result<i32, Refusal> {
    let Some(value) = number(desc.nice) else { return Ok(0) };
    let nice = i32::try_from(i64::from(value) - i64::from(NICE_OFFSET)).unwrap_or(0);
    if nice < 0 && submitter.level < Level::Operator {
        return Err(Refusal::from(Errno::ESLURM_INVALID_NICE));
    }
    Ok(nice)
}

/// Expands a host list option, keeping the first occurrence of each name.
pub(crate) fn nodes(
    value: &Option<impl Deref<Target = str>>,
    option: &str,
) -> Result<Vec<NodeName>, Refusal> {
    let Some(list) = value.as_deref().filter(|list| !list.is_empty()) else {
        return Ok(Vec::new());
    };
    let hosts = Hostlist::parse(list).map_err(|error| {
        Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, format!("{option}={list}: {error}"))
    })?;
    let mut seen = BTreeSet::new();
    Ok(hosts.iter().map(NodeName::from).filter(|name| seen.insert(name.clone())).collect())
}

/// `--exclusive` and `--oversubscribe` in Slurm's encoding (slurm.h, `JOB_SHARED_*`).
pub(crate) fn sharing(value: u16) -> Result<Option<Sharing>, Refusal> {
    match value {
        NO_VAL16 => Ok(None),
        0 => Ok(Some(Sharing::Exclusive)),
        1 => Ok(Some(Sharing::Oversubscribe)),
        2 => Ok(Some(Sharing::User)),
        3 => Ok(Some(Sharing::Mcs)),
        4 => Ok(Some(Sharing::Topology)),
        other => {
            let text = format!("unknown node sharing mode {other}");
            Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text))
        }
    }
}

fn warning(desc: &JobDesc) -> Option<Warning> {
    (desc.warn_signal != 0).then_some(Warning {
        signal: desc.warn_signal,
        before_s: desc.warn_time,
        flags: desc.warn_flags,
    })
}

/// Copies strings, so that they do not keep the message buffer alive.
fn strings(texts: &[Text]) -> Vec<String> {
    texts.iter().map(|text| text.to_string()).collect()
}

/// Returns the string unless it is unset or empty.
pub(crate) fn text(value: &Option<impl Deref<Target = str>>) -> Option<String> {
    value.as_deref().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Returns the value unless it is `NO_VAL`.
pub fn number(value: u32) -> Option<u32> {
    (value != NO_VAL).then_some(value)
}

/// Returns the count unless it is unset, zero or infinite.
pub(crate) fn count(value: u16) -> Option<u16> {
    (value != NO_VAL16 && value != 0 && value != u16::MAX).then_some(value)
}

/// Returns the boolean unless it is unset.
pub(crate) fn flag(value: u16) -> Option<bool> {
    (value != NO_VAL16).then_some(value != 0)
}

/// Decodes a limit; `None` if unset.
pub(crate) fn limit(value: u32) -> Option<Limit> {
    match value {
        NO_VAL => None,
        INFINITE => Some(Limit::Unlimited),
        minutes => Some(Limit::Max(minutes)),
    }
}

/// Decodes a timestamp; `None` if unset.
pub fn time(value: UnixTime) -> Option<Time> {
    (value.0 != 0 && value.0 != i64::from(NO_VAL)).then(|| Time::from_secs(value.0))
}
