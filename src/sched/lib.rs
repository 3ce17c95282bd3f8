//! The planner: which waiting jobs start now, where, and why the others wait.
//!
//! Input: a snapshot of the cluster with its time. Output: decisions and explanations. Pure: no
//! clock, no randomness, no memory between calls. Refuses to change anything: its decisions become
//! a command that the cluster validates again.

mod analysis;
mod backfill;
mod pass;
mod preempt;
mod select;
mod snapshot;
#[cfg(test)]
mod test_support;

pub use analysis::explain::{Findings, Obstacle, Suggestion, findings};
pub use analysis::feasible::{could_run, feasible};
pub use analysis::forecast::{Asked, Forecast, forecast};
pub use analysis::metrics::{Measures, Served, measure};
pub use analysis::replay::{Fate, Recorded, replay};
pub use pass::license::Licenses;
pub use pass::plan::{Explanation, Plan, Planned, REASONS_MAX, STARTS_MAX, plan, plan_within};
pub use pass::queue::first_in_line;
pub use preempt::gang::{TimeSlices, turns};
pub use preempt::victims::{Part, Preempt, Room, Victim};
pub use snapshot::view::{ExpectedRelease, JobView, NodeView, PartitionView};
pub use snapshot::{Snapshot, TopologyPolicy};

// Released names.
#[doc(hidden)]
pub use self::{
    ExpectedRelease as Leave, Suggestion as WayOut, TimeSlices as Turns, TopologyPolicy as Nearness,
};
