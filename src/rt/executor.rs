//! Executors, which keep different kinds of work from delaying each other.

/// A set of threads on which [`crate::Env::run_on`] runs a future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Executor {
    /// The daemon's ordinary runtime, which serves clients.
    Main,
    /// Raft's core, timers and peer connections. Nothing here may compute or block for long.
    Consensus,
    /// Changes to the replicated state machine, of any duration.
    Apply,
    /// The encoding of snapshots.
    Snapshot,
}
