//! Slurm's numeric codes (slurm.h, slurmdb.h).

/// States of jobs and steps.
pub(super) mod state {
    pub(crate) const PENDING: u32 = 0;
    pub(crate) const RUNNING: u32 = 1;
    pub(crate) const SUSPENDED: u32 = 2;
    pub(crate) const COMPLETED: u32 = 3;
    pub(crate) const CANCELLED: u32 = 4;
    pub(crate) const FAILED: u32 = 5;
    pub(crate) const OUT_OF_MEMORY: u32 = 11;
    /// The bits of the states above; the others are flags.
    pub(crate) const BASE: u32 = 0xff;
    pub(crate) const REQUEUED: u32 = 1 << 10;
    pub(crate) const RESIZING: u32 = 1 << 13;
    pub(crate) const REVOKED: u32 = 1 << 19;
}

/// Bits of `JobCond::flags`.
pub(super) mod cond {
    pub(crate) const DUPLICATES: u32 = 1 << 0;
    pub(crate) const NO_STEPS: u32 = 1 << 1;
    pub(crate) const NO_TRUNCATION: u32 = 1 << 2;
    pub(crate) const RUNAWAY: u32 = 1 << 3;
    pub(crate) const WHOLE_HETJOB: u32 = 1 << 4;
    pub(crate) const NO_WHOLE_HETJOB: u32 = 1 << 5;
    pub(crate) const NO_WAIT: u32 = 1 << 6;
    pub(crate) const NO_DEFAULT_WINDOW: u32 = 1 << 7;
    pub(crate) const SCRIPT: u32 = 1 << 8;
    pub(crate) const ENVIRONMENT: u32 = 1 << 9;
}

/// States of nodes.
pub(super) mod node {
    pub(crate) const BASE: u32 = 0xf;
    pub(crate) const FUTURE: u32 = 6;
    pub(crate) const POWERED_DOWN: u32 = 1 << 12;
    pub(crate) const MAINTENANCE: u32 = 1 << 15;
}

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
pub(super) const OUT_OF_MEMORY_EXIT: u32 = 253;
