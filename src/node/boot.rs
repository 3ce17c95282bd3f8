//! The boot record: what a node daemon knows about the age of its spool and of its attempts.
//!
//! Launch records and step claims are not synced, so they say nothing after a power loss. This
//! record, synced once per boot, names the attempts for which they cannot be trusted.

use std::collections::BTreeSet;

use flurm_base::{AttemptId, JobId, Time, fnv1a};
use serde::{Deserialize, Serialize};

use crate::ledger::Ledger;
use crate::record;

const FORMAT: u16 = 1;
const KIND: [u8; 6] = *b"FLMBOO";

/// Durable facts about the current boot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootRecord {
    /// Distinguishes this spool from the node's earlier ones.
    spool_id: u32,
    /// Start stamp of the first run with this spool; `None` if the spool predates the record.
    first_run: Option<Time>,
    /// The kernel's boot ID; empty if it has none.
    boot_id: String,
    /// Attempts that may have started something in an earlier boot.
    interrupted: BTreeSet<(JobId, AttemptId)>,
}

impl BootRecord {
    /// Returns the record of a spool that has none. `first_run` is this run's start stamp if the
    /// spool has no ledger either.
    pub fn first(boot_id: &str, now: Time, first_run: Option<Time>) -> Self {
        let spool_id = fnv1a(boot_id.bytes().chain(now.micros().to_le_bytes()));
        Self { spool_id, first_run, boot_id: boot_id.to_owned(), interrupted: BTreeSet::new() }
    }

    /// Returns the record for the run with start stamp `started`.
    #[must_use]
    pub fn next(&self, boot_id: &str, started: Time, ledger: &Ledger) -> Self {
        // The first run may have died before it saved its stamp in the ledger.
        let first_run = self.first_run.map(|first| first.min(started));
        if boot_id == self.boot_id {
            return Self { first_run, ..self.clone() };
        }
        let live = ledger.live().map(|(job, attempt, _)| (job, attempt));
        // A script that has not arrived still runs, and needs its steps.
        let interrupted = live.filter(|(job, attempt)| !ledger.awaits_script(*job, *attempt));
        let (boot_id, interrupted) = (boot_id.to_owned(), interrupted.collect());
        Self { spool_id: self.spool_id, first_run, boot_id, interrupted }
    }

    /// Returns the record of a spool that counts as new from the run `started` on.
    #[must_use]
    pub fn renewed(self, now: Time, started: Time) -> Self {
        Self { interrupted: self.interrupted, ..Self::first(&self.boot_id, now, Some(started)) }
    }

    /// The spool's identity.
    pub const fn spool_id(&self) -> u32 {
        self.spool_id
    }

    /// The start stamp of the first run with this spool, if known.
    pub const fn first_run(&self) -> Option<Time> {
        self.first_run
    }

    /// Returns whether the attempt was live when an earlier boot ended. Nothing more of it may start.
    pub fn is_interrupted(&self, job: JobId, attempt: AttemptId) -> bool {
        self.interrupted.contains(&(job, attempt))
    }

    /// Returns whether the record was certainly written in the boot `boot_id`.
    pub fn is_of(&self, boot_id: &str) -> bool {
        !boot_id.is_empty() && boot_id == self.boot_id
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record. Corruption is an error.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(KIND, FORMAT, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ATTEMPT: AttemptId = AttemptId(100);

    #[test]
    fn only_a_boot_interrupts_attempts_and_a_restart_remembers_them() {
        let (mut ledger, at) = (Ledger::default(), Time::from_secs(9));
        ledger.on_step(JobId(1), ATTEMPT);
        ledger.on_prepare(1, None, JobId(2), ATTEMPT);
        let restarted = BootRecord::first("a", Time::EPOCH, None).next("a", at, &ledger);
        assert!(!restarted.is_interrupted(JobId(1), ATTEMPT));
        let booted = restarted.next("b", at, &ledger);
        ledger.on_step(JobId(3), ATTEMPT);
        let stored = BootRecord::decode(&booted.encode()).unwrap().next("b", at, &ledger);
        let interrupted = [1, 2, 3].map(|job| stored.is_interrupted(JobId(job), ATTEMPT));
        assert_eq!(interrupted, [true, false, false]);
    }

    #[test]
    fn no_run_precedes_the_first() {
        let record = BootRecord::first("a", Time::EPOCH, Some(Time::from_secs(9)));
        let after = |secs| record.next("b", Time::from_secs(secs), &Ledger::default()).first_run();
        assert_eq!([after(20), after(5)], [9, 5].map(|secs| Some(Time::from_secs(secs))));
    }

    #[test]
    fn a_missing_boot_id_identifies_no_boot() {
        assert!(BootRecord::first("a", Time::EPOCH, None).is_of("a"));
        assert!(!BootRecord::first("", Time::EPOCH, None).is_of(""));
    }
}
