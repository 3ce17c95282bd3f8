//! `flurm-sim`: runs, replays and checks simulations. See `docs/development/simulation.md`.
//!
//! This executable wraps libc's clocks, entropy and thread creation in tripwires: using them fails
//! a simulation, but works normally outside one.

#![expect(
    unsafe_code,
    reason = "replacing the allocator and symbols of the C library requires unsafe code"
)]

use std::process::ExitCode;

use flurm_sim::runner;

mod allocator;
mod tripwires;

fn main() -> ExitCode {
    allocator::settle();
    // SAFETY: installs no handler. The default action exits quietly when a reader such as `head`
    // closes the pipe.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    runner::main(&arguments).into()
}
