//! The bits of [`Requests::bitflags`](crate::Requests::bitflags) that affect a shape (slurm.h).

/// `--gres-flags=enforce-binding`.
pub const GRES_ENFORCE_BIND: u64 = 1 << 4;
/// `--spread-job`.
pub const SPREAD_JOB: u64 = 1 << 8;
/// `--use-min-nodes`.
pub const USE_MIN_NODES: u64 = 1 << 9;
/// The client sent a task count (`JOB_NTASKS_SET`).
pub const NTASKS_SET: u64 = 1 << 14;
/// The user gave `--cpus-per-task` (`JOB_CPUS_SET`).
pub const CPUS_SET: u64 = 1 << 15;
/// `--gres-flags=disable-binding`.
pub const GRES_DISABLE_BIND: u64 = 1 << 19;
/// `--gres-flags=one-task-per-sharing`.
pub const ONE_TASK_PER_SHARING: u64 = 1 << 38;
/// `--gres-flags=allow-task-sharing`.
pub const ALLOW_TASK_SHARING: u64 = 1 << 40;
/// The job has the default partition.
pub const PARTITION_ASSIGNED: u64 = 1 << 31;
/// The job was submitted with a task count and no maximum node count.
pub const IMPLICIT_MAX_NODES: u64 = 1 << 47;
/// `--spread-segments`.
pub const SPREAD_SEGMENTS: u64 = 1 << 43;
/// `--consolidate-segments`.
pub const CONSOLIDATE_SEGMENTS: u64 = 1 << 44;
