//! A pass over a sample of the queue, which also tells whether the sample sufficed.

use flurm_base::JobId;
use flurm_model::LimitUsage;

use crate::backfill::plan::Backfill;
use crate::pass::budget::Cursors;
use crate::pass::head::Infeasible;
use crate::pass::state::Pass;
use crate::{JobView, PartitionView, Plan, Policy, Snapshot};

/// Result of [`plan_sampled`].
pub(crate) struct SampledPlan {
    /// Equal to the plan for the whole queue if `open` is empty.
    pub(crate) plan: Plan,
    /// The last jobs of their classes that had an effect, in queue order.
    pub(crate) open: Vec<JobId>,
    pub(crate) infeasible: Infeasible,
    pub(crate) cursors: Cursors,
    pub(crate) selected: Vec<Vec<flurm_model::Chosen>>,
    pub(crate) short_of_nodes: Vec<JobId>,
    pub(crate) without_topology_unit: Vec<JobId>,
    pub(crate) evaluations: Vec<flurm_model::Evaluation>,
}

/// Runs one pass. `is_last` tells the jobs that stand for further ones with the same request.
pub(crate) fn plan_sampled(
    snapshot: &Snapshot,
    ledger: Option<LimitUsage<'_>>,
    policy: &Policy,
    is_last: &dyn Fn(JobId) -> bool,
) -> SampledPlan {
    let mut pass = Pass::new(snapshot, ledger, policy);
    let mut open = Vec::new();
    pass.walk(|pass, job, partition| {
        if pass.has_effect(job, partition) && is_last(job.id) {
            open.push(job.id);
        }
    });
    let evaluations = if open.is_empty() { pass.evaluate(is_last) } else { Vec::new() };
    let infeasible = std::mem::take(&mut pass.infeasible);
    let selected = std::mem::take(&mut pass.selected);
    let short_of_nodes = pass.blocking.short_of_nodes.iter().copied().collect();
    let cursors = pass.budget.cursors();
    SampledPlan {
        without_topology_unit: std::mem::take(&mut pass.blocking.without_topology_unit),
        plan: pass.finish(),
        open,
        infeasible,
        cursors,
        selected,
        short_of_nodes,
        evaluations,
    }
}

impl<'a> Pass<'a> {
    /// Considers a queue entry. Returns whether that changed anything that later entries depend on.
    pub(super) fn has_effect(&mut self, job: &'a JobView, partition: &'a PartitionView) -> bool {
        let before = self.effects();
        self.visit(job, partition);
        self.effects() != before
    }

    fn effects(&self) -> [usize; 8] {
        [
            self.starts.len(),
            self.backfill.as_ref().map_or(0, Backfill::bookings_made),
            self.depth.counted() + self.deferred.count,
            self.blocked.len(),
            self.reserved.len() + self.blocking.count(),
            self.quotas.spent_count(),
            self.awaited.len(),
            usize::from(self.preempt.is_some()),
        ]
    }
}
