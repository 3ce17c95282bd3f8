//! `HealthCheckNodeState` (slurm.h, `HEALTH_CHECK_*`).

#![expect(missing_docs, reason = "the names follow Slurm's")]

/// Nodes without jobs.
pub const IDLE: u64 = 1;
/// Nodes without a free CPU.
pub const ALLOC: u64 = 2;
/// Partly allocated nodes.
pub const MIXED: u64 = 4;
pub const NONDRAINED_IDLE: u64 = 8;
pub const ANY: u64 = 0xff;
/// Spreads the checks over the interval.
pub const CYCLE: u64 = 1 << 8;
/// Checks only when the daemon starts.
pub const START_ONLY: u64 = 1 << 9;
/// Checks only when the daemon starts after a reboot.
pub const REBOOT_ONLY: u64 = 1 << 10;
