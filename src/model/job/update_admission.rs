//! The parts of an update that the rules for a submission read.

use crate::job::update::changed_spec;
use crate::{Errno, Job, JobChanges, JobSpec, TresChanges, job_spec};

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

    pub(crate) fn changes_times(&self) -> bool {
        self.time_limit.is_some() || self.time_min.is_some() || self.begin.is_some()
    }
}

impl Job {
    /// The spec that the job would have after an update.
    pub fn updated_spec(&self, changes: &JobChanges) -> JobSpec {
        let partitions = changes.partitions.as_deref().unwrap_or(&self.partitions).to_vec();
        job_spec! { partitions, ..changed_spec(self, changes) }
    }

    /// The error for an update that only a pending job accepts.
    pub fn not_pending(&self) -> Errno {
        if self.is_finished() { Errno::ESLURM_JOB_FINISHED } else { Errno::ESLURM_JOB_NOT_PENDING }
    }
}
