//! `flurm-sim`: runs, replays and checks simulations. See `docs/development/simulation.md`.
//!
//! This executable replaces the C library's clocks, entropy and thread creation with tripwires: a
//! simulation that reaches for one of them fails, anything else gets the real thing.

#![expect(
    unsafe_code,
    reason = "replacing the allocator and symbols of the C library is not possible without"
)]

use std::process::ExitCode;

use flurm_sim::runner;

mod allocator;
mod tripwires;

fn main() -> ExitCode {
    allocator::settle();
    // SAFETY: no handler is installed; a reader that leaves, as `head` does, ends this program quietly.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    runner::main(&arguments).into()
}
