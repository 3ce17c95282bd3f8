//! How a process's memory is counted (slurm.conf(5), `JobAcctGatherParams`).

use flurm_conf::{Conf, Parameters};

use super::{named, resident};

/// The quantity that is reported as RSS, and that `OverMemoryKill` limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryMeasure {
    /// The resident set.
    Resident,
    /// `UsePss`: each page is divided among the processes that map it.
    Proportional,
    /// `NoShare`: without mapped files and shared memory.
    Unshared,
}

impl MemoryMeasure {
    /// Returns the configured measure. The options apply only to `jobacct_gather/linux`.
    pub fn of(conf: &Conf) -> Self {
        let options = Parameters(conf.text("JobAcctGatherParams").to_owned());
        if !conf.text("JobAcctGatherType").ends_with("linux") {
            Self::Resident
        } else if options.has("UsePss") {
            Self::Proportional
        } else if options.has("NoShare") || options.has("NoShared") {
            Self::Unshared
        } else {
            Self::Resident
        }
    }

    /// Returns a process's memory in bytes, from its files `status` and `smaps_rollup` in `/proc`.
    /// Without the latter, the proportional size is the resident one.
    pub fn bytes(self, status: &str, smaps_rollup: &str) -> u64 {
        match (self, named(smaps_rollup, "Pss")) {
            (Self::Resident, _) | (Self::Proportional, 0) => resident(status),
            (Self::Proportional, kib) => resident(status).min(kib.saturating_mul(1024)),
            (Self::Unshared, _) => named(status, "RssAnon").saturating_mul(1024),
        }
    }
}
