//! Tests of the runtime against the real system. Each runs in its own process to isolate signals,
//! orphans and limits.
//!
//! Tests that need root, cgroups or a missing tool are reported as skipped. To filter by name:
//! `cargo test -p flurm-rt-tokio --test system -- WORD`.

#![expect(clippy::unwrap_used, reason = "a failed check ends its case")]

#[path = "system/cases.rs"]
mod cases;
#[path = "system/containers.rs"]
mod containers;
#[path = "system/files.rs"]
mod files;
#[path = "system/fork_server.rs"]
mod fork_server;
#[path = "system/harness.rs"]
mod harness;
#[path = "system/identity.rs"]
mod identity;
#[path = "system/munge.rs"]
mod munge;
#[path = "system/processes.rs"]
mod processes;
#[path = "system/roles.rs"]
mod roles;
#[path = "system/sockets.rs"]
mod sockets;

fn main() -> std::process::ExitCode {
    harness::main()
}
