//! Rewrites slurmctld's orders into the form that flurmctld sends.

use flurm_wire::launch_fields::{CLIENT_ENTRY, RUN_ENTRY, TERM_ENTRY};
use flurm_wire::messages::{SignalTasks, kill_flags};
use flurm_wire::{BATCH_STEP, NO_VAL, Release};

use crate::ledger::Ledger;

/// Removes FLURM's entries from a SPANK environment, which slurmctld passes on as the user
/// submitted it, and names `release` as the client's.
pub fn adapt_spank_env(entries: &mut Vec<String>, release: Release) {
    let reserved = [TERM_ENTRY, RUN_ENTRY, CLIENT_ENTRY];
    entries.retain(|entry| !reserved.iter().any(|name| entry.starts_with(name)));
    entries.push(format!("{CLIENT_ENTRY}{}", release.version()));
}

/// Names the live attempt in a signal, and the batch step if the signal is for the whole job.
///
/// slurmctld marks such a signal by flags alone. With `FULL_JOB`, slurmd signals the batch step's
/// processes, and each srun among them forwards the signal (source: `_rpc_signal_tasks`).
pub fn adapt_signal(ledger: &Ledger, signal: &mut SignalTasks) {
    let id = &mut signal.step_id;
    if let Some((job, attempt)) = ledger.live_attempt(*id)
        && (id.sluid == 0 || super::attempt::is_counted(job, attempt))
    {
        id.sluid = attempt.0;
    }
    let to_script = signal.flags & (kill_flags::BATCH | kill_flags::FULL_JOB) != 0;
    if to_script {
        signal.flags |= kill_flags::BATCH;
    }
    if to_script || signal.flags & kill_flags::STEPS_ONLY != 0 {
        (id.step_id, id.step_het_comp) = (BATCH_STEP, NO_VAL);
    }
}

#[cfg(test)]
mod tests {
    use flurm_wire::launch_fields::{run_of, term_of};

    use super::*;

    #[test]
    fn a_user_cannot_send_a_term_through_slurmctld() {
        let mut entries = ["FLURM_TERM=99", "A=1", "FLURM_RUN=5"].map(String::from).to_vec();
        adapt_spank_env(&mut entries, Release::V22_05);
        assert_eq!((term_of(&entries), run_of(&entries)), (0, None));
        assert_eq!(entries, ["A=1", "FLURM_CLIENT=9728"]);
    }
}
