//! Base states and flags of a job or step (slurm.h, `JOB_*`).

#![expect(missing_docs, reason = "the names follow Slurm's")]

/// The mask of the base state.
pub const BASE: u32 = 0xff;
pub const PENDING: u32 = 0;
pub const RUNNING: u32 = 1;
pub const SUSPENDED: u32 = 2;
pub const COMPLETED: u32 = 3;
pub const CANCELLED: u32 = 4;
pub const FAILED: u32 = 5;
pub const OUT_OF_MEMORY: u32 = 11;
/// In slurmd's requeue request, it holds the job unless `nohold_on_prolog_fail` is set.
pub const LAUNCH_FAILED: u32 = 1 << 8;
pub const REQUEUE: u32 = 1 << 10;
pub const REQUEUE_HOLD: u32 = 1 << 11;
pub const SPECIAL_EXIT: u32 = 1 << 12;
pub const RESIZING: u32 = 1 << 13;
pub const CONFIGURING: u32 = 1 << 14;
pub const COMPLETING: u32 = 1 << 15;
pub const STOPPED: u32 = 1 << 16;
pub const REVOKED: u32 = 1 << 19;
pub const SIGNALING: u32 = 1 << 22;
pub const STAGE_OUT: u32 = 1 << 23;
pub const EXPEDITING: u32 = 1 << 24;
