//! The interface of the replicated state machine.

use std::sync::{PoisonError, RwLock};

use flurm_base::BoxError;

/// The pieces of a snapshot, in order.
pub type SnapshotChunks = Box<dyn Iterator<Item = Vec<u8>> + Send + Sync>;

/// The state every member builds by applying the same commands in the same order.
///
/// Shared with its reader as `Arc<RwLock<S>>`: the log applies under the write lock, one command at
/// a time, so a reader waits for one command at most and must not hold its lock across an await.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies a committed command and returns the reply for its proposer.
    ///
    /// Must be total and deterministic: same state and same arguments, same result, on every
    /// member. A panic stops this member (and, being deterministic, the others).
    fn apply(&mut self, index: u64, term: u64, command: &[u8]) -> Vec<u8>;

    /// Why the last command could not be applied, if it could not. That stops this member before it
    /// counts the command as applied.
    fn failure(&self) -> Option<String> {
        None
    }

    /// Whether the state has the effects of every command so far. Snapshots are put off while it
    /// does not.
    fn can_snapshot(&self) -> bool {
        true
    }

    /// Serializes the whole state for [`StateMachine::restore`]. Runs under the read lock, so it
    /// blocks `apply`.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state with a snapshot. A decoding error stops this member.
    fn restore(&mut self, bytes: &[u8]) -> Result<(), BoxError>;

    /// Tells the index of the last entry in the snapshot that was just restored.
    fn restored_at(&mut self, _index: u64) {}

    /// Returns the bytes of [`StateMachine::snapshot`] in pieces. Runs under the read lock, but the
    /// pieces are drawn after it is released, so later commands must not affect them.
    ///
    /// A large state should take a cheap copy here and encode it in the iterator.
    fn snapshot_chunks(&self) -> SnapshotChunks {
        Box::new(std::iter::once(self.snapshot()))
    }

    /// Starts restoring a snapshot piece by piece. The default collects the pieces for
    /// [`StateMachine::restore`].
    fn restorer() -> Box<dyn Restorer<Self>>
    where
        Self: Sized,
    {
        Box::new(Collected(Vec::new()))
    }

    /// Like [`StateMachine::restorer`], for a new state that takes resources over from this one.
    /// Runs under the read lock.
    fn begin_restore(&self) -> Box<dyn Restorer<Self>>
    where
        Self: Sized,
    {
        Self::restorer()
    }
}

/// Builds a new state from a snapshot while the old one stays readable. An error stops the member.
pub trait Restorer<S>: Send {
    /// Consumes the next bytes. The snapshot may be split anywhere.
    fn push(&mut self, bytes: &[u8]) -> Result<(), BoxError>;

    /// Replaces the whole state of `machine`, after the last bytes.
    fn finish(self: Box<Self>, machine: &RwLock<S>) -> Result<(), BoxError>;
}

struct Collected(Vec<u8>);

impl<S: StateMachine> Restorer<S> for Collected {
    fn push(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>, machine: &RwLock<S>) -> Result<(), BoxError> {
        machine.write().unwrap_or_else(PoisonError::into_inner).restore(&self.0)
    }
}
