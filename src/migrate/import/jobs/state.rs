//! A job's state, times, hold and attempt.

use std::sync::Arc;

use flurm_base::slurm::job_state;
use flurm_base::{AttemptId, Span};
use flurm_model::{
    EndCause, Hold, Import, Job, JobBase, JobFlags, Launch, PreemptGrace, PreemptMode, Reason,
    StopCause, Suspension,
};
use flurm_wire::{NO_VAL, Release};

use super::request::WARN_SENT;
use super::{Context, Saved, allocation, dependencies};
use crate::import::findings::Loss;
use crate::import::site::time;
use crate::slurm_state::JobStateRecord;

/// job_record.h: marks a limit that an administrator has set.
pub(super) const ADMIN_SET_LIMIT: u16 = 0xffff;
/// In the order of their numbers.
const BASES: [JobBase; 12] = [
    JobBase::Pending,
    JobBase::Running,
    JobBase::Suspended,
    JobBase::Completed,
    JobBase::Cancelled,
    JobBase::Failed,
    JobBase::Timeout,
    JobBase::NodeFail,
    JobBase::Preempted,
    JobBase::BootFail,
    JobBase::Deadline,
    JobBase::OutOfMemory,
];

fn base(job: &JobStateRecord) -> Option<JobBase> {
    BASES.get((job.job_state & job_state::BASE) as usize).copied()
}

pub(super) fn is_completing(job: &JobStateRecord) -> bool {
    job.job_state & JobFlags::COMPLETING != 0
}

pub(super) fn is_running(job: &JobStateRecord) -> bool {
    matches!(base(job), Some(JobBase::Running | JobBase::Suspended))
}

pub(super) fn is_finished(job: &JobStateRecord) -> bool {
    base(job).is_some_and(JobBase::is_terminal) && !is_completing(job)
}

/// Whether the current attempt has or had an allocation.
pub(super) fn has_started(job: &JobStateRecord) -> bool {
    let had_nodes = job.nodes.as_deref().is_some_and(|nodes| !nodes.is_empty());
    is_running(job) || is_completing(job) || is_finished(job) && had_nodes
}

/// Gives a new pending job the state of the saved one.
pub(super) fn apply(
    import: &Import,
    context: &Context<'_>,
    saved: Saved<'_>,
    job: &mut Job,
) -> Result<(), Loss> {
    let Saved { job: record, details } = saved;
    job.base = base(record).ok_or(Loss::Damaged("its state is unknown"))?;
    job.submit = time(details.submit_time).unwrap_or(import.at());
    job.restarts = record.restart_cnt;
    job.time_limit_fixed = record.limit_set.time == ADMIN_SET_LIMIT;
    job.last_sched = time(record.last_sched_eval);
    (job.eligible, job.accrue) = (time(details.begin_time), time(details.accrue_time));
    job.attempt = attempt(context.release, record).unwrap_or(job.attempt);
    let kept = JobFlags::REQUEUE_HOLD | JobFlags::SPECIAL_EXIT | JobFlags::STOPPED;
    job.flags = JobFlags(record.job_state & kept);
    if let (Some(array), Some(request)) = (&mut job.array, &job.spec.array) {
        array.running_max = request.running_max;
    }
    if job.base == JobBase::Pending {
        job.depends = dependencies::convert(&details.depend_list)?.map(Box::new);
    } else if !has_started(record) {
        // They are only shown.
        job.depends = dependencies::convert(&details.depend_list).ok().flatten().map(Box::new);
    }
    if has_started(record) {
        job.allocation = allocation::of(import.cluster(), context, saved, job)?.map(Box::new);
    }
    let holds_nodes = job.allocation.as_ref().is_some_and(|all| all.is_open());
    if job.base == JobBase::Pending && !holds_nodes {
        job.allocation = None;
    } else {
        apply_attempt(import, saved, job, holds_nodes);
    }
    apply_priority(record, job);
    keep_end_time(record, job);
    keep_grace_time(import, record, job);
    Ok(())
}

/// The attempt under which the nodes or the accounting storage know the job; `None` for a new one.
fn attempt(release: Release, job: &JobStateRecord) -> Option<AttemptId> {
    if release >= Release::V25_11 {
        return Some(AttemptId(job.step_id.sluid)).filter(|attempt| attempt.0 != 0);
    }
    if !is_running(job) && !is_completing(job) {
        // From 24.11 the index is a SLUID. Beside another one, it would look like that of a resize.
        let is_sluid = release >= Release::V24_11 && job.db_index != 0;
        return is_sluid.then_some(AttemptId(job.db_index));
    }
    // Earlier releases send no SLUID, so a trial node counts attempts by restarts, as here. A
    // requeue has already counted the next one.
    let is_requeued = base(job) == Some(JobBase::Pending);
    let restarts = job.restart_cnt.saturating_sub(u16::from(is_requeued));
    Some(AttemptId(u64::from(job.job_id) << u16::BITS | u64::from(restarts)))
}

/// Sets the fields of an attempt that has started or ended.
fn apply_attempt(import: &Import, saved: Saved<'_>, job: &mut Job, holds_nodes: bool) {
    let Saved { job: record, details } = saved;
    let at = import.at();
    let status = |code: u32| if code == NO_VAL { 0 } else { code };
    job.start = time(record.start_time).or(holds_nodes.then_some(at));
    job.resized = time(record.resize_time);
    job.preempt = time(record.preempt_time);
    job.warned = record.warn_flags & WARN_SENT != 0;
    job.derived_exit_status = status(record.derived_ec);
    job.reason = Reason::None;
    job.burst = None;
    if has_started(record) {
        job.licenses = licenses(record, job);
    }
    // slurmctld launches the script once the nodes have booted and `PrologSlurmctld` has run.
    let is_configuring = record.job_state & JobFlags::CONFIGURING != 0;
    job.suspend = time(record.suspend_time);
    job.suspension = job.suspend.map(|_| {
        // `scontrol suspend` sets the priority to 0, and the gang scheduler does not.
        let is_gang = job.base == JobBase::Suspended && record.priority != 0;
        let cause = if is_gang { StopCause::Turn } else { StopCause::Asked };
        let ran = Span::secs(u64::from(u32::try_from(record.pre_sus_time.0).unwrap_or(0)));
        // Sequence 0 marks a job that has not been launched, whose nodes get no order to resume it.
        let is_unlaunched = job.base == JobBase::Suspended && is_configuring;
        Box::new(Suspension { sequence: (!is_unlaunched).into(), ran, untold: Vec::new(), cause })
    });
    if !is_running(record) {
        job.end = Some(time(record.end_time).unwrap_or(at).min(at)).max(job.start);
        job.exit_status = status(record.exit_code);
        job.reason = Reason::from_number(record.state_reason).unwrap_or_default();
        job.failed_node = record.failed_node.as_deref().map(Into::into);
        job.flags.0 |= if holds_nodes { JobFlags::COMPLETING } else { 0 };
        job.end_cause = Some(match job.base {
            JobBase::Completed | JobBase::Failed | JobBase::OutOfMemory => EndCause::Finished,
            JobBase::Timeout => EndCause::TimeLimit,
            JobBase::Preempted => EndCause::Preempted,
            _ => EndCause::Killed,
        });
        return;
    }
    if is_configuring {
        job.flags.0 |= JobFlags::CONFIGURING;
        let has_prolog = import.cluster().settings().programs.prolog;
        job.programs.prolog = (has_prolog && details.prolog_running != 0).then_some(at);
    }
    job.launch = match (job.is_batch(), is_configuring) {
        (false, _) => Launch::None,
        (true, true) => Launch::Needed { since: at },
        (true, false) => Launch::Confirmed { at },
    };
}

/// The licenses that the job holds. Of a list of alternatives, slurmctld saves the chosen one.
fn licenses(record: &JobStateRecord, job: &Job) -> Vec<(String, u32)> {
    let mut spec = (*job.spec).clone();
    let allocated = record.licenses_allocated.clone().filter(|list| !list.is_empty());
    spec.requests.licenses = allocated.or(spec.requests.licenses.take());
    flurm_model::choose_licenses(&spec, |_| Some(u32::MAX)).unwrap_or_default()
}

/// Keeps an end that `scontrol update EndTime=` has moved away from the time limit.
fn keep_end_time(record: &JobStateRecord, job: &mut Job) {
    let is_plain = job.base == JobBase::Running && job.preempt.is_none();
    let ends = time(record.end_time).zip(job.time_limit_end()).filter(|_| is_plain);
    if let Some((saved, computed)) = ends.filter(|(saved, computed)| saved != computed) {
        let offset = saved.micros().saturating_sub(computed.micros());
        Arc::make_mut(&mut job.spec).requests.details.set_end_offset(Some(offset));
    }
}

/// Completes a preemption at the end time that slurmctld has set. It does not save the preemptor.
fn keep_grace_time(import: &Import, record: &JobStateRecord, job: &mut Job) {
    if job.base == JobBase::Running && job.preempt.is_some() {
        let mode = import.cluster().preempt_mode(job).filter(|it| *it != PreemptMode::Suspend);
        job.preempt_grace = Some(PreemptGrace {
            job: job.id,
            mode: mode.unwrap_or(PreemptMode::Cancel),
            until: time(record.end_time).unwrap_or(import.at()),
        });
    }
}

/// Carries holds and priorities.
fn apply_priority(record: &JobStateRecord, job: &mut Job) {
    let reason = Reason::from_number(record.state_reason);
    if record.priority != 0 {
        job.priority_fixed = record.direct_set_prio != 0;
        job.priority = record.priority.min(NO_VAL - 1);
        // Keeps the mail about an invalid dependency from being sent again.
        if job.base == JobBase::Pending
            && job.depends.is_some()
            && reason == Some(Reason::DependencyNeverSatisfied)
        {
            job.reason = Reason::DependencyNeverSatisfied;
            (job.eligible, job.accrue) = (job.spec.begin, None);
        }
        return;
    }
    // Suspending a job sets its priority to 0 too, without a hold.
    let is_held = matches!(reason, Some(Reason::HeldUser | Reason::HeldAdmin));
    if is_held || job.suspension.is_none() || job.base == JobBase::Pending {
        job.priority = 0;
        job.hold = if reason == Some(Reason::HeldUser) { Hold::User } else { Hold::Admin };
    } else if !is_running(record) {
        job.priority = 0;
    }
    if job.base == JobBase::Pending {
        job.reason = reason.filter(|it| *it != Reason::None).unwrap_or(Reason::HeldAdmin);
        job.reason_text = record.state_desc.as_deref().unwrap_or_default().into();
    }
}
