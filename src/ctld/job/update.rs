//! `scontrol update job`, `hold` and `release`: converts a sparse [`JobDesc`] to [`JobChanges`].

use flurm_base::slurm::signal::SIGKILL;
use flurm_model::{
    Cluster, Errno, Job, JobBase, JobChanges, NodeName, Operation, PartitionName, PriorityChange,
    Refusal, TaskAct, TresChanges,
};
use flurm_wire::messages::kill_flags;
use flurm_wire::records::JobDesc;
use flurm_wire::{INFINITE, NO_VAL, NO_VAL16, Release, Text};

use crate::access::identity::{Identity, Level};
use crate::access::job::modifiable_target;
use crate::action::Action;
use crate::job::submit::{
    NICE_OFFSET, count, flag, limit, memory, nodes, number, owner_uid, sharing, time,
};
use crate::job::target::{Found, Target};
use crate::job::task_errors::{self, update_error};
use crate::job::{constraint, update_admission};
use crate::request::{ReplyKind, Rpc};

/// `ResetAccrueTime` among the `bitflags` (slurm.h).
const RESET_ACCRUE_TIME: u64 = 1 << 21;
/// `alloc_sid` that makes a hold the user's (slurm.h, `ALLOC_SID_USER_HOLD`).
const ALLOC_SID_USER_HOLD: u32 = 2;

/// Handles a job update.
pub(crate) fn answer(rpc: Rpc<'_>, desc: &JobDesc) -> Result<Action, Refusal> {
    let rpc = Rpc { caller: acting_user(desc, rpc.caller), ..rpc };
    let Rpc { caller, cluster, now, .. } = rpc;
    let (found, job) = updatable_target(caller, desc, cluster)?;
    // A numeric ID, as slurmrestd sends it, names only the array's own record.
    let own = match found {
        Found::Tasks(id, None) if desc.job_id_str.is_none() && desc.array_inx.is_none() => {
            cluster.job(id)
        }
        _ => None,
    };
    let (found, job) = own.map_or((found, job), |own| (Found::Job(own.id), own));
    propose(rpc, desc, found.clone(), job).or_else(|mut refused| {
        let reprioritized = reprioritized(&found, cluster).filter(|_| {
            refused.errno != Errno::ESLURM_USER_ID_MISSING
                && desc.array_inx.is_none()
                && desc.burst_buffer.is_none()
        });
        if let Some(job) = reprioritized {
            refused = update_error(rpc, desc, job, &refused);
        }
        if reprioritized.is_some() || splits_despite(&refused, &found, cluster) {
            let nothing = TaskAct::Update(Box::default());
            let (command, _) = found.command(now, caller.actor(cluster.settings()), nothing);
            return Ok(Action::Propose(Box::new(command), ReplyKind::Warning(refused.errno.0)));
        }
        let error = |job: &Job| update_error(rpc, desc, job, &refused);
        Ok(Action::Reply(task_errors::reply(&found, job, cluster, error)))
    })
}

/// Returns the one running job of an update, if even a refused update changes its priority.
fn reprioritized<'a>(found: &Found, cluster: &'a Cluster) -> Option<&'a Job> {
    let rules = cluster.settings().priority.as_ref();
    rules.filter(|rules| rules.has_weights())?;
    let [(job, _)] = found.records(cluster)[..] else { return None };
    (job.base == JobBase::Running).then_some(job)
}

/// Returns whether the named tasks get their own records although the update is invalid, as they do
/// when `apply` refuses it.
fn splits_despite(refused: &Refusal, found: &Found, cluster: &Cluster) -> bool {
    let is_part =
        matches!(found.records(cluster)[..], [(job, named)] if named < job.tasks_waiting());
    is_part && refused.errno != Errno::ESLURM_NOT_SUPPORTED
}

/// Resolves the jobs of an update if `caller` may modify them.
pub(crate) fn updatable_target<'a>(
    caller: Identity,
    desc: &JobDesc,
    cluster: &'a Cluster,
) -> Result<(Found, &'a Job), Refusal> {
    let target = target_of(desc, cluster)?;
    if desc.array_inx.is_some()
        && !matches!(target.find(cluster)?.0, Found::Tasks(_, None) | Found::Het(_))
    {
        let text = "Update of ArrayTaskThrottle is only allowed on ArrayJobId";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    modifiable_target(caller, cluster, &target).map_err(|refused| {
        if refused == Errno::ESLURM_ACCESS_DENIED.into() {
            Errno::ESLURM_USER_ID_MISSING.into()
        } else {
            refused
        }
    })
}

fn propose(rpc: Rpc<'_>, desc: &JobDesc, found: Found, job: &Job) -> Result<Action, Refusal> {
    let Rpc { request, caller, cluster, now } = rpc;
    let settings = cluster.settings();
    let clears = desc.burst_buffer.as_deref().is_some_and(str::is_empty);
    if clears && job.base.is_terminal() && caller.is_operator(settings) {
        // Abandon data that could not be staged out, like `scancel --hurry`.
        let (by, flags) = (caller.actor(settings), kill_flags::HURRY);
        let command = Operation::Kill { job: job.id, by, signal: SIGKILL, flags }.at(now);
        return Ok(Action::Propose(Box::new(command), ReplyKind::Code));
    }
    if desc.clusters.is_some() && cluster.federated(job.id).is_none() {
        return Err(Errno::ESLURM_JOB_NOT_FEDERATED.into());
    }
    let mut changes = Box::new(changes(desc, caller.level(settings))?);
    add_node_counts(desc, &mut changes)?;
    cluster.complete_license_names(&mut changes.licenses);
    super::constraint::check_extra(cluster, desc.extra.as_deref())?;
    if desc.bitflags & RESET_ACCRUE_TIME != 0 {
        changes.reset_accrual();
    }
    if let Some(names) = &mut changes.partitions {
        if *names != *job.partitions {
            cluster.known_partitions(names)?;
            super::choices::drop_closed(names, cluster);
            names.iter_mut().try_for_each(|name| follow_alternate(name, cluster))?;
        }
        let is_shown_sorted = job.details().has_sorted_partitions;
        if *names != *job.partitions || is_shown_sorted {
            super::choices::sort_by_tier(names, cluster);
        }
    }
    check_tres_names(&changes.tres, request.release)?;
    let account = changes.account.as_deref().filter(|_| !caller.owns(job, settings));
    if account.is_some_and(|account| !settings.accounting.coordinates(caller.uid, account)) {
        return Err(Errno::ESLURM_USER_ID_MISSING.into());
    }
    for (text, errno) in [
        (&changes.features, Errno::ESLURM_INVALID_FEATURE),
        (&changes.prefer, Errno::ESLURM_INVALID_PREFER),
    ] {
        constraint::check(cluster, &job.spec, text.as_deref().filter(|it| !it.is_empty()), errno)?;
    }
    super::tres_per_task::check(desc.tres_per_task.as_deref())?;
    super::tres_bind::check(desc.tres_bind.as_deref(), request.release)?;
    update_admission::validate(rpc, &found, &mut changes)?;
    let by = caller.actor(settings);
    if let Some(job) = reprioritized(&found, cluster) {
        cluster.check_update(now, by, job, &changes)?;
    }
    let warning = update_admission::warning(rpc, &found, &changes);
    let (command, kind) = found.command(now, by, TaskAct::Update(changes));
    Ok(Action::Propose(Box::new(command), warning.map_or(kind, ReplyKind::Warning)))
}

fn add_node_counts(desc: &JobDesc, changes: &mut JobChanges) -> Result<(), Refusal> {
    if changes.node_counts().is_some() {
        return Err(Errno::ESLURM_INVALID_TRES.into());
    }
    let Some(counts) = crate::options::values::node_counts(desc)? else { return Ok(()) };
    if changes.nodes.is_none_or(|(min, max)| max <= Some(min)) {
        let text = "a list of node counts needs their range";
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text));
    }
    changes.set_node_counts(&counts);
    Ok(())
}

/// Replaces a partition that accepts no jobs with its first `Alternate` that does.
fn follow_alternate(name: &mut PartitionName, cluster: &Cluster) -> Result<(), Refusal> {
    let chain = std::iter::successors(cluster.partition(name), |it| {
        cluster.partition(it.conf.alternate.as_ref()?)
    });
    let open = chain.take(cluster.partitions().count()).find(|it| it.conf.state.takes());
    *name = open.ok_or(Errno::ESLURM_PARTITION_NOT_AVAIL)?.conf.name.clone();
    Ok(())
}

/// `Gres=` adds the type to each name; in `TresPerNode=` and the like, the user must.
fn check_tres_names(tres: &TresChanges, release: u16) -> Result<(), Refusal> {
    let lists = [&tres.per_job, &tres.per_node, &tres.per_socket, &tres.per_task];
    let mut entries = lists.into_iter().flatten().flat_map(|list| list.split_terminator(','));
    let is_typed = |entry: &str| ["gres", "cpu", "license"].iter().any(|it| entry.starts_with(it));
    match release < Release::V23_02.version() || entries.all(is_typed) {
        true => Ok(()),
        false => Err(Errno::ESLURM_INVALID_TRES.into()),
    }
}

/// Returns the user whose rights apply: the caller, or the one that `scontrol --uid` names.
pub(crate) fn acting_user(desc: &JobDesc, caller: Identity) -> Identity {
    Identity { uid: owner_uid(desc, caller.uid), ..caller }
}

/// Returns the jobs that an update targets.
pub(crate) fn target_of(desc: &JobDesc, cluster: &Cluster) -> Result<Target, Refusal> {
    let size_max = cluster.settings().array_size_max();
    match (&desc.job_id_str, desc.job_number()) {
        (Some(text), _) if !text.is_empty() => Target::parse(text, size_max),
        _ if desc.step_id.sluid != 0 => Ok(Target::of(desc.step_id)),
        (_, Some(number)) => Ok(Target::number(number)),
        (_, None) => Err(Errno::ESLURM_INVALID_JOB_ID.into()),
    }
}

/// Extracts the changes, and refuses those that need more than `level`.
pub(crate) fn changes(desc: &JobDesc, level: Level) -> Result<JobChanges, Refusal> {
    refuse_unsupported(desc)?;
    let given = |value: &Option<Text>| value.as_deref().map(str::to_owned);
    Ok(JobChanges {
        priority: priority(desc),
        nice: number(desc.nice)
            .map(|value| i32::try_from(i64::from(value) - i64::from(NICE_OFFSET)).unwrap_or(0)),
        time_limit: limit(desc.time_limit),
        time_min: number(desc.time_min),
        end: time(desc.end_time),
        begin: time(desc.begin_time),
        deadline: time(desc.deadline),
        name: given(&desc.name),
        partitions: partitions(desc),
        account: given(&desc.account).map(|name| name.to_lowercase()),
        qos: given(&desc.qos),
        comment: given(&desc.comment)
            .filter(|_| !flurm_base::planted::is("ctld_ignores_comment_updates")),
        admin_comment: admin_comment(desc, level)?,
        extra: given(&desc.extra),
        work_dir: given(&desc.work_dir),
        std_in: given(&desc.std_in),
        std_out: given(&desc.std_out),
        std_err: given(&desc.std_err),
        features: given(&desc.features),
        nodes_required: node_list(&desc.req_nodes, "NodeList")?,
        nodes_excluded: node_list(&desc.exc_nodes, "ExcNodeList")?,
        // `NumNodes=ALL` only makes scontrol write the scripts for a resized job.
        nodes: range(desc.min_nodes, desc.max_nodes).filter(|(least, _)| *least != INFINITE),
        cpus: range(desc.min_cpus, desc.max_cpus),
        tasks: number(desc.num_tasks),
        cpus_per_task: count(desc.cpus_per_task),
        cpus_per_node_min: count(desc.pn_min_cpus),
        tasks_per_node: count(desc.ntasks_per_node),
        memory: memory(desc.pn_min_memory),
        tmp_disk_mb: number(desc.pn_min_tmp_disk),
        sharing: sharing(desc.shared)?,
        contiguous: flag(desc.contiguous),
        requeue: flag(desc.requeue),
        licenses: given(&desc.licenses),
        dependency: given(&desc.dependency),
        reservation: given(&desc.reservation),
        wckey: given(&desc.wckey).map(|name| name.to_lowercase()),
        mail_types: (desc.mail_type != NO_VAL16).then_some(desc.mail_type),
        mail_user: given(&desc.mail_user),
        array_running_max: throttle(desc)?,
        prefer: given(&desc.prefer),
        cluster_features: given(&desc.cluster_features),
        mcs_label: given(&desc.mcs_label),
        site_factor: number(desc.site_factor)
            .map(|value| value.wrapping_sub(NICE_OFFSET).cast_signed()),
        core_spec: (desc.core_spec != NO_VAL16).then_some(desc.core_spec),
        switches: number(desc.req_switch).map(|count| (count, number(desc.wait4switch))),
        delay_boot_s: number(desc.delay_boot),
        reboot: reboot(desc, level)?,
        tres: TresChanges {
            bind: given(&desc.tres_bind),
            freq: given(&desc.tres_freq),
            per_job: given(&desc.tres_per_job),
            per_node: given(&desc.tres_per_node),
            per_socket: given(&desc.tres_per_socket),
            per_task: given(&desc.tres_per_task),
            cpus_each: given(&desc.cpus_per_tres),
            memory_each: given(&desc.mem_per_tres),
        },
        shape: [desc.sockets_per_node, desc.cores_per_socket, desc.threads_per_core].map(count),
    })
}

fn refuse_unsupported(desc: &JobDesc) -> Result<(), Refusal> {
    if desc.burst_buffer.is_some() {
        let text = "BurstBuffer is not supported by this controller";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    Ok(())
}

fn priority(desc: &JobDesc) -> Option<PriorityChange> {
    match desc.priority {
        NO_VAL => None,
        0 => Some(PriorityChange::Hold { as_user: desc.alloc_sid == ALLOC_SID_USER_HOLD }),
        INFINITE => Some(PriorityChange::Release),
        value => Some(PriorityChange::Set(value)),
    }
}

fn admin_comment(desc: &JobDesc, level: Level) -> Result<Option<String>, Refusal> {
    match &desc.admin_comment {
        None => Ok(None),
        Some(text) if level >= Level::Administrator => Ok(Some(text.to_string())),
        Some(_) => Err(Errno::ESLURM_ACCESS_DENIED.into()),
    }
}

fn reboot(desc: &JobDesc, level: Level) -> Result<Option<bool>, Refusal> {
    match flag(desc.reboot) {
        Some(_) if level < Level::Administrator => Err(Errno::ESLURM_ACCESS_DENIED.into()),
        reboot => Ok(reboot),
    }
}

fn partitions(desc: &JobDesc) -> Option<Vec<PartitionName>> {
    let list = desc.partition.as_deref()?;
    let names = list.split(',').filter(|name| !name.is_empty());
    Some(names.map(PartitionName::from).collect())
}

fn node_list(value: &Option<Text>, key: &str) -> Result<Option<Vec<NodeName>>, Refusal> {
    match value {
        None => Ok(None),
        Some(_) => nodes(value, key).map(Some),
    }
}

/// `ArrayTaskThrottle`.
fn throttle(desc: &JobDesc) -> Result<Option<u32>, Refusal> {
    let Some(text) = desc.array_inx.as_deref() else { return Ok(None) };
    let number = text.trim_start_matches('%').parse().ok();
    number.map(Some).ok_or_else(|| Errno::ESLURM_BAD_TASK_COUNT.into())
}

fn range(min: u32, max: u32) -> Option<(u32, Option<u32>)> {
    let min = number(min)?;
    Some((min, number(max).filter(|max| *max > 0)))
}
