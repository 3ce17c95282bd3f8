//! Signal numbers in messages: those of Linux, and Slurm's own (slurm_protocol_defs.h, `SIG_*`).

#![expect(missing_docs, reason = "the names follow Slurm's")]

pub const SIGINT: u16 = 2;
pub const SIGKILL: u16 = 9;
pub const SIGTERM: u16 = 15;
pub const SIGCONT: u16 = 18;
pub const SIGSTOP: u16 = 19;
pub const SIGTSTP: u16 = 20;
/// The largest signal number of Linux.
pub const SIGNAL_MAX: u16 = 64;
/// Ends a step: SIGCONT and SIGTERM, then SIGKILL.
pub const SIG_TERM_KILL: u16 = 991;
pub const SIG_REQUEUED: u16 = 993;
pub const SIG_PREEMPTED: u16 = 994;
pub const SIG_DEBUG_WAKE: u16 = 995;
pub const SIG_TIME_LIMIT: u16 = 996;
pub const SIG_NODE_FAIL: u16 = 998;
/// The exit status of a task that exceeded its memory.
pub const SIG_OOM: u32 = 253;
