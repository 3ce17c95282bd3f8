//! The scheduler: decides which pending jobs start, on which nodes, and why the others do not.
//!
//! Maps a [`Snapshot`] to a [`Plan`]. Pure: no clock, randomness or state between calls. A plan
//! takes effect as a command, which the replicated state validates again. The leader keeps a
//! [`Backlog`], so that its passes read only the pending jobs that can matter.

mod analysis;
mod backfill;
mod backlog;
mod pass;
mod preempt;
mod select;
mod snapshot;
#[cfg(test)]
mod test_support;

pub use analysis::explain::diagnose::{Blocker, Cause, Diagnoser, JobsAhead};
pub use analysis::explain::{Findings, Obstacle, Suggestion, findings};
pub use analysis::feasible::{feasible, idle_node_count};
pub use analysis::forecast::{
    Forecast, ForecastTarget, forecast, forecast_preempting, forecast_without_limits,
};
pub use analysis::likely_start::audit::ForecastAudit;
pub use analysis::likely_start::{LikelyStart, likely_start};
pub use analysis::metrics::{CompletedJob, QueueMetrics, measure};
pub use analysis::replay::swf::{SwfError, SwfTrace};
pub use analysis::replay::{
    Milestone, Prerequisites, RecordedJob, Replay, ReplayOutcome, ReplayStep, Replayed, replay,
};
pub use backlog::Backlog;
pub use backlog::full::{FullPass, SampleSizes};
pub use pass::head::{HeadHints, HeadPass};
pub use pass::isolate::{Culprit, plan_isolating, snapshot_culprits};
pub use pass::license::Licenses;
pub use pass::plan::{
    Explanation, Plan, PlannedStart, REASONS_MAX, STARTS_MAX, plan, plan_under, plan_within,
    schedule_command,
};
pub use pass::policy::{BackfillLimits, BookingRules, Policy, VictimRules};
pub use pass::queue::first_in_line;
pub use pass::shortfall::Shortfall;
pub use preempt::gang::{TimeSlices, turns};
pub use preempt::victims::{Preempt, PreemptCandidates, Victim, VictimAllocation};
pub use select::shortage::{Extent, Resource, Shortage, Supply};
pub use snapshot::view::{ExpectedRelease, JobView, NodeView, PartitionView};
pub use snapshot::{Snapshot, TopologyPolicy};
