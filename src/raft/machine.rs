//! The interface of the replicated state machine.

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

    /// Serializes the whole state for [`StateMachine::restore`]. Runs under the read lock, so it
    /// blocks `apply`.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state with a snapshot. A decoding error stops this member.
    fn restore(&mut self, bytes: &[u8]) -> Result<(), String>;
}
