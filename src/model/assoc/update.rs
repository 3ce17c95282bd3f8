//! Validation of job updates that change the account, QOS or partition.
//!
//! This runs before the update is proposed and not in [`Cluster::apply`]: logs of format 12 may hold
//! updates that fail it, and replaying them must give the state that was acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;

use crate::assoc::limits::Occasion;
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, Errno, Job, JobChanges, JobSpec, Refusal, job_spec,
};

impl Cluster {
    /// Validates an update against associations, QOS and their limits
    /// (`_update_job`). Operators may assign any existing QOS and exceed limits.
    ///
    /// `moved` maps each affected job record to the number of its tasks that are updated. Returns
    /// one spec, with defaults resolved, per distinct account, QOS and partition list.
    ///
    /// # Errors
    /// The refusal of the first job that may not be moved.
    pub fn validate_association_update(
        &self,
        by: Actor,
        moved: &BTreeMap<JobId, u32>,
        changes: &JobChanges,
    ) -> Result<Vec<JobSpec>, Refusal> {
        let mut seen = BTreeSet::new();
        let mut specs = Vec::new();
        let tasks = moved.values().copied().fold(0, u32::saturating_add);
        for job in moved.keys().filter_map(|id| self.job(*id)) {
            let mut spec = job.updated_spec(changes);
            let partitions = match &changes.partitions {
                Some(names) => self.known_partitions(names)?,
                None => job.partitions.to_vec(),
            };
            // If a new association does not allow the job's QOS, the job waits with `InvalidQOS`.
            self.resolve_association(
                &mut spec,
                &partitions,
                by.privileged || changes.qos.is_none(),
            )?;
            let spec = job_spec! { partitions, ..spec };
            if !by.privileged {
                self.check_reservation(&spec)?;
            }
            if seen.insert((spec.account.clone(), spec.qos.clone(), spec.partitions.clone())) {
                self.check_move(by, job, &spec, changes, tasks)?;
                specs.push(spec);
            }
        }
        Ok(specs)
    }

    /// Checks the limits at the destination. A job that already violates one may move anyway.
    fn check_move(
        &self,
        by: Actor,
        job: &Job,
        spec: &JobSpec,
        changes: &JobChanges,
        tasks: u32,
    ) -> Result<(), Refusal> {
        let stays = (&spec.account, &spec.qos, &*spec.partitions)
            == (&job.spec.account, &job.spec.qos, &*job.partitions)
            && spec.qos_choices().eq(job.spec.qos_choices());
        if stays || by.privileged || !self.enforces_limits() {
            return Ok(());
        }
        let is_current = self.version() >= CLUSTER_VERSION_DETAILS;
        let before = job.under_qos(job.last_tried().1.filter(|_| is_current));
        let violates =
            |spec| self.validate_limits(spec, changes.time_limit, Occasion::Update(tasks)).is_err();
        if violates(spec) && !violates(&before.spec) {
            return Err(Errno::ESLURM_ACCOUNTING_POLICY.into());
        }
        // Slurm checks the CPU count only if the update has one.
        let mut spec = spec.clone();
        spec.size.cpus_min = if changes.cpus.is_some() { spec.size.cpus_min } else { 1 };
        spec.size.nodes_max = spec.size.nodes_max.or(Some(spec.size.nodes_min));
        self.check_partitions(&spec, by.uid)
    }
}
