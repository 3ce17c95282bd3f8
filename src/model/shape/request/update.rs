//! The counts that follow an update of a pending job (`scontrol update`).

use super::counts::{check_task_count, set_cpus, tasks_by_nodes};
use super::flags::NTASKS_SET;
use super::gres_counts::reconcile;
use crate::job::update::{changed_request, changed_spec};
use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Errno, GresRequest, Job, JobBase,
    JobChanges, JobSpec, MEMORY_SET, Refusal, Size, TresChanges, job_spec, legacy,
};

impl Cluster {
    /// The request that a job would have after an update.
    ///
    /// # Errors
    /// If the new counts contradict each other.
    pub fn updated_request(&self, job: &Job, changes: &JobChanges) -> Result<JobSpec, Refusal> {
        let partitions = changes.partitions.as_deref().unwrap_or(&job.partitions).to_vec();
        Ok(job_spec! { partitions, ..self.resolve_update(job, changes)? })
    }

    /// Like [`Self::updated_request`], but leaves the list of partitions to the caller.
    pub(crate) fn resolve_update(
        &self,
        job: &Job,
        changes: &JobChanges,
    ) -> Result<JobSpec, Refusal> {
        if job.base != JobBase::Pending {
            return Ok(changed_spec(job, changes));
        }
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::resolve_update(self, job, changes);
        }
        let mut spec = changed_request(job, self.submitted_request(job).into_owned(), changes);
        if changes.qos.is_some() {
            self.expand_qos(&mut spec)?;
        }
        let derives_nodes = |it: &GresRequest| it.per_job > 0 && it.per_node > 0;
        if changes.tres != TresChanges::default()
            && spec.size.nodes_max.or(spec.size.tasks).is_none()
            && self.version() >= CLUSTER_VERSION_DETAILS
            && super::gres_requests(&spec).iter().any(derives_nodes)
        {
            let text = "counts per job and per node need NumNodes";
            return Err(Refusal::new(Errno::ESLURM_INVALID_GRES, text));
        }
        if follow_counts(&mut spec, changes)? {
            follow_nodes(&mut spec.size, changes);
        }
        if changes.moves_tasks() && spec.nodes_required.len() > spec.size.nodes_min as usize {
            spec.requests.are_nodes_candidates = true;
        }
        if let Some((counts, frequency)) = changes.counts_and_frequency() {
            if changes.nodes.is_some() {
                spec.requests.details.set_node_counts(Some(counts.to_owned()));
            }
            let frequency = frequency.or(job.spec.requests.tres_freq.as_deref());
            spec.requests.tres_freq = frequency.filter(|text| !text.is_empty()).map(str::to_owned);
        }
        self.with_licenses_and_memory(job, spec, changes)
    }

    /// Adapts the licenses of the tasks, and a default memory, to an update.
    pub(crate) fn with_licenses_and_memory(
        &self,
        job: &Job,
        mut spec: JobSpec,
        changes: &JobChanges,
    ) -> Result<JobSpec, Refusal> {
        self.add_task_licenses(&mut spec, changes.licenses.is_none().then_some(&job.spec))?;
        let first = changes.partitions.iter().flatten().find_map(|name| self.partition(name));
        if let Some(first) = first.filter(|_| spec.requests.bitflags & MEMORY_SET == 0) {
            spec.size.memory = self.default_memory(&first.conf);
        }
        Ok(spec)
    }
}

impl JobChanges {
    fn moves_tasks(&self) -> bool {
        self.nodes_required.is_some() || self.tasks.is_some() || self.nodes.is_some()
    }
}

/// Adapts the counts to an update, and returns whether its GRES have raised the node count.
pub(crate) fn follow_counts(spec: &mut JobSpec, changes: &JobChanges) -> Result<bool, Refusal> {
    if changes.nodes.is_some() || changes.tasks_per_node.is_some() {
        follow_nodes(&mut spec.size, changes);
    }
    if changes.tasks.is_some() {
        check_task_count(&spec.size)?;
        spec.requests.bitflags |= NTASKS_SET;
    }
    if changes.cpus_per_task.is_some() {
        spec.requests.tres_per_task = super::memory::tres_per_task(spec);
    }
    let nodes = spec.size.nodes_min;
    if changes.tasks.is_some() || changes.nodes.is_some() || changes.tres != TresChanges::default()
    {
        // The CPU count may fall with the GPU count.
        if spec.requests.cpus_per_tres.is_some() && changes.cpus.is_none() {
            spec.size.cpus_min = 1;
        }
        reconcile(&spec.requests, &mut spec.template.size)?;
    }
    if changes.moves_tasks() {
        spec.requests.details.set_task_hosts(None);
    }
    if changes.nodes.is_some() {
        spec.requests.details.set_node_counts(None);
    }
    if changes.changes_resources() {
        spec.requests.details.set_node_estimate(None);
    }
    Ok(spec.size.nodes_min > nodes)
}

/// Adapts the tasks and CPUs that the update does not name to a new node count or tasks per node.
fn follow_nodes(size: &mut Size, changes: &JobChanges) {
    let before = size.tasks;
    if changes.tasks.is_none() && size.nodes_max.is_none_or(|max| max == size.nodes_min) {
        size.tasks = tasks_by_nodes(size).or(size.tasks);
    }
    size.tasks = size.tasks.map(|tasks| tasks.max(size.nodes_min));
    if changes.cpus.is_some() || size.overcommit {
        return;
    }
    let of_tasks = size.tasks_or_default().saturating_mul(size.cpus_per_task_or_default());
    let of_nodes = size.nodes_min.saturating_mul(size.cpus_per_node_min.unwrap_or(1).into());
    let kept = if size.tasks == before { size.cpus_min } else { 1 };
    set_cpus(size, of_tasks.max(of_nodes).max(kept));
}
