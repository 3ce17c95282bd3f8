//! What an upgrade from release 0.2.0 does to a site's policies.
//!
//! The leader of a cluster that [predates](flurm_model::Cluster::predates_limits) cluster version 22
//! keeps the rules whose successors would reorder the queue or widen access. That needs no tool, so
//! it also holds if the daemons are just restarted. [`changes()`] lists the other settings that
//! concern a site, and `flurm upgrade apply` stops at those that need a decision.

mod changes;
pub(crate) mod kept;
#[cfg(test)]
mod tests;

pub use changes::{Change, DECISIONS, changes};
pub use kept::{chooses_unweighted_multifactor, keep_basic_priority};
