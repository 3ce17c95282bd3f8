//! The `*** ... CANCELLED AT ... ***` message written when tasks are terminated (source:
//! `slurmd/slurmstepd/req.c`, `_handle_signal_container`).

use flurm_base::slurm::signal::{SIGCONT, SIGKILL, SIGNAL_MAX};
use flurm_base::{Time, calendar};

/// SIGTERM and Slurm's pseudo-signals (slurm_protocol_defs.h, `SIG_*`). All except
/// [`signals::DEBUG_WAKE`] terminate tasks gracefully.
pub mod signals {
    /// SIGTERM.
    pub const TERM: u16 = flurm_base::slurm::signal::SIGTERM;
    /// A task has failed (`srun --kill-on-bad-exit`).
    pub const TERM_KILL: u16 = flurm_base::slurm::signal::SIG_TERM_KILL;
    /// The job is requeued.
    pub const REQUEUED: u16 = flurm_base::slurm::signal::SIG_REQUEUED;
    /// The job is preempted.
    pub const PREEMPTED: u16 = flurm_base::slurm::signal::SIG_PREEMPTED;
    /// Resumes tasks that are stopped for a debugger.
    pub const DEBUG_WAKE: u16 = flurm_base::slurm::signal::SIG_DEBUG_WAKE;
    /// The time limit is reached.
    pub const TIME_LIMIT: u16 = flurm_base::slurm::signal::SIG_TIME_LIMIT;
    /// Another node of the job has failed.
    pub const NODE_FAIL: u16 = flurm_base::slurm::signal::SIG_NODE_FAIL;
    /// The job has failed.
    pub const FAILURE: u16 = 999;
}

/// One signal to all steps of a job that is being terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Round {
    /// The signal.
    pub signal: u16,
    /// The batch script gets it too.
    pub has_script: bool,
}

/// Returns whether `signal` terminates the job or step.
pub const fn ends(signal: u16) -> bool {
    matches!(signal, SIGKILL | signals::TERM)
        || signal > SIGNAL_MAX && signal != signals::DEBUG_WAKE
}

/// Returns the signals that begin the termination of a job, in order.
///
/// At a time limit or preemption the steps get a first SIGTERM before SIGCONT, so a stopped task
/// does not run again (source: `_rpc_timelimit`).
pub fn rounds(reason: u16) -> impl Iterator<Item = Round> {
    let is_limit = matches!(reason, signals::TIME_LIMIT | signals::PREEMPTED);
    let first = is_limit.then_some(Round { signal: signals::TERM, has_script: false });
    first
        .into_iter()
        .chain([SIGCONT, signals::TERM].map(|signal| Round { signal, has_script: true }))
}

/// Formats the message for `entity` (`JOB 5`, `STEP 5.0`), signalled at local time `local`.
pub fn line(entity: &str, node: &str, local: Time, signal: u16) -> String {
    let why = match signal {
        signals::REQUEUED => " DUE TO JOB REQUEUE",
        signals::PREEMPTED => " DUE TO PREEMPTION",
        signals::TIME_LIMIT => " DUE TO TIME LIMIT",
        signals::NODE_FAIL => " DUE TO NODE FAILURE, SEE SLURMCTLD LOG FOR DETAILS",
        signals::TERM_KILL => " DUE TO TASK FAILURE",
        signals::TERM => " DUE to SIGNAL Terminated",
        SIGKILL => " DUE to SIGNAL Killed",
        _ => "",
    };
    let stamp = calendar::text_millis(local);
    if signal == signals::FAILURE {
        let why = "non-zero exit code or other failure mode";
        return format!("[{stamp}] error: *** {entity} ON {node} FAILED ({why}) ***\n");
    }
    // Whole seconds.
    let at = stamp.split('.').next().unwrap_or_default();
    format!("[{stamp}] error: *** {entity} ON {node} CANCELLED AT {at}{why} ***\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_get_a_second_sigterm_at_a_time_limit_or_preemption() {
        let of = |reason, is_script: bool| -> Vec<u16> {
            rounds(reason).filter(|it| it.has_script || !is_script).map(|it| it.signal).collect()
        };
        for reason in [signals::TIME_LIMIT, signals::PREEMPTED] {
            assert_eq!(of(reason, false), [15, 18, 15]);
            assert_eq!(of(reason, true), [18, 15]);
        }
        assert_eq!(of(signals::REQUEUED, false), [18, 15]);
    }

    #[test]
    fn message_names_step_and_reason() {
        let line = |signal| line("STEP 7.0", "n1", Time::from_secs(86_400), signal);
        let start =
            "[1970-01-02T00:00:00.000] error: *** STEP 7.0 ON n1 CANCELLED AT 1970-01-02T00:00:00";
        assert_eq!(line(signals::TERM), format!("{start} DUE to SIGNAL Terminated ***\n"));
        assert_eq!(line(signals::TIME_LIMIT), format!("{start} DUE TO TIME LIMIT ***\n"));
        let failed = "*** STEP 7.0 ON n1 FAILED (non-zero exit code or other failure mode) ***\n";
        assert!(line(signals::FAILURE).ends_with(failed));
        assert!(
            ends(SIGKILL) && ends(signals::REQUEUED) && !ends(10) && !ends(signals::DEBUG_WAKE)
        );
    }
}
