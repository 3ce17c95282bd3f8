//! A full pass: decides for every pending job, from a sample of each class.

use flurm_base::panics::{Panic, contain};
use flurm_base::{JobId, Time};
use flurm_model::{LimitUsage, Reason};

use super::Backlog;
use super::sample::Sample;
use crate::pass::head::HeadHints;
use crate::pass::isolate::CULPRITS_MAX;
use crate::pass::sampled::{SampledPlan, plan_sampled};
use crate::{Culprit, Plan, Policy, REASONS_MAX, Snapshot};

/// How many jobs a pass reads at first. Neither number affects what a full pass decides.
#[derive(Clone, Copy, Debug)]
pub struct SampleSizes {
    /// For a full pass.
    pub full: usize,
    /// For a head pass; also the number of bookings that it plans around.
    pub head: usize,
}

/// Result of [`Backlog::plan`].
#[derive(Debug, Default)]
pub struct FullPass {
    /// The plan. It explains only the jobs that were read.
    pub plan: Plan,
    /// Changed pending reasons of all jobs; at most [`REASONS_MAX`].
    pub reasons: Vec<(JobId, Reason)>,
    /// The head of the queue; see [`crate::first_in_line`].
    pub first: Vec<JobId>,
    /// Input for the head passes that follow.
    pub hints: HeadHints,
    /// The cores and devices of the first starts, for [`crate::schedule_command`].
    pub selected: Vec<Vec<flurm_model::Chosen>>,
    /// Jobs with the reason `Resources` for which too few nodes are in service, or left by the jobs
    /// of other partitions.
    pub short_of_nodes: Vec<JobId>,
    /// Those of the first jobs for which enough nodes are free, but not within a tree, block, ring or torus.
    pub without_topology_unit: Vec<JobId>,
    /// The changed estimates of the first pending jobs.
    pub evaluations: Vec<flurm_model::Evaluation>,
}

impl Backlog {
    /// Runs a full pass under association and QOS limits. Jobs that make it panic are left out and
    /// returned, as by [`crate::plan_isolating`].
    pub fn plan(
        &self,
        now: Time,
        policy: &Policy,
        sizes: SampleSizes,
    ) -> (Result<FullPass, Panic>, Vec<Culprit>) {
        let mut culprits = Vec::new();
        match contain(|| self.plan_in_rounds(now, policy, sizes, &mut culprits)) {
            Ok(result) => (result, culprits),
            Err(panic) => {
                culprits.extend(crate::snapshot_culprits(&self.cluster, now));
                (Err(panic), culprits)
            }
        }
    }

    fn plan_in_rounds(
        &self,
        now: Time,
        policy: &Policy,
        sizes: SampleSizes,
        culprits: &mut Vec<Culprit>,
    ) -> Result<FullPass, Panic> {
        let mut snapshot = Snapshot::without_pending(&self.cluster, now);
        let usage = LimitUsage::apart(&self.cluster, now);
        let mut sample = Sample::new(self, now, sizes.full);
        let classes = self.classes.values().filter(|class| !class.is_overdue(now));
        sample.add(classes, self.classes.len());
        loop {
            // Freed first, so that two samples never exist at once.
            snapshot.pending = Vec::new();
            snapshot.pending = sample.views(std::iter::empty());
            let is_last = |job| sample.is_last(job);
            match contain(|| plan_sampled(&snapshot, usage.clone(), policy, &is_last)) {
                Ok(sampled) if sampled.open.is_empty() => {
                    return Ok(conclude(&self.cluster, &snapshot, &sample, sampled, sizes.head));
                }
                Ok(sampled) => sample.read_more(&sampled.open),
                Err(panic) => {
                    let (plan, found) = crate::plan_isolating(&mut snapshot, &usage, policy);
                    let is_explained = plan.is_ok() && !found.is_empty();
                    sample.excluded.extend(found.iter().map(|culprit| culprit.job));
                    culprits.extend(found);
                    if !is_explained || culprits.len() > CULPRITS_MAX {
                        return Err(panic);
                    }
                }
            }
        }
    }
}

/// Extends the changed reasons to the unread members of each class.
fn conclude(
    cluster: &flurm_model::Cluster,
    snapshot: &Snapshot,
    sample: &Sample<'_>,
    sampled: SampledPlan,
    head: usize,
) -> FullPass {
    let SampledPlan {
        plan,
        infeasible,
        cursors,
        selected,
        short_of_nodes,
        without_topology_unit,
        evaluations,
        ..
    } = sampled;
    let news = || plan.waiting.iter().filter(|why| why.is_news);
    let read = news().map(|why| (why.job, why.reason));
    let unread = news().flat_map(|why| sample.behind(why.job).map(|job| (job, why.reason)));
    let reasons = read.chain(unread).take(REASONS_MAX).collect();
    let first = crate::first_in_line(snapshot, head);
    let hints = HeadHints::new(cluster, snapshot, &plan, &first, (infeasible, cursors));
    FullPass {
        plan,
        reasons,
        first,
        hints,
        selected,
        short_of_nodes,
        without_topology_unit,
        evaluations,
    }
}
