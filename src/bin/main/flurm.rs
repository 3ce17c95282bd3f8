//! `flurm`: tools that have no counterpart among Slurm's commands.

use std::process::ExitCode;

use flurm_rt_tokio::Allocator;

// `flurm whatif` runs the state machine and the scheduler.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    Allocator::use_small_pages();
    flurm_bin::cli::run(std::env::args().skip(1))
}
