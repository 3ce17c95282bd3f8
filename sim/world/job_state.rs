//! Slurm's job states, as the protocol numbers them.

pub(crate) const PENDING: u32 = 0;
pub(crate) const RUNNING: u32 = 1;
pub(crate) const SUSPENDED: u32 = 2;
pub(crate) const COMPLETED: u32 = 3;
pub(crate) const CANCELLED: u32 = 4;
pub(crate) const FAILED: u32 = 5;
const BASE: u32 = 0xff;
const COMPLETING: u32 = 0x8000;

/// The base state without its flags.
pub(crate) fn base(state: u32) -> u32 {
    state & BASE
}

/// Whether the job has finished and is no longer COMPLETING.
pub(crate) fn is_over(state: u32) -> bool {
    base(state) >= COMPLETED && state & COMPLETING == 0
}

/// Position of a state in the job lifecycle.
pub(crate) fn rank(state: u32) -> u32 {
    match base(state) {
        PENDING => 0,
        RUNNING | SUSPENDED => 1,
        _ if state & COMPLETING != 0 => 2,
        _ => 3,
    }
}

/// The name that `squeue` prints.
pub(crate) fn name(state: u32) -> &'static str {
    const NAMES: [&str; 12] = [
        "PENDING",
        "RUNNING",
        "SUSPENDED",
        "COMPLETED",
        "CANCELLED",
        "FAILED",
        "TIMEOUT",
        "NODE_FAIL",
        "PREEMPTED",
        "BOOT_FAIL",
        "DEADLINE",
        "OUT_OF_MEMORY",
    ];
    if state & COMPLETING != 0 {
        return "COMPLETING";
    }
    NAMES.get(base(state) as usize).copied().unwrap_or("?")
}

/// Whether a job state is final, with or without COMPLETING.
pub(crate) fn is_finished(job_state: u32) -> bool {
    base(job_state) >= COMPLETED
}
