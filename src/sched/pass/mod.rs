//! One scheduling pass over the pending jobs.
//!
//! A pass is a pure function from a [`crate::Snapshot`] to a [`crate::Plan`]. It does the work of
//! Slurm's main scheduler and of its backfill plugin in one walk, so no job waits for `bf_interval`.
//! The state may change while it runs, so `apply` checks each start again and refuses a stale one.
//!
//! ```text
//! queue       an entry for each job and partition, by tier, priority and age
//!   |
//! limits      over a limit ---------------------------> pending
//!   |
//! placement   fits now, and disturbs no booking ------> start
//!   |
//! consider    fits with --time-min -------------------> start, with a shorter limit
//!   |         fits without its victims ---------------> preempt; the pass ends
//! booking     fits later -----------------------------> pending, with an expected start
//! ```
//!
//! A booking keeps later jobs from delaying an earlier one. Below, R runs and A needs all nodes.
//! B ends before A's booking and starts now; C would not, and is booked after it.
//!
//! ```text
//!      now
//! n1   |RRRRRRRR|AAAAA|CCCCCCCCCCC
//! n2   |BBBBB   |AAAAA|
//! ```
//!
//! Bookings last for one pass. Two variants bound the cost for a long queue: [`sampled`] reads a
//! sample of it and reports whether that sufficed, and [`head`] sees only some jobs and nodes, and
//! halts a partition where it cannot decide. [`isolate`] finds a job that makes a pass panic.

mod blocking;
mod booking;
pub(crate) mod budget;
mod consider;
mod end_time;
mod evaluation;
pub(crate) mod head;
pub(crate) mod het;
pub(crate) mod isolate;
mod learned;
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
pub(crate) mod starts;
pub(crate) mod state;
#[cfg(test)]
mod tests;
