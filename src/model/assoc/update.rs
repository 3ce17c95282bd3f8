//! Validation of job updates that change the account, QOS or partition.
//!
//! This runs before the update is proposed and not in [`Cluster::apply`]: logs of format 12 may hold
//! updates that fail it, and replaying them must give the state that was acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;

use crate::assoc::limits::Incoming;
use crate::{Actor, Cluster, JobChanges, JobSpec, Refusal};

impl Cluster {
    /// Validates an update against associations, QOS and their limits, as a submission is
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
        for job in moved.keys().filter_map(|id| self.job(*id)) {
            let mut spec = job.updated_spec(changes);
            let partitions = match &changes.partitions {
                Some(names) => self.known_partitions(names)?,
                None => job.partitions.clone(),
            };
            // A QOS that an operator granted stays valid while the association does not change.
            let same_association = |partition| {
                self.association_for(spec.uid, spec.account.as_deref(), partition)
                    == self.association_of(job)
            };
            let keeps_qos = spec.qos == job.spec.qos && partitions.iter().all(same_association);
            self.resolve_association(&mut spec, &partitions, by.privileged || keeps_qos)?;
            if !by.privileged {
                self.check_reservation(&spec)?;
            }
            let is_new = seen.insert((spec.account.clone(), spec.qos.clone(), partitions.clone()));
            if let Some(first) = partitions.first().filter(|_| is_new && !by.privileged) {
                self.check_submit_limits(&spec, first, Incoming::Moved(moved))?;
                self.check_limits_alone(&spec, first)?;
            }
            if is_new {
                specs.push(JobSpec { partitions, ..spec });
            }
        }
        Ok(specs)
    }
}
