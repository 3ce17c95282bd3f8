//! What cluster version 20 stores about steps beside [`JobSteps`](crate::JobSteps).

use flurm_base::JobId;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::Cluster;

/// The values of a step that [`Step`](crate::Step) does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StepDetails {
    /// The CPUs per task on each node with `--cpus-per-gpu`, and otherwise empty.
    pub cpus_per_task: Vec<u16>,
    /// `--cpu-freq`: minimum, maximum and governor.
    pub cpu_freq: [Option<u32>; 3],
}

/// The details of all jobs. Default values have no entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DetailsTable {
    next_nodes: OrdMap<JobId, u32>,
    steps: OrdMap<(JobId, u32), StepDetails>,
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
        let steps = self.steps.range((job, 0)..=(job, u32::MAX)).map(|((_, step), _)| *step);
        steps.collect::<Vec<_>>().into_iter().for_each(|step| self.remove(job, step));
    }
}

impl Cluster {
    /// The details of a running step; `None` if they have their default values.
    pub fn step_details(&self, job: JobId, step: u32) -> Option<&StepDetails> {
        self.step_details.steps.get(&(job, step))
    }
}
