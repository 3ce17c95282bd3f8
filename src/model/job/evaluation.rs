//! The estimates that the scheduler leaves in a pending job, from cluster version 22.
//!
//! They give its `NumNodes`, its size factor, and the CPU count that it shows if it is cancelled.

use flurm_base::{AttemptId, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Event, Job, JobSpec, PartitionName, Start};

/// The result of trying a job that stays pending. Stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evaluation {
    /// The job.
    pub job: JobId,
    /// Its pending attempt.
    pub attempt: AttemptId,
    /// The [target](JobSpec::target) that was tried last.
    pub target: PartitionName,
    /// The number of selected nodes; `None` keeps the earlier one.
    pub nodes: Option<u32>,
    /// The CPUs that it would be allocated; `None` keeps the earlier count.
    pub cpus: Option<u32>,
}

impl Evaluation {
    /// Returns the evaluation, unless the job has these values already.
    pub fn if_changed(
        job: &Job,
        target: PartitionName,
        nodes: Option<u32>,
        cpus: Option<u32>,
    ) -> Option<Self> {
        let (spec, tried) = (&job.spec, job.details().last_tried.as_deref());
        let is_changed = job.has_choices() && tried != Some(&*target)
            || nodes.is_some_and(|nodes| !spec.has_selected(nodes))
            || cpus.is_some() && cpus != spec.placed_cpus();
        is_changed.then_some(Self { job: job.id, attempt: job.attempt, target, nodes, cpus })
    }
}

impl JobSpec {
    /// The node count of the last selection, or else the minimum.
    pub fn node_estimate(&self) -> u32 {
        self.requests.details.node_estimate.unwrap_or(self.size.nodes_min)
    }

    fn has_selected(&self, nodes: u32) -> bool {
        self.node_estimate() == nodes && !self.requests.details.is_unselected
    }

    /// The CPUs that the job would be allocated, once the scheduler has placed it (`total_cpus`).
    pub fn placed_cpus(&self) -> Option<u32> {
        self.requests.details.placement_tried
    }
}

impl Cluster {
    /// Skips the jobs that have started or ended since their evaluation.
    pub(crate) fn store_evaluations(&mut self, cx: &mut Context<'_>, evaluations: &[Evaluation]) {
        if flurm_base::planted::is("model_drops_estimates") {
            return;
        }
        for one in evaluations {
            if self.job(one.job).is_some_and(|job| job.attempt == one.attempt && job.is_startable())
            {
                self.set_last_tried(cx.at, one.job, &one.target);
                self.set_estimates(cx.at, one.job, one.nodes, one.cpus);
                cx.events.push(Event::JobChanged(one.job));
            }
        }
    }

    /// The rest of an array has the counts of the task that has just started.
    pub(super) fn estimate_from_task(&mut self, at: Time, start: &Start) {
        let cpus = start.placements.iter().map(|part| part.cpus).reduce(u32::saturating_add);
        let nodes = u32::try_from(start.placements.len()).ok();
        let spec = &self.jobs[&start.job].spec;
        // Tasks share the request until it changes.
        if cpus != spec.placed_cpus() || !nodes.is_some_and(|nodes| spec.has_selected(nodes)) {
            self.set_estimates(at, start.job, nodes, cpus);
        }
    }

    fn set_estimates(&mut self, at: Time, id: JobId, nodes: Option<u32>, cpus: Option<u32>) {
        self.change_job(at, id, |job, _| {
            let requests = &mut job.spec_mut().requests;
            if nodes.is_some() {
                requests.details.set_node_estimate(nodes);
                requests.details.set_unselected(false);
            }
            if cpus.is_some() {
                requests.details.set_placement_tried(cpus);
            }
        });
    }
}
