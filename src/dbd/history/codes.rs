//! Slurm's numeric codes (slurm.h, slurmdb.h).

pub(super) use flurm_base::slurm::{job_cond as cond, job_state as state, node_state as node};

/// Flags of reservations.
pub(super) mod reservation {
    pub(crate) const MAINTENANCE: u64 = 1 << 0;
    pub(crate) const IGNORE_JOBS: u64 = 1 << 6;
}

/// The job flag that marks the arrival of a start record.
pub(super) const START_RECEIVED: u32 = 1 << 4;
/// The job flag with which sacctmgr chooses the end state of runaway jobs.
pub(super) const ALTERED: u32 = 1 << 5;
/// The exit code of a step that ran out of memory.
pub(super) const OUT_OF_MEMORY_EXIT: u32 = flurm_base::slurm::signal::SIG_OOM;
