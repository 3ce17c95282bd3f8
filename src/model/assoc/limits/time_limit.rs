//! The time limit of a job that has requested none, from cluster version 22.
//!
//! It is the partition's `DefaultTime`, or else what the association and QOS limits impose. Without
//! either, [`JobSpec::time_limit`] stays `None` and the partition in which the job starts decides.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use flurm_conf::associations::{Associations, Limits};

use super::Occasion;
use crate::assoc::association::key_of;
use crate::{
    CLUSTER_VERSION_LIMITS, Cluster, Errno, Job, JobSpec, Limit, PartitionConf, PartitionName,
    Refusal, Start,
};

impl JobSpec {
    pub(crate) fn has_own_time_limit(&self) -> bool {
        self.time_limit.is_some() && !self.requests.details.has_imposed_time
    }

    fn impose(&mut self, time_limit: Option<Limit>) {
        self.time_limit = time_limit;
        self.requests.details.set_imposed_time(time_limit.is_some());
    }
}

impl Cluster {
    /// Validates a new job against its association and QOS limits, which may set its time limit.
    pub(crate) fn apply_limits(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        let tasks = spec.array.as_ref().map_or(1, |array| array.tasks.count());
        let time_limit =
            self.validate_limits(spec, spec.time_limit, Occasion::Submission(tasks))
                .map_err(|reason| Refusal::new(Errno::ESLURM_ACCOUNTING_POLICY, reason.text()))?;
        if spec.time_limit.is_none() {
            spec.time_min = spec.time_min.or(spec.deadline.map(|_| 1));
            if !flurm_base::planted::is("model_imposes_no_time_limit") {
                spec.impose(time_limit);
            }
        }
        Ok(())
    }

    /// The time limit that a pending job shows: its own, or `MaxTime` of its first partition.
    pub fn pending_time_limit(&self, spec: &JobSpec) -> Limit {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return spec.time_limit.unwrap_or(Limit::Unlimited);
        }
        let first = || Some(self.partition(spec.partitions.first()?)?.conf.time_max);
        spec.time_limit.or_else(first).unwrap_or(Limit::Unlimited)
    }

    /// The time limit that a job without any gets if it starts in a partition.
    pub fn partition_time_limit(&self, spec: &JobSpec, conf: &PartitionConf) -> Option<Limit> {
        if self.version() < CLUSTER_VERSION_LIMITS || spec.time_limit.is_some() {
            return None;
        }
        Some(conf.time_default.unwrap_or(conf.time_max).min(conf.time_max))
    }

    /// Gives a job without a time limit that of the partition in which it is about to start.
    pub(crate) fn take_partition_time_limit(&mut self, at: Time, start: &Start) {
        let job = self.job(start.job).filter(|it| it.is_startable() && it.attempt == start.attempt);
        let Some((job, partition)) = job.zip(self.partition(&start.partition)) else { return };
        let limit = self.partition_time_limit(&job.spec, &partition.conf);
        if let Some(limit) = limit.filter(|limit| *limit != job.time_limit) {
            self.change_job(at, start.job, |job, _| job.time_limit = limit);
        }
    }

    /// Makes the time limit that a job took from its partition outlast the attempt or array task.
    pub(crate) fn keep_time_limit(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].spec.time_limit.is_none() {
            let limit = self.jobs[&id].time_limit;
            self.change_job(at, id, |job, _| job.spec_mut().impose(Some(limit)));
        }
    }

    /// Derives a pending job's time limit again (`acct_policy_update_pending_job`).
    pub(crate) fn refresh_time_limit(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        if job.spec.has_own_time_limit() {
            return;
        }
        let imposed = self.validate_limits(&job.spec, None, Occasion::Refresh);
        if let Some(imposed) = imposed.ok().filter(|imposed| *imposed != job.spec.time_limit) {
            self.change_job(at, id, |job, _| job.spec_mut().impose(imposed));
        }
        self.show_time_limit(at, id);
    }

    pub(crate) fn show_time_limit(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let time_max = || Some(self.partition(&job.partition)?.conf.time_max);
        let limit = job.spec.time_limit.or_else(time_max).unwrap_or(job.time_limit);
        if limit != job.time_limit {
            self.change_job(at, id, |job, _| job.time_limit = limit);
        }
    }

    /// `MaxTime` of each partition, for [`Self::follow_max_times`].
    pub(crate) fn max_times(&self) -> Vec<(PartitionName, Limit)> {
        self.partitions().map(|one| (one.conf.name.clone(), one.conf.time_max)).collect()
    }

    /// Updates the pending jobs without a time limit if a `MaxTime` differs from `earlier`.
    pub(crate) fn follow_max_times(&mut self, at: Time, earlier: &[(PartitionName, Limit)]) {
        if self.version() < CLUSTER_VERSION_LIMITS || self.max_times() == earlier {
            return;
        }
        let open = self.pending().filter(|job| job.spec.time_limit.is_none());
        for id in open.map(|job| job.id).collect::<Vec<_>>() {
            self.show_time_limit(at, id);
        }
    }

    /// Refreshes the pending jobs whose own QOS or association has other limits on wall time or size
    /// than in `earlier`. As in Slurm, a change of a partition's QOS affects only later jobs.
    pub(crate) fn follow_limits(&mut self, at: Time, earlier: &Associations) {
        if self.version() < CLUSTER_VERSION_LIMITS || !self.enforces_limits() {
            return;
        }
        let qos = earlier.qos.iter().filter(|old| {
            self.qos(&old.name).is_some_and(|new| changes(&old.limits, &new.limits).is_some())
        });
        let qos: BTreeSet<&String> = qos.map(|qos| &qos.name).collect();
        let old: BTreeMap<_, _> = earlier.list.iter().map(|it| (key_of(it), &it.limits)).collect();
        let changed: BTreeMap<usize, Reach> = (self.associations().iter().enumerate())
            .filter_map(|(at, new)| Some((at, changes(old.get(&key_of(new))?, &new.limits)?)))
            .collect();
        if qos.is_empty() && changed.is_empty() {
            return;
        }
        let is_affected = |job: &&Job| {
            let is_inherited = |up| changed.get(&up) == Some(&Reach::Descendants);
            job.spec.qos.as_ref().is_some_and(|name| qos.contains(name))
                || self.association_of(job).is_some_and(|own| {
                    changed.contains_key(&own) || self.associations_up(own).any(is_inherited)
                })
        };
        let open = self.pending().filter(|job| !job.spec.has_own_time_limit());
        for id in open.filter(is_affected).map(|job| job.id).collect::<Vec<_>>() {
            self.refresh_time_limit(at, id);
        }
    }
}

/// The associations whose jobs a changed limit refreshes.
#[derive(PartialEq, Eq)]
enum Reach {
    Own,
    Descendants,
}

fn changes(old: &Limits, new: &Limits) -> Option<Reach> {
    if old.max_wall_min != new.max_wall_min
        || old.max_tres_per_job != new.max_tres_per_job
        || old.max_tres_per_node != new.max_tres_per_node
    {
        return Some(Reach::Descendants);
    }
    let differs = old.grp_wall_min != new.grp_wall_min
        || old.grp_tres != new.grp_tres
        || old.max_tres_per_user != new.max_tres_per_user
        || old.max_tres_per_account != new.max_tres_per_account;
    differs.then_some(Reach::Own)
}
