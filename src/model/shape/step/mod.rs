//! From a job's allocation to a step's share of it.
//!
//! [`Cluster::resolve_step`](crate::Cluster::resolve_step) completes srun's request before it is
//! proposed. `apply` then places the step on what the job's other steps have left:
//!
//! | Module | Decides |
//! |---|---|
//! | `capacity` | How many CPUs of each node the step can use |
//! | `nodes` | Its nodes, and its task count if srun left that open |
//! | `ranks` | The ranks on each node |
//! | `share`, `gres`, `cores` | Its CPUs, memory, devices and cores on each node |

mod capacity;
mod cores;
mod gres;
mod nodes;
mod ranks;
mod request;
mod resources;
mod share;

use serde::{Deserialize, Serialize};

use super::layout::Distribution;
use crate::{Errno, Memory, StepPart, StepSpec, step_flags};
pub use gres::units_per_device;
pub(crate) use resources::JobResources;

/// The options of a step that [`StepSpec`] does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOptions {
    /// `--threads-per-core`; 1 with `--hint=nomultithread`.
    pub threads_per_core: Option<u16>,
    /// `--ntasks-per-core`.
    pub tasks_per_core: Option<u16>,
    /// `--ntasks-per-gpu`.
    pub tasks_per_gpu: Option<u16>,
    /// See [`Layout::plane_size`](super::layout::Layout::plane_size).
    pub plane_size: Option<u16>,
    /// `--cpu-freq`: minimum, maximum and governor.
    pub cpu_freq: [Option<u32>; 3],
    /// The resolved CPUs per task; 0 if the tasks share CPUs or get them through their GPUs.
    pub cpus_per_task: u16,
}

/// A step's share of its job.
pub(crate) struct Placed {
    pub(crate) parts: Vec<StepPart>,
    /// The CPUs per task on each node with `--cpus-per-gpu`, and otherwise empty.
    pub(crate) cpus_per_task: Vec<u16>,
    /// Where the search for the next step's nodes begins.
    pub(crate) next_node: u32,
}

/// Why a step has no share.
pub(crate) enum NotPlaced {
    /// No nodes were found.
    Refused(Errno),
    /// The step does not fit on the nodes that were selected. It has used up a step ID.
    Failed { errno: Errno, next_node: u32 },
}

/// A resolved request and the job that it is for.
#[derive(Clone, Copy)]
struct Request<'a> {
    job: &'a JobResources<'a>,
    spec: &'a StepSpec,
    options: &'a StepOptions,
}

impl Request<'_> {
    fn overlaps(self) -> bool {
        self.spec.has(step_flags::OVERLAP | step_flags::EXTERNAL_LAUNCHER)
    }

    fn distribution(self) -> Distribution {
        Distribution::from_bits(self.spec.distribution)
    }

    /// The CPUs that a task needs to start.
    fn cpus_per_task_min(self) -> u32 {
        self.options.cpus_per_task.max(1).into()
    }

    /// The requested memory, if memory is a consumable resource.
    fn memory(self) -> Option<Memory> {
        let is_set = |it: &Memory| matches!(it, Memory::PerNode(1..) | Memory::PerCpu(1..));
        self.spec.memory.filter(is_set).filter(|_| self.job.select.memory)
    }

    /// The step's `--threads-per-core`, or else the job's.
    fn threads_per_core(self) -> Option<u32> {
        let own = self.options.threads_per_core.filter(|threads| *threads > 0);
        own.map(u32::from).or(self.job.spec.size.threads_used())
    }

    fn uses_one_thread(self) -> bool {
        self.threads_per_core() == Some(1) || self.job.binds_one_thread()
    }

    fn tasks_per_core(self) -> Option<u32> {
        self.options.tasks_per_core.filter(|tasks| *tasks > 0).map(u32::from)
    }
}

/// Places a resolved step.
pub(crate) fn place(
    job: &JobResources<'_>,
    spec: &StepSpec,
    options: &StepOptions,
) -> Result<Placed, NotPlaced> {
    let step = Request { job, spec, options };
    let uncounted = |nodes: &[usize], next_node| {
        let parts = nodes.iter().zip(0..).map(|(at, rank)| share::uncounted(&job.nodes[*at], rank));
        Placed { parts: parts.collect(), cpus_per_task: Vec::new(), next_node }
    };
    if spec.has(step_flags::INTERACTIVE) {
        let host = job.batch_host.ok_or(NotPlaced::Refused(Errno::ESLURM_NODE_NOT_AVAIL))?;
        return Ok(uncounted(&[host], job.next_node));
    }
    let selection = nodes::select(step).map_err(NotPlaced::Refused)?;
    if spec.has(step_flags::EXTERNAL_LAUNCHER) {
        return Ok(uncounted(&selection.nodes, selection.next_node));
    }
    let most = selection.nodes.len().saturating_mul(job.tasks_per_node_max as usize);
    if selection.tasks as usize > most {
        return Err(NotPlaced::Refused(Errno::ESLURM_BAD_TASK_COUNT));
    }
    ranks::distribute(step, &selection)
        .and_then(|ranks| share::assign(step, &selection, ranks))
        .map_err(|errno| NotPlaced::Failed { errno, next_node: selection.next_node })
}

fn sum(counts: impl IntoIterator<Item = u32>) -> u32 {
    counts.into_iter().fold(0, u32::saturating_add)
}

fn saturate(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
