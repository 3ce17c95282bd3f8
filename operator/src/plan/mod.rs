//! Reconciliation as pure functions from a spec and an observation to actions.

pub mod cluster;
pub mod node_set;
pub mod pod;

/// The reason why a resource does not match its spec: the `Progressing` condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The condition's reason.
    pub reason: &'static str,
    /// Its message.
    pub message: String,
}

impl Progress {
    fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}
