//! The entry of a pending job's lists that was tried last, from cluster version 22.
//!
//! Slurm moves a job into each of its partitions and QOS to try it there, and leaves it in the last.
//! That entry gives the priority and time limit that clients see, and stays if the job is cancelled.

use std::cmp::Reverse;

use flurm_base::{JobId, Time};

use crate::{
    Cluster, Job, JobChanges, PartitionConf, PartitionName, PriorityCalculator, PriorityChange,
};

impl Job {
    /// Whether the job has several partitions or QOS.
    pub fn has_choices(&self) -> bool {
        self.partitions.len() > 1 || self.spec.qos_list().is_some()
    }

    /// The partition and QOS in which the job runs, or else was tried last.
    pub fn last_tried(&self) -> (&PartitionName, Option<&str>) {
        let choice = self.spec.last_choice().filter(|_| self.allocation.is_none());
        let (partition, qos) = choice.unwrap_or_default();
        let partition = self.partitions.iter().find(|name| name.as_str() == partition);
        (partition.unwrap_or(&self.partition), qos.or(self.spec.qos.as_deref()))
    }
}

impl Cluster {
    /// The named partitions by descending `PriorityTier`.
    pub(crate) fn by_tier(&self, names: &[PartitionName]) -> Vec<&PartitionConf> {
        let mut all =
            Vec::from_iter(names.iter().filter_map(|name| Some(&*self.partition(name)?.conf)));
        all.sort_by_key(|conf| Reverse(conf.priority_tier));
        all
    }

    /// The limit of the last of a job's partitions. Building the queue leaves that reason, which stays
    /// unless the scheduler gets to try the job.
    pub fn last_partition_reason(&self, job: &Job) -> Option<crate::Reason> {
        if job.partitions.len() < 2 || job.time_limit_fixed {
            return None;
        }
        self.reason_in(
            &job.under_qos(job.spec.qos_choices().last()).spec,
            self.by_tier(&job.partitions).last()?,
        )
    }

    /// Leaves a job in the last of its entries in the scheduler's queue. An entry that a partition's
    /// limit excludes is not queued.
    pub(super) fn note_queued(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        if !job.has_choices() || job.spec.immediate {
            return;
        }
        self.refresh_priority_inputs(at);
        let (job, calculator) = (&self.jobs[&id], PriorityCalculator::cached(self, at));
        let listed = job.spec.qos_choices().skip(1).map(Some);
        let under_each: Vec<_> = std::iter::once(job.spec.qos_choices().next())
            .chain(listed)
            .map(|qos| job.under_qos(qos))
            .collect();
        let entries = self
            .by_tier(&job.partitions)
            .into_iter()
            .flat_map(|conf| under_each.iter().map(move |job| (conf, job)));
        let last = entries.max_by_key(|(conf, job)| {
            let priority =
                (job.partitions.len() > 1).then(|| calculator.priority_in(job, &conf.name));
            self.reason_in(&job.spec, conf)
                .is_none()
                .then_some(Reverse((conf.priority_tier, priority)))
        });
        if let Some(target) = last.map(|(conf, job)| job.spec.target(&conf.name)) {
            self.set_last_tried(at, id, &target);
        }
    }

    /// Follows an update. A new list of partitions leaves the job in the last one, and a loss of age
    /// under its highest QOS.
    pub(super) fn note_updated(&mut self, at: Time, before: &Job, changes: &JobChanges) {
        let job = &self.jobs[&before.id];
        if !job.has_choices() {
            return;
        }
        let is_hold = matches!(changes.priority, Some(PriorityChange::Hold { .. }));
        let loses_age = self.resets_age()
            && before.hold == crate::Hold::None
            && (is_hold || changes.moves_job() || changes.begin.is_some());
        let (partition, qos) = before.last_tried();
        let partition = job
            .partitions
            .last()
            .filter(|_| job.partitions != before.partitions)
            .unwrap_or(partition);
        let qos = qos.filter(|_| !loses_age && job.spec.qos_list() == before.spec.qos_list());
        let target = job.under_qos(qos).spec.target(partition);
        self.set_last_tried(at, before.id, &target);
    }

    pub(super) fn set_last_tried(&mut self, at: Time, id: JobId, target: &str) {
        let job = &self.jobs[&id];
        if job.has_choices() && job.details().last_tried.as_deref() != Some(target) {
            self.change_details(at, id, |it| it.set_last_tried(Some(target.to_owned())));
        }
    }
}
