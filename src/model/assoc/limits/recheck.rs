//! Limits of jobs that were updated while a scheduling pass ran.
//!
//! `apply` leaves the limits of a start to the scheduler, because summing the usage visits every
//! running job. A pass may have read a job before its update, though. So the first start after an
//! update is checked again; any later pass has read the update.

use std::collections::BTreeSet;

use flurm_base::{JobId, Time};

use crate::{Cluster, Job, JobBase, LimitUsage, Start};

impl Cluster {
    /// Marks a pending job if an update has changed what it is charged, or to whom.
    pub(crate) fn require_limit_check(&mut self, at: Time, before: &Job) {
        let job = &self.jobs[&before.id];
        let is_changed = job.spec.account != before.spec.account
            || job.spec.qos != before.spec.qos
            || job.spec.requests.licenses != before.spec.requests.licenses
            || job.time_limit > before.time_limit;
        if is_changed && job.base == JobBase::Pending && self.enforces_limits() {
            self.change_details(at, before.id, |it| it.set_unchecked_limits(true));
        }
    }

    /// Returns the marked jobs among `starts` if all these together violate a limit. Removes the marks.
    pub(crate) fn recheck_limits(&mut self, at: Time, starts: &[Start]) -> BTreeSet<JobId> {
        let is_marked = |job: &&Job| job.details().has_unchecked_limits;
        let jobs = starts.iter().filter_map(|start| self.jobs.get(&start.job));
        let marked: BTreeSet<JobId> = jobs.filter(is_marked).map(|job| job.id).collect();
        for id in &marked {
            self.change_details(at, *id, |it| it.set_unchecked_limits(false));
        }
        if marked.is_empty() || self.are_within_limits(at, starts) {
            BTreeSet::new()
        } else {
            marked
        }
    }

    fn are_within_limits(&self, at: Time, starts: &[Start]) -> bool {
        let mut usage = LimitUsage::new(self, at);
        starts.iter().all(|start| {
            let Some(job) = self.jobs.get(&start.job) else { return true };
            // The start also chooses from a list of QOS; the next pass can check that.
            if !self.partitions.contains_key(&start.partition) {
                return false;
            }
            let time_limit = job.spec.time_limit.map(|_| job.time_limit);
            let limits = usage.of_job(&job.spec, &start.partition, time_limit);
            let is_within = limits.before_selection(job.time_limit_fixed).is_none()
                && limits.on_placements(&start.placements).is_none();
            let amounts = self.charged_tres(&job.spec, &start.placements);
            usage.start(&job.spec, &start.partition, amounts, job.time_limit);
            is_within
        })
    }
}
