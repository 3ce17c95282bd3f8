//! Joining, leaving and membership changes.

pub(crate) mod driver;
pub(crate) mod error;
pub(crate) mod join;
pub(crate) mod plan;
pub(crate) mod rejoin_guard;
pub(crate) mod removal;
