//! One scheduling pass over the pending jobs.

mod blocking;
mod booking;
mod consider;
mod evaluation;
pub(crate) mod head;
pub(crate) mod het;
pub(crate) mod isolate;
pub(crate) mod license;
mod limits;
mod pending;
mod placement;
pub(crate) mod plan;
pub(crate) mod policy;
mod protection;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod sampled;
pub(crate) mod shortfall;
mod state;
#[cfg(test)]
mod tests;
