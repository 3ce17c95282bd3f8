//! Slurm's numbers that several modules share. Other crates derive their public constants from these.

mod errno;
pub mod health_check;
pub mod job_cond;
pub mod job_flags;
pub mod job_state;
pub mod node_state;
pub mod private_data;
mod release;
pub mod signal;

pub use errno::{Errno, Refusal};
pub use release::{Release, Unsupported};

/// Unset.
pub const NO_VAL: u32 = 0xffff_fffe;
/// Unlimited.
pub const INFINITE: u32 = 0xffff_ffff;
/// The step ID of salloc's shell.
pub const INTERACTIVE_STEP: u32 = 0xffff_fffa;
/// The step ID of a batch script.
pub const BATCH_STEP: u32 = 0xffff_fffb;
/// The step ID of adopted processes.
pub const EXTERN_STEP: u32 = 0xffff_fffc;
/// A nice value of 0 in a message.
pub const NICE_OFFSET: u32 = 0x8000_0000;
/// Requests the configuration files of a node.
pub const CONFIG_REQUEST_SLURMD: u32 = 1;
/// The plugin ID of `select/cons_tres`.
/// Clients before 24.05 use no cluster whose plugin they do not know.
pub const SELECT_CONS_TRES: u32 = 109;
/// The pending reason `Prolog`.
pub const WAIT_PROLOG: u32 = 36;
/// The flag of a deleted QOS.
pub const QOS_DELETED: u32 = 1 << 13;
/// Marks an amount of memory as per CPU instead of per node.
pub const MEM_PER_CPU: u64 = 1 << 63;
/// Marks a number of specialized cores as one of threads.
pub const CORE_SPEC_THREADS: u16 = 0x8000;
/// `OverSubscribe=FORCE`, beside the number of jobs.
pub const SHARED_FORCE: u16 = 0x8000;
/// `PreemptMode=GANG`.
pub const PREEMPT_MODE_GANG: u16 = 0x8000;
/// Lists hidden partitions and their jobs too.
pub const SHOW_ALL: u16 = 1;
