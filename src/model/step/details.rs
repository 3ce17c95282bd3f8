//! What cluster version 20 stores about steps beside [`JobSteps`](crate::JobSteps).

use std::collections::BTreeSet;

use flurm_base::JobId;
use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

use crate::Cluster;
use crate::cluster::check::Violation;

/// The values of a step that [`Step`](crate::Step) does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepDetails {
    /// The CPUs per task on each node with `--cpus-per-gpu`, and otherwise empty.
    pub cpus_per_task: Vec<u16>,
    /// `--cpu-freq`: minimum, maximum and governor.
    pub cpu_freq: [Option<u32>; 3],
}

/// A step that waits for resources of its job. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingStep {
    /// Its srun's host.
    pub host: String,
    /// The PID of its srun.
    pub srun_pid: u32,
    /// The requested tasks.
    pub tasks: u32,
}

/// Maximum number of pending steps that are kept for a job. Further ones wait without being listed.
const PENDING_MAX: usize = 1_000;
/// Maximum length of a host name (RFC 1035).
const HOST_BYTES_MAX: usize = 255;

/// The details of all jobs. Default values have no entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DetailsTable {
    next_nodes: OrdMap<JobId, u32>,
    steps: OrdMap<(JobId, u32), StepDetails>,
    /// In the order of their requests.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pending: OrdMap<JobId, Vector<PendingStep>>,
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) asynchronous: super::asynchronous::AsyncTable,
}

impl DetailsTable {
    /// The position among the job's nodes where the search for its next step begins.
    pub(crate) fn next_node(&self, job: JobId) -> u32 {
        self.next_nodes.get(&job).copied().unwrap_or(0)
    }

    pub(super) fn set_next_node(&mut self, job: JobId, position: u32) {
        match position {
            0 => self.next_nodes.remove(&job),
            _ => self.next_nodes.insert(job, position),
        };
    }

    pub(super) fn insert(&mut self, job: JobId, step: u32, details: StepDetails) {
        if details != StepDetails::default() {
            self.steps.insert((job, step), details);
        }
    }

    pub(super) fn remove(&mut self, job: JobId, step: u32) {
        self.steps.remove(&(job, step));
    }

    pub(crate) fn remove_job(&mut self, job: JobId) {
        self.next_nodes.remove(&job);
        self.remove_pending(job);
        let steps = self.steps.range((job, 0)..=(job, u32::MAX)).map(|((_, step), _)| *step);
        steps.collect::<Vec<_>>().into_iter().for_each(|step| self.remove(job, step));
    }

    /// Replaces the pending step of the srun that has sent `spec`.
    pub(super) fn set_pending(&mut self, job: JobId, spec: &crate::StepSpec, is_pending: bool) {
        let host = spec.host.as_ref().filter(|host| host.len() <= HOST_BYTES_MAX);
        let Some(host) = host else { return };
        let mut pending = self.pending.remove(&job).unwrap_or_default();
        pending.retain(|step| (&step.host, step.srun_pid) != (host, spec.srun_pid));
        if is_pending && pending.len() < PENDING_MAX {
            pending.push_back(PendingStep {
                host: host.clone(),
                srun_pid: spec.srun_pid,
                tasks: spec.tasks,
            });
        }
        if !pending.is_empty() {
            self.pending.insert(job, pending);
        }
    }

    pub(super) fn remove_pending(&mut self, job: JobId) {
        self.pending.remove(&job);
    }
}

impl Cluster {
    /// The details of a running step; `None` if they have their default values.
    pub fn step_details(&self, job: JobId, step: u32) -> Option<&StepDetails> {
        self.step_details.steps.get(&(job, step))
    }

    /// The steps of a job that have found its resources busy since a step last ended.
    pub fn pending_steps(&self, job: JobId) -> impl Iterator<Item = &PendingStep> {
        self.step_details.pending.get(&job).into_iter().flatten()
    }

    /// Checks that only jobs with resources have pending steps, and no srun more than one.
    pub(crate) fn check_pending_steps(&self) -> Result<(), Violation> {
        for (id, pending) in &self.step_details.pending {
            let has_resources =
                self.job(*id).is_some_and(|job| job.allocation.is_some() && !job.is_finished());
            let sruns: BTreeSet<_> =
                pending.iter().map(|step| (&step.host, step.srun_pid)).collect();
            if !has_resources || sruns.len() != pending.len() || pending.len() > PENDING_MAX {
                return Err(Violation::Broken("a job has invalid pending steps"));
            }
        }
        Ok(())
    }
}
