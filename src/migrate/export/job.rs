//! Gives a saved record the state of a pending or finished job.

use flurm_base::Time;
use flurm_model::{Hold, Job, JobFlags, Reason};
use flurm_wire::{NO_VAL, Release, UnixTime};

use crate::slurm_state::{IN_DATABASE, JobStateRecord};

/// slurmdb.h, `SLURMDB_JOB_FLAG_NOTSET`: no scheduler has started the job.
const NOT_SCHEDULED: u32 = 1 << 0;

pub(super) fn unix(time: Option<Time>) -> UnixTime {
    UnixTime(time.map_or(0, |time| time.secs()))
}

/// Returns `template`, which is the record of `job` or of its array, with the job's state.
pub(super) fn record(
    release: Release,
    template: &JobStateRecord,
    job: &Job,
    at: Time,
) -> JobStateRecord {
    let mut record = without_allocation(template);
    if (template.job_id, template.restart_cnt) != (job.id.0, job.restarts) {
        (record.job_id, record.restart_cnt) = (job.id.0, job.restarts);
        (record.step_id.job_id, record.step_id.sluid) = (job.id.0, job.attempt.0);
        // Before 24.11 slurmdbd numbers its records, and finds this one by ID and submission time.
        record.db_index = if release < Release::V24_11 { 0 } else { job.attempt.0 };
        record.db_flags = NOT_SCHEDULED;
    }
    if let Some(details) = &mut record.details {
        details.submit_time = unix(Some(job.submit));
        details.begin_time = unix(job.spec.begin.filter(|begin| *begin > at).or(job.eligible));
        details.accrue_time = unix(job.accrue);
    }
    set_tasks(&mut record, job);
    match job.is_finished() {
        true => set_end(&mut record, job),
        false => set_hold(&mut record, job),
    }
    record
}

fn without_allocation(template: &JobStateRecord) -> JobStateRecord {
    let never = UnixTime::default();
    let mut record = JobStateRecord {
        batch_host: None,
        cpu_cnt: 0,
        derived_ec: 0,
        end_time: never,
        end_time_exp: never,
        exit_code: 0,
        gres_list_alloc: Vec::new(),
        gres_used: None,
        job_resrcs: None,
        licenses_allocated: None,
        next_step_id: 0,
        node_bitmap: None,
        node_cnt: 0,
        nodes: None,
        pre_sus_time: never,
        preempt_time: never,
        resize_time: never,
        resv_ports: None,
        start_time: never,
        state_desc: None,
        steps: Some(Vec::new()),
        suspend_time: never,
        tot_sus_time: never,
        total_cpus: 0,
        tres_alloc_str: None,
        tres_fmt_alloc_str: None,
        ..template.clone()
    };
    record.details.iter_mut().for_each(|details| details.prolog_running = 0);
    record
}

/// Only the record with the array's ID has `array_recs`.
fn set_tasks(record: &mut JobStateRecord, job: &Job) {
    let Some(array) = &job.array else { return };
    record.array_task_id = array.task.unwrap_or(NO_VAL);
    record.array_recs = record.array_recs.take().filter(|_| array.job == job.id);
    let Some(saved) = &mut record.array_recs else { return };
    (saved.max_run_tasks, saved.tot_run_tasks) = (array.running_max.unwrap_or(0), 0);
    match array.undivided.last() {
        Some(last) => {
            saved.task_id_size = saved.task_id_size.max(last + 1);
            saved.task_id_str = Some(array.undivided.hex_mask());
        }
        None => (saved.task_id_size, saved.task_id_str) = (0, None),
    }
}

fn set_end(record: &mut JobStateRecord, job: &Job) {
    (record.job_state, record.state_reason) = (job.base.number(), Reason::None.number());
    (record.start_time, record.end_time) = (unix(job.start.or(job.end)), unix(job.end));
    (record.exit_code, record.derived_ec) = (job.exit_status, job.derived_exit_status);
    record.db_flags |= IN_DATABASE;
}

fn set_hold(record: &mut JobStateRecord, job: &Job) {
    record.job_state = job.flags.0 & (JobFlags::REQUEUE_HOLD | JobFlags::SPECIAL_EXIT);
    record.priority = if job.hold == Hold::None { job.priority.max(1) } else { 0 };
    record.direct_set_prio = (job.priority_fixed || job.hold != Hold::None).into();
    let reason = match (job.hold, job.reason) {
        (Hold::User, _) => Reason::HeldUser,
        (Hold::Admin, _) => Reason::HeldAdmin,
        // Keeps the mail about an invalid dependency from being sent again.
        (Hold::None, Reason::DependencyNeverSatisfied) => Reason::DependencyNeverSatisfied,
        (Hold::None, _) => Reason::None,
    };
    record.state_reason = reason.number();
}
