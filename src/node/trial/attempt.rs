//! Attempt IDs for slurmctld's jobs. Releases before 25.11 send none.

use flurm_base::slurm::job_state;
use flurm_base::{AttemptId, JobId};
use flurm_model::JobBase;
use flurm_wire::StepId;
use flurm_wire::launch_fields::attempt_of;
use flurm_wire::records::{CredentialBody, KillJob};

use crate::ledger::Ledger;

const COUNT_BITS: u32 = u16::BITS;

/// Returns the attempt ID of a job that has no SLUID.
///
/// It is unique per job and below every SLUID, which contains a time in milliseconds. An import of
/// Slurm's state gives running jobs the same value.
pub const fn counted_attempt(job: JobId, restart_count: u16) -> AttemptId {
    AttemptId((job.0 as u64) << COUNT_BITS | restart_count as u64)
}

/// Returns whether `attempt` is a [`counted_attempt`] of `job`, which Slurm does not know.
pub(super) const fn is_counted(job: JobId, attempt: AttemptId) -> bool {
    attempt.0 >> COUNT_BITS == job.0 as u64
}

fn live(ledger: &Ledger, job: JobId) -> Option<AttemptId> {
    ledger.live_attempt(StepId::job(job.0)).map(|(_, attempt)| attempt)
}

/// Returns the attempt that a credential of slurmctld launches.
pub fn launched_attempt(ledger: &Ledger, body: &CredentialBody) -> AttemptId {
    let job = JobId(body.step_id.job_id);
    let counted = counted_attempt(job, body.job_restart_cnt);
    match (attempt_of(body), live(ledger, job)) {
        // The job got its SLUID from an upgrade of slurmctld.
        (_, Some(live)) if live == counted => live,
        // The credential is packed for a client that is older than slurmctld.
        (0, Some(live)) if !is_counted(job, live) => live,
        (0, _) => counted,
        (sluid, _) => AttemptId(sluid),
    }
}

/// Returns the attempt that a termination order of slurmctld ends. `restart_count` is from its
/// credential, which an order for an unknown job lacks.
///
/// slurmctld counts a requeue while the old attempt is still completing, so the count names that
/// attempt or the next one.
pub fn killed_attempt(ledger: &Ledger, kill: &KillJob, restart_count: Option<u16>) -> AttemptId {
    if kill.step_id.sluid != 0 {
        return AttemptId(kill.step_id.sluid);
    }
    let job = JobId(kill.step_id.job_id);
    match (live(ledger, job), restart_count) {
        (Some(live), Some(count)) if is_counted(job, live) => live.min(counted_attempt(job, count)),
        (Some(live), _) => live,
        (None, count) => {
            let is_requeued = kill.job_state & job_state::BASE == JobBase::Pending.number();
            counted_attempt(job, count.unwrap_or(0).saturating_sub(u16::from(is_requeued)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: JobId = JobId(7);
    const SLUID: AttemptId = AttemptId(0x0021_a000_0000_0400);

    fn running(attempt: AttemptId) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.on_launch(0, None, JOB, attempt);
        ledger
    }

    fn kill(state: JobBase) -> KillJob {
        KillJob { step_id: StepId::job(JOB.0), job_state: state.number(), ..KillJob::default() }
    }

    #[test]
    fn counted_attempts_are_ordered_below_sluids() {
        assert!(counted_attempt(JOB, 0) < counted_attempt(JOB, 1));
        assert!(counted_attempt(JobId(u32::MAX), u16::MAX).0 < 1_000_000_000_000 << 10);
        assert!(is_counted(JOB, counted_attempt(JOB, u16::MAX)) && !is_counted(JOB, SLUID));
    }

    #[test]
    fn a_step_joins_the_running_attempt_with_or_without_a_sluid() {
        let launched = |ledger: &Ledger, sluid, job_restart_cnt| {
            let step_id = StepId::step(JOB.0, 0).with_sluid(sluid);
            let body = CredentialBody { step_id, job_restart_cnt, ..CredentialBody::default() };
            launched_attempt(ledger, &body)
        };
        let second = counted_attempt(JOB, 1);
        assert_eq!(launched(&Ledger::default(), 0, 1), second);
        assert_eq!(launched(&Ledger::default(), SLUID.0, 1), SLUID);
        assert_eq!(launched(&running(second), SLUID.0, 1), second);
        assert_eq!(launched(&running(SLUID), 0, 1), SLUID);
        assert_eq!(launched(&running(second), 0, 0), counted_attempt(JOB, 0));
    }

    #[test]
    fn the_kill_of_a_requeue_spares_the_next_attempt() {
        let (first, second) = (counted_attempt(JOB, 0), counted_attempt(JOB, 1));
        let (requeued, cancelled) = (kill(JobBase::Pending), kill(JobBase::Cancelled));
        assert_eq!(killed_attempt(&running(first), &requeued, Some(1)), first);
        assert_eq!(killed_attempt(&Ledger::default(), &requeued, Some(1)), first);
        assert_eq!(killed_attempt(&Ledger::default(), &cancelled, Some(1)), second);
        assert_eq!(killed_attempt(&running(second), &cancelled, Some(0)), first);
        assert_eq!(killed_attempt(&running(SLUID), &cancelled, None), SLUID);
    }
}
