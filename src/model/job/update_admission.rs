//! Validation of an updated job against the rules for a submission.
//!
//! This runs before the update is proposed and not in [`Cluster::apply`]: logs of format 12 may hold
//! updates that fail it. A rule applies only if the update changes something that it reads, so a job
//! that a new limit has overtaken can still be held, renamed or shortened.

use flurm_base::Time;

use crate::job::submit::{check_shape, check_times};
use crate::job::update::changed_spec;
use crate::{
    Actor, Cluster, Errno, Job, JobBase, JobChanges, JobSpec, Limit, Partition, Refusal,
    TresChanges,
};

impl JobChanges {
    /// Whether the account, QOS or partition changes.
    pub fn moves_job(&self) -> bool {
        self.account.is_some() || self.qos.is_some() || self.partitions.is_some()
    }

    /// Whether the update changes what the job requests, or where it may run.
    pub fn changes_resources(&self) -> bool {
        let changed = [
            self.partitions.is_some(),
            self.reservation.is_some(),
            self.features.is_some(),
            self.nodes_required.is_some(),
            self.nodes_excluded.is_some(),
            self.nodes.is_some(),
            self.cpus.is_some(),
            self.tasks.is_some(),
            self.cpus_per_task.is_some(),
            self.cpus_per_node_min.is_some(),
            self.tasks_per_node.is_some(),
            self.shape.iter().any(Option::is_some),
            self.core_spec.is_some(),
            self.memory.is_some(),
            self.tmp_disk_mb.is_some(),
            self.sharing.is_some(),
            self.contiguous.is_some(),
            self.licenses.is_some(),
            self.tres != TresChanges::default(),
        ];
        changed.contains(&true)
    }

    /// Whether any rule of a submission reads a field that changes.
    pub fn needs_admission(&self) -> bool {
        self.moves_job() || self.changes_resources() || self.changes_times()
    }

    fn changes_times(&self) -> bool {
        self.time_limit.is_some() || self.time_min.is_some() || self.begin.is_some()
    }
}

impl Job {
    /// The spec that the job would have after an update.
    pub fn updated_spec(&self, changes: &JobChanges) -> JobSpec {
        let partitions = changes.partitions.as_ref().unwrap_or(&self.partitions).clone();
        JobSpec { partitions, ..changed_spec(self, changes) }
    }

    /// Whether the job has nodes and the update changes no resource but their number or names.
    pub fn only_shrinks(&self, changes: &JobChanges) -> bool {
        let others = JobChanges { nodes: None, nodes_required: None, ..changes.clone() };
        matches!(self.base, JobBase::Running | JobBase::Suspended) && !others.changes_resources()
    }

    /// The error for an update that only a pending job accepts.
    pub fn not_pending(&self) -> Errno {
        if self.is_finished() { Errno::JobFinished } else { Errno::JobNotPending }
    }
}

impl Cluster {
    /// Validates an update against partition states and limits, reservations, times and the
    /// `DenyOnLimit` limits of QOS. Operators may exceed limits and deadlines.
    ///
    /// # Errors
    /// The refusal that a submission of the updated job would get.
    pub fn validate_update(
        &self,
        at: Time,
        by: Actor,
        job: &Job,
        changes: &JobChanges,
    ) -> Result<(), Refusal> {
        let mut spec = self.updated_request(job, changes)?;
        let is_pending = job.base == JobBase::Pending;
        if changes.changes_times() && !job.is_finished() {
            let deadline = spec.deadline.filter(|_| is_pending && !by.privileged);
            check_times(at, &JobSpec { deadline, ..spec.clone() })?;
        }
        if !is_pending {
            // `apply` refuses these changes, and the scheduler checks a requeued job's limits.
            return Ok(());
        }
        let partitions: Vec<&Partition> =
            spec.partitions.iter().filter_map(|name| self.partition(name)).collect();
        let moves = spec.partitions != job.partitions;
        if moves {
            self.check_submittable(&spec, &partitions)?;
        }
        if changes.changes_resources() {
            let names = changes.nodes_required.iter().chain(&changes.nodes_excluded).flatten();
            self.check_nodes_exist(names)?;
            check_shape(&spec)?;
            self.check_gres_types(&spec)?;
            self.check_licenses(&spec)?;
        }
        if moves || changes.reservation.is_some() {
            self.check_reservation(&spec)?;
        }
        let longer = spec.time_limit.is_some_and(|limit| limit > job.time_limit)
            || changes.time_min.is_some();
        if by.privileged || !(longer || changes.changes_resources()) {
            return Ok(());
        }
        if changes.time_limit.is_some() && longer && !self.may_set_time_limit_in(&spec) {
            return Err(Refusal::from(Errno::AccessDenied));
        }
        if job.time_limit_fixed && !longer && !moves {
            // The time limit is an operator's grant.
            (spec.time_limit, spec.time_min) = (Some(Limit::Max(1)), None);
        }
        self.check_limits(&spec, &partitions)?;
        spec.partitions.first().map_or(Ok(()), |first| self.check_limits_alone(&spec, first))
    }

    /// Whether the time limit is within `MaxTime` of the first partition after the update.
    fn may_set_time_limit_in(&self, spec: &JobSpec) -> bool {
        let partition = spec.partitions.first().and_then(|name| self.partition(name));
        let limit = spec.time_limit.unwrap_or(Limit::Unlimited);
        partition
            .is_some_and(|partition| self.exemptions(spec).time_max(&partition.conf).allows(limit))
    }
}
