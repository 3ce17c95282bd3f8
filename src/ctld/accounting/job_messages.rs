//! The messages for jobs and steps.

use flurm_base::slurm::job_state;
use flurm_base::{Time, hex};
use flurm_model::{
    Batch, Digests, JobBase, JobDetails, JobEnd, JobKey, JobRecord, Limit, Memory, Sharing,
    StepEnd, StepStart, store_flags,
};
use flurm_wire::dbd::{JobComplete, JobHeavy, JobStart, JobSuspend, StepCompleted, StepStarted};
use flurm_wire::{DbdMessage, INFINITE, INTERACTIVE_STEP, NO_VAL, NO_VAL64, StepId, UnixTime};

use super::messages::{Target, node_lists};
use super::usage;
use crate::view::job_derived::with_counts;

/// slurmdb.h, `SLURMDB_JOB_FLAG_NOTSET`, `SLURMDB_JOB_FLAG_SUBMIT` and `SLURMDB_JOB_FLAG_SCHED`.
const NOT_STARTED: u32 = 1 << 0;
const STARTED_ON_SUBMIT: u32 = 1 << 1;
const STARTED_BY_SCHEDULER: u32 = 1 << 2;
/// slurmdb.h, `SLURMDB_JOB_FLAG_START_R`.
const START_RECEIVED: u32 = 1 << 4;
/// The uid of nobody, in `req_uid`.
const NO_USER: u32 = u32::MAX;

fn index(key: &JobKey, target: &Target<'_>) -> u64 {
    if target.takes_indexes { key.index } else { 0 }
}

fn time(time: Option<Time>) -> UnixTime {
    time.map_or(UnixTime(0), Into::into)
}

fn minutes(limit: Limit) -> u32 {
    match limit {
        Limit::Max(minutes) => minutes,
        Limit::Unlimited => INFINITE,
    }
}

/// Slurm prefixes a digest with the number of its hash plugin.
fn digest_text(digest: Option<[u8; 32]>) -> Option<String> {
    digest.map(|digest| format!("2:{}", hex::encode(&digest)))
}

/// Formats a job's TRES. Energy that has not been measured is `NO_VAL64`, which sacct leaves blank.
fn with_unknown_energy(allocated: &[(String, u64)], target: &Target<'_>) -> Option<String> {
    let mut counts = allocated.to_vec();
    if !counts.is_empty() && counts.iter().all(|(name, _)| name != "energy") {
        counts.push(("energy".into(), NO_VAL64));
    }
    target.ids.tres_text(&counts)
}

/// Formats a job's TRES once steps have ended. If usage is gathered, no energy means 0 joules.
fn measured(allocated: &[(String, u64)], target: &Target<'_>) -> Option<String> {
    if target.has_usage {
        target.ids.tres_text(allocated)
    } else {
        with_unknown_energy(allocated, target)
    }
}

pub(super) fn job(
    job: &JobRecord,
    details: Option<&JobDetails>,
    target: &Target<'_>,
) -> Vec<DbdMessage> {
    let mut start = Box::new(start(job, target));
    if let Some(details) = details {
        add_details(&mut start, job, details);
    }
    if job.priority == JobRecord::STORED_PRIORITY {
        // Each release of slurmdbd takes one of the last two as the sign of an update.
        (start.priority, start.db_index) = (0, job.key.index);
        start.db_flags |= START_RECEIVED;
    }
    let end = job
        .end
        .as_ref()
        .map(|end| DbdMessage::DbdJobComplete(Box::new(complete(job, end, target))));
    [DbdMessage::DbdJobStart(start)].into_iter().chain(end).collect()
}

fn start(job: &JobRecord, target: &Target<'_>) -> JobStart {
    let (request, array) = (&job.request, job.array.as_ref());
    let (nodes, node_inx) = node_lists(&job.nodes);
    let stored = target.flags & store_flags::NO_STDIO == 0;
    let [std_in, std_out, std_err] = request.streams.clone().map(|path| path.filter(|_| stored));
    let partitions: Vec<&str> = job.partitions.iter().map(|name| name.as_str()).collect();
    JobStart {
        account: request.account.clone(),
        alloc_nodes: u32::try_from(job.nodes.len()).unwrap_or(u32::MAX),
        array_job_id: array.map_or(0, |array| array.job.0),
        array_max_tasks: array
            .filter(|it| it.task.is_none())
            .and_then(|it| it.running_max)
            .unwrap_or(0),
        array_task_id: array.and_then(|array| array.task).unwrap_or(NO_VAL),
        array_task_str: array.filter(|it| it.task.is_none()).map(|it| it.pending.hex_mask()),
        array_task_pending: array.map_or(0, |array| array.pending.count()),
        assoc_id: target.ids.association(request, job.partitions.first()),
        constraints: request.features.clone(),
        container: request.container.clone(),
        db_flags: if job.start.is_some() { STARTED_BY_SCHEDULER } else { NOT_STARTED },
        db_index: index(&job.key, target),
        eligible_time: time(job.eligible),
        exclusive: exclusive(request.sharing),
        gid: request.gid,
        gres_used: None,
        job_id: job.key.job.0,
        job_state: state(job).number(),
        state_reason_prev: job.reason.number(),
        licenses: request.licenses.clone(),
        mcs_label: request.mcs_label.clone(),
        name: Some(request.name.clone()),
        nodes,
        node_inx,
        het_job_id: job.het.map_or(0, |(leader, _)| leader.0),
        het_job_offset: job.het.map_or(NO_VAL, |(_, offset)| offset),
        oversubscribe: (request.sharing == Some(Sharing::Oversubscribe)).into(),
        partition: Some(partitions.join(",")),
        priority: job.priority,
        qos_id: target.ids.qos(request.qos.as_deref()),
        qos_req: None,
        req_cpus: request.cpus,
        req_mem: request.memory.map_or(0, memory),
        restart_cnt: job.restarts,
        resv_id: job.reservation_id,
        resv_req: request.reservation.clone(),
        segment_size: request.segment,
        sluid: job.key.index,
        start_time: time(job.start),
        std_err,
        std_in,
        std_out,
        submit_line: request.submit_line.clone(),
        submit_time: UnixTime(job.key.submit_s),
        timelimit: minutes(job.time_limit),
        tres_alloc_str: with_unknown_energy(&job.allocated, target),
        tres_req_str: target.ids.tres_text(&job.requested),
        uid: request.uid,
        wckey: request.wckey.clone(),
        work_dir: Some(request.work_dir.clone()),
        env_hash: digest_text(job.digests.environment),
        script_hash: digest_text(job.digests.script),
    }
}

fn add_details(start: &mut JobStart, job: &JobRecord, details: &JobDetails) {
    start.qos_req.clone_from(&details.requested_qos);
    start.resv_req.clone_from(&details.requested_reservation);
    (start.exclusive, start.oversubscribe) = details.sharing;
    start.db_flags = match job.start {
        Some(_) if details.started_on_submit => STARTED_ON_SUBMIT,
        _ if details.was_scheduled => STARTED_BY_SCHEDULER,
        _ => 0,
    };
    if job.restarts > 0 {
        start.licenses = start.licenses.as_deref().map(with_counts);
    }
    if let Some((mask, last)) = start.array_task_str.as_mut().zip(details.last_task) {
        let length = "0x".len() + last as usize / 4 + 1;
        mask.insert_str("0x".len(), &"0".repeat(length.saturating_sub(mask.len())));
    }
    if details.has_partition_limit {
        start.timelimit = NO_VAL;
    }
    if details.lacks_association {
        start.assoc_id = 0;
    }
    if details.is_throttled {
        start.eligible_time = UnixTime(INFINITE.into());
    }
}

fn state(job: &JobRecord) -> JobBase {
    match job.start {
        None => JobBase::Pending,
        Some(_) if job.suspended => JobBase::Suspended,
        Some(_) => JobBase::Running,
    }
}

/// slurm.h, `JOB_EXCLUSIVE_*`.
fn exclusive(sharing: Option<Sharing>) -> u8 {
    match sharing {
        None | Some(Sharing::Oversubscribe) => 0,
        Some(Sharing::Exclusive) => 1,
        Some(Sharing::User) => 2,
        Some(Sharing::Mcs) => 3,
        Some(Sharing::Topology) => 4,
    }
}

fn memory(memory: Memory) -> u64 {
    match memory {
        Memory::PerNode(mb) => mb,
        Memory::PerCpu(mb) => mb | flurm_conf::MEM_PER_CPU,
    }
}

fn complete(job: &JobRecord, end: &JobEnd, target: &Target<'_>) -> JobComplete {
    let stored =
        |text: &Option<String>, flag: u32| text.clone().filter(|_| target.flags & flag != 0);
    JobComplete {
        admin_comment: job.request.admin_comment.clone(),
        assoc_id: target.ids.association(&job.request, job.partitions.first()),
        comment: stored(&job.request.comment, store_flags::COMMENT),
        db_index: index(&job.key, target),
        derived_ec: end.derived_exit_status,
        end_time: end.at.into(),
        exit_code: end.exit_status,
        extra: stored(&job.request.extra, store_flags::EXTRA),
        failed_node: end.failed_node.as_ref().map(ToString::to_string),
        job_id: job.key.job.0,
        job_state: end.state,
        nodes: node_lists(&job.nodes).0,
        req_uid: end.ended_by.unwrap_or(NO_USER),
        start_time: time(job.start),
        submit_time: UnixTime(job.key.submit_s),
        system_comment: None,
        tres_alloc_str: measured(
            if flurm_base::planted::is("ctld_records_requested_tres") {
                &job.requested
            } else {
                &job.allocated
            },
            target,
        ),
    }
}

pub(super) fn resized(key: &JobKey, start: Time, end: Time, target: &Target<'_>) -> DbdMessage {
    DbdMessage::DbdJobComplete(Box::new(JobComplete {
        db_index: index(key, target),
        end_time: end.into(),
        job_id: key.job.0,
        job_state: job_state::RESIZING,
        req_uid: NO_USER,
        start_time: start.into(),
        submit_time: UnixTime(key.submit_s),
        ..JobComplete::default()
    }))
}

pub(super) fn script(digests: &Digests, batch: &Batch) -> DbdMessage {
    let lines = || batch.environment.iter().flat_map(|entry| [entry, "\n"]).collect();
    DbdMessage::DbdJobHeavy(JobHeavy {
        env: digests.environment.map(|_| lines()),
        env_hash: digest_text(digests.environment),
        script: digests.script.map(|_| batch.script.clone()),
        script_hash: digest_text(digests.script),
    })
}

pub(super) fn suspension(
    key: &JobKey,
    at: Time,
    suspended: bool,
    target: &Target<'_>,
) -> DbdMessage {
    DbdMessage::DbdJobSuspend(JobSuspend {
        assoc_id: 0,
        db_index: index(key, target),
        job_id: key.job.0,
        job_state: if suspended { JobBase::Suspended } else { JobBase::Running }.number(),
        submit_time: UnixTime(key.submit_s),
        suspend_time: at.into(),
    })
}

fn step_id(key: &JobKey, step: u32) -> StepId {
    StepId::numbered(key.job.0, step).with_sluid(key.index)
}

pub(super) fn step_start(
    step: &StepStart,
    frequency: [Option<u32>; 3],
    target: &Target<'_>,
) -> DbdMessage {
    let (nodes, node_inx) = node_lists(&step.nodes);
    let stored = |path: Option<String>| path.filter(|_| target.flags & store_flags::NO_STDIO == 0);
    let [std_in, std_out, std_err] = step.streams.clone().map(stored);
    // Only steps of srun can request a frequency, and show it as unknown.
    let unset = if step.step < INTERACTIVE_STEP { NO_VAL } else { 0 };
    let [req_cpufreq_min, req_cpufreq_max, req_cpufreq_gov] =
        frequency.map(|it| it.unwrap_or(unset));
    DbdMessage::DbdStepStart(Box::new(StepStarted {
        assoc_id: 0,
        db_index: index(&step.key, target),
        container: step.container.clone(),
        name: Some(step.name.clone()),
        nodes,
        node_inx,
        node_cnt: u32::try_from(step.nodes.len()).unwrap_or(u32::MAX),
        start_time: step.start.into(),
        job_submit_time: UnixTime(step.key.submit_s),
        req_cpufreq_min,
        req_cpufreq_max,
        req_cpufreq_gov,
        step_id: step_id(&step.key, step.step),
        cwd: stored(step.work_dir.clone()),
        state: if step.start.micros() == 0 { JobBase::Pending } else { JobBase::Running }.number(),
        std_err,
        std_in,
        std_out,
        submit_line: step.submit_line.clone(),
        task_dist: step.distribution,
        time_limit: step.time_limit.map_or(INFINITE, minutes),
        total_tasks: step.tasks,
        tres_alloc_str: target.ids.tres_text(&step.allocated),
    }))
}

pub(super) fn step_end(step: &StepEnd, target: &Target<'_>) -> DbdMessage {
    DbdMessage::DbdStepComplete(Box::new(StepCompleted {
        assoc_id: 0,
        db_index: index(&step.key, target),
        end_time: step.end.into(),
        exit_code: step.status,
        jobacct: step.usage.as_deref().map(|used| usage::write(used, target.ids)),
        job_submit_time: UnixTime(step.key.submit_s),
        job_tres_alloc_str: measured(&step.job_allocated, target),
        req_uid: NO_USER,
        start_time: step.start.into(),
        state: step.state.unwrap_or(JobBase::Running.number()) as u16,
        step_id: step_id(&step.key, step.step),
        total_tasks: step.tasks,
    }))
}
