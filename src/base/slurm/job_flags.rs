//! The `bitflags` of a job (slurm.h).

#![expect(missing_docs, reason = "the names follow Slurm's")]

pub const GRES_ENFORCE_BIND: u64 = 1 << 4;
pub const SPREAD_JOB: u64 = 1 << 8;
pub const USE_MIN_NODES: u64 = 1 << 9;
pub const NTASKS_SET: u64 = 1 << 14;
pub const CPUS_SET: u64 = 1 << 15;
pub const ACCRUE_OVER: u64 = 1 << 18;
pub const GRES_DISABLE_BIND: u64 = 1 << 19;
pub const WAS_RUNNING: u64 = 1 << 20;
pub const MEMORY_SET: u64 = 1 << 23;
pub const EXTERNAL: u64 = 1 << 24;
pub const DEPENDENT: u64 = 1 << 29;
pub const MAGNETIC: u64 = 1 << 30;
pub const PARTITION_ASSIGNED: u64 = 1 << 31;
pub const ONE_TASK_PER_SHARING: u64 = 1 << 38;
pub const ALLOW_TASK_SHARING: u64 = 1 << 40;
pub const STEP_MANAGER: u64 = 1 << 41;
pub const SPREAD_SEGMENTS: u64 = 1 << 43;
pub const CONSOLIDATE_SEGMENTS: u64 = 1 << 44;
/// `max_nodes` is only the task count.
pub const IMPLICIT_MAX_NODES: u64 = 1 << 47;
