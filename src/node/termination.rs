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
}

/// Returns whether `signal` terminates the job or step.
pub const fn ends(signal: u16) -> bool {
    matches!(signal, SIGKILL | signals::TERM)
        || signal > SIGNAL_MAX && signal != signals::DEBUG_WAKE
}

/// Returns the signals that begin the termination of a job, in order.
///
/// SIGTERM comes first at a time limit or preemption, so a stopped task does not run again
/// (source: `_rpc_timelimit`).
pub const fn job_signals(reason: u16) -> [u16; 2] {
    match reason {
        signals::TIME_LIMIT | signals::PREEMPTED => [signals::TERM, SIGCONT],
        _ => [SIGCONT, signals::TERM],
    }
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
    // Whole seconds.
    let at = stamp.split('.').next().unwrap_or_default();
    format!("[{stamp}] error: *** {entity} ON {node} CANCELLED AT {at}{why} ***\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigterm_precedes_sigcont_only_at_a_time_limit_or_preemption() {
        let reasons = [signals::TIME_LIMIT, signals::PREEMPTED, signals::TERM];
        assert_eq!(reasons.map(job_signals), [[15, 18], [15, 18], [18, 15]]);
    }

    #[test]
    fn message_names_step_and_reason() {
        let line = |signal| line("STEP 7.0", "n1", Time::from_secs(86_400), signal);
        let start =
            "[1970-01-02T00:00:00.000] error: *** STEP 7.0 ON n1 CANCELLED AT 1970-01-02T00:00:00";
        assert_eq!(line(signals::TERM), format!("{start} DUE to SIGNAL Terminated ***\n"));
        assert_eq!(line(signals::TIME_LIMIT), format!("{start} DUE TO TIME LIMIT ***\n"));
        assert!(
            ends(SIGKILL) && ends(signals::REQUEUED) && !ends(10) && !ends(signals::DEBUG_WAKE)
        );
    }
}
