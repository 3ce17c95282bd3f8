//! Whether a job has got its `--prefer` features, which then replace its constraint in its records.

use flurm_base::Time;

use crate::{Cluster, Constraint, Job, NodeName, Start};

impl Job {
    /// Whether the job had its preferred features when it started, from cluster version 22.
    pub(crate) fn preference_at_start(&self) -> Option<bool> {
        self.allocation.as_ref()?;
        self.spec.requests.details.preference_met
    }
}

impl Cluster {
    /// Whether a job that has started has got its preferred features.
    pub fn is_preference_met(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        job.preference_at_start()
            .unwrap_or_else(|| self.are_preferred(job, shares.map(|share| &share.node)))
    }

    pub(super) fn store_preference(&mut self, at: Time, start: &Start) {
        let job = &self.jobs[&start.job];
        if job.spec.requests.prefer.is_some() {
            let is_met = self.are_preferred(job, start.placements.iter().map(|part| &part.node));
            self.change_details(at, start.job, |it| it.set_preference_met(Some(is_met)));
        }
    }

    fn are_preferred<'a>(&self, job: &Job, nodes: impl Iterator<Item = &'a NodeName>) -> bool {
        let Some(preferred) = job.spec.requests.prefer.as_deref().and_then(Constraint::parse)
        else {
            return false;
        };
        let features: Vec<&[String]> =
            nodes.filter_map(|name| Some(self.node(name)?.features_active())).collect();
        !features.is_empty() && preferred.met_by(&features)
    }
}
