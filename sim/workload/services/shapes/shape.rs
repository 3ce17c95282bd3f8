//! The options of a job or step, and what sbatch(1) and srun(1) promise for them.

use flurm_base::Rng;
use flurm_model::shape::request::flags::{CPUS_SET, NTASKS_SET};
use flurm_model::step_flags::{EXCLUSIVE, OVERLAP};
use flurm_wire::records::{JobDesc, StepCreate};
use flurm_wire::{NO_VAL, NO_VAL16, StepId};

use super::grant::{Grant, NodeGrant};
use crate::workload::services::{USER, require};

/// `--distribution=block`.
const BLOCK: u32 = 2;
/// `--distribution=cyclic`.
const CYCLIC: u32 = 1;

/// At most 3 nodes, with 8 CPUs and 4 GPUs on each.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    nodes: usize,
    tasks: usize,
    cpus_per_task: usize,
    tasks_per_node: Option<usize>,
    gpus: Gpus,
    is_cyclic: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gpus {
    None,
    Total(usize),
    PerNode(usize),
    OnePerTask,
}

impl Gpus {
    /// The TRES in total, per node and per task.
    fn tres(self) -> [Option<String>; 3] {
        let text = |count: usize| Some(format!("gres:gpu:{count}"));
        match self {
            Self::None => [None, None, None],
            Self::Total(count) => [text(count), None, None],
            Self::PerNode(count) => [None, text(count), None],
            Self::OnePerTask => [None, None, text(1)],
        }
    }
}

impl Shape {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let nodes = rng.index(1..4);
        let tasks_per_node = rng.chance(0.5).then(|| rng.index(1..5));
        let tasks = tasks_per_node.map_or(nodes + rng.index(0..4), |each| each * nodes);
        let gpus = match rng.below(4) {
            0 => Gpus::None,
            1 => Gpus::Total(nodes + rng.index(0..4)),
            2 => Gpus::PerNode(rng.index(1..5)),
            _ => Gpus::OnePerTask,
        };
        Self {
            nodes,
            tasks,
            cpus_per_task: rng.index(1..3),
            tasks_per_node,
            gpus,
            is_cyclic: rng.chance(0.3),
        }
    }

    /// An overlapping step of all tasks. Slurm may refuse it a total of GPUs, so it requests none.
    pub(super) fn full_step(self) -> Self {
        let gpus = if matches!(self.gpus, Gpus::Total(_)) { Gpus::None } else { self.gpus };
        Self { gpus, ..self }
    }

    /// Draws a step that fits into any idle allocation of this shape.
    pub(super) fn draw_step(self, rng: &mut Rng) -> Self {
        let nodes = rng.index(1..self.nodes + 1);
        let gpus = [Gpus::None, Gpus::PerNode(1), Gpus::OnePerTask][rng.index(0..3)];
        // Slurm refuses a step instead of letting it wait if a node that it needs has no free GPU
        // and only part of a task's CPUs (source: `_pick_step_nodes`).
        let cpus_max = if gpus == Gpus::None { self.cpus_per_task } else { 1 };
        Self {
            nodes,
            tasks: nodes,
            cpus_per_task: rng.index(1..cpus_max + 1),
            tasks_per_node: None,
            is_cyclic: false,
            gpus: if self.gpus == Gpus::None { Gpus::None } else { gpus },
        }
    }

    /// Whether enough nodes of a job have room for a task of a drawn step, beside other steps.
    pub(super) fn fits(self, job: &Grant, others: &[&Grant]) -> bool {
        let has_room = |(name, all): &(&String, &NodeGrant)| {
            let used = || others.iter().filter_map(|other| other.nodes.get(*name));
            used().map(|it| it.cores.len()).sum::<usize>() + self.cpus_per_task <= all.cores.len()
                && (self.gpus == Gpus::None
                    || used().map(|it| it.gpus.len()).sum::<usize>() < all.gpus.len())
        };
        job.nodes.iter().filter(has_room).count() >= self.nodes
    }

    pub(super) fn job(self, base: JobDesc) -> JobDesc {
        let [tres_per_job, tres_per_node, tres_per_task] =
            self.gpus.tres().map(|text| text.map(Into::into));
        JobDesc {
            min_nodes: self.nodes as u32,
            max_nodes: self.nodes as u32,
            num_tasks: self.tasks as u32,
            min_cpus: (self.tasks * self.cpus_per_task) as u32,
            cpus_per_task: self.cpus_per_task as u16,
            ntasks_per_node: self.tasks_per_node.map_or(NO_VAL16, |each| each as u16),
            bitflags: NTASKS_SET | CPUS_SET,
            tres_per_job,
            tres_per_node,
            tres_per_task,
            ..base
        }
    }

    /// The request of `srun --exact --cpus-per-task`.
    pub(super) fn step(self, job: u32, overlaps: bool) -> StepCreate {
        let [tres_per_step, per_node, per_task] = self.gpus.tres();
        let per_task = per_task.map(|gpus| format!(",{gpus}")).unwrap_or_default();
        StepCreate {
            step_id: StepId::step(job, NO_VAL),
            user_id: USER,
            min_nodes: self.nodes as u32,
            max_nodes: self.nodes as u32,
            num_tasks: self.tasks as u32,
            cpu_count: (self.tasks * self.cpus_per_task) as u32,
            task_dist: if self.is_cyclic { CYCLIC } else { BLOCK },
            plane_size: NO_VAL16,
            relative: NO_VAL16,
            flags: if overlaps { OVERLAP } else { EXCLUSIVE },
            tres_per_step,
            tres_per_node: if self.gpus == Gpus::None { Some("none".into()) } else { per_node },
            tres_per_task: Some(format!("cpu:{}{per_task}", self.cpus_per_task)),
            ..StepCreate::default()
        }
    }

    /// Checks that a grant on nodes with one thread per core is exactly what the options request.
    pub(super) fn check(self, grant: &Grant) -> Result<(), String> {
        let nodes = || grant.nodes.values();
        let round = |nth| nodes().filter_map(move |node| node.ranks.get(nth).copied());
        let ranks: Vec<u32> = if self.is_cyclic {
            (0..self.tasks).flat_map(round).collect()
        } else {
            nodes().flat_map(|node| node.ranks.clone()).collect()
        };
        let gpus: usize = nodes().map(|node| node.gpus.len()).sum();
        let is_right = |node: &NodeGrant| {
            let tasks = node.ranks.len();
            let has_gpus = match self.gpus {
                Gpus::None => node.gpus.is_empty(),
                Gpus::Total(count) => gpus == count && !node.gpus.is_empty(),
                Gpus::PerNode(count) => node.gpus.len() == count,
                Gpus::OnePerTask => node.gpus.len() == tasks,
            };
            has_gpus
                && self.tasks_per_node.map_or(tasks > 0, |each| tasks == each)
                && node.cores.len() == tasks * self.cpus_per_task
        };
        let holds = nodes().len() == self.nodes
            && ranks.into_iter().eq(0..self.tasks as u32)
            && nodes().all(is_right);
        require(holds, || format!("{self:?} got {grant:?}"))
    }
}
