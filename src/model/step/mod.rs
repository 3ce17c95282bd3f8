//! Job steps, and the srun or salloc client of an allocation.
//!
//! Both are stored by job ID, outside the job record. A step holds CPUs and memory of the job's
//! allocation on each node until that node reports its completion.

pub(crate) mod asynchronous;
pub(crate) mod create;
pub(crate) mod details;
pub(crate) mod lifecycle;
pub(crate) mod ports;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, BitSet, RequestKey, Span, Time};
use serde::{Deserialize, Serialize};

use crate::shape::layout::Distribution;
use crate::{Limit, Memory, NodeName, SignalRequest};

/// The step ID of an interactive step (slurm.h, `SLURM_INTERACTIVE_STEP`).
pub const INTERACTIVE_STEP: u32 = flurm_base::slurm::INTERACTIVE_STEP;

/// Bits of [`StepSpec::flags`] (slurm.h, `SSF_*`).
pub mod step_flags {
    /// CPUs are not shared with other steps.
    pub const EXCLUSIVE: u32 = 1 << 0;
    /// A failed node does not end the step.
    pub const NO_KILL: u32 = 1 << 1;
    /// More tasks than CPUs.
    pub const OVERCOMMIT: u32 = 1 << 2;
    /// Every CPU the job has on a node.
    pub const WHOLE: u32 = 1 << 3;
    /// The step of an interactive shell.
    pub const INTERACTIVE: u32 = 1 << 4;
    /// All of the job's memory, uncounted.
    pub const MEM_ZERO: u32 = 1 << 5;
    /// May share resources with other steps.
    pub const OVERLAP: u32 = 1 << 6;
    /// One task on each node that starts the daemons of an MPI launcher.
    pub const EXTERNAL_LAUNCHER: u32 = 1 << 8;
    /// `--gres-flags=allow-task-sharing`.
    pub const ALLOW_TASK_SHARING: u32 = 1 << 9;
    /// `--wait-for-children`.
    pub const WAIT_FOR_CHILDREN: u32 = 1 << 10;
    /// `--kill-on-bad-exit`.
    pub const KILL_ON_BAD_EXIT: u32 = 1 << 11;
    /// `--async`: the leader launches the step.
    pub const ASYNC: u32 = 1 << 12;
}

/// Where the srun or salloc of an allocation listens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocClient {
    /// Its host: a name or an address.
    pub host: String,
    /// Port for the allocation response; 0 if none.
    pub allocation_port: u16,
    /// Port for job notifications; 0 if none.
    pub message_port: u16,
    /// Its Slurm protocol version.
    pub release: u16,
}

/// A notification for the client of an allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AllocationNotice {
    /// The allocation was granted.
    Allocated,
    /// The job ended.
    Over,
}

/// A step request from srun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct StepSpec {
    /// The requested step ID; `None` uses the next.
    pub number: Option<u32>,
    /// Minimum nodes; `None` means all of the job's.
    pub nodes_min: Option<u32>,
    /// Maximum nodes; 0 means all of the job's.
    pub nodes_max: u32,
    /// `--nodelist`.
    pub nodes_required: Vec<NodeName>,
    /// One entry for each task, in the tasks' order, with `--distribution=arbitrary`.
    pub nodes_of_tasks: Vec<NodeName>,
    /// `--exclude`.
    pub nodes_excluded: Vec<NodeName>,
    /// `--relative`: how many of the job's first nodes to skip.
    pub relative: Option<u16>,
    /// Total CPUs, or CPUs per task if `tasks` is 0. Zero means unspecified.
    pub cpus: u32,
    /// Task count; 0 derives it from the available CPUs.
    pub tasks: u32,
    /// Memory.
    pub memory: Option<Memory>,
    /// See [`step_flags`].
    pub flags: u32,
    /// Slurm's encoding of `--distribution`.
    pub distribution: u32,
    /// Block size of `--distribution=plane`.
    pub plane_size: u16,
    /// Time limit in minutes.
    pub time_limit: Option<Limit>,
    /// Step name; empty uses the job's.
    pub name: String,
    /// Its srun's host.
    pub host: Option<String>,
    /// Where its srun listens.
    pub port: u16,
    /// The PID of its srun.
    pub srun_pid: u32,
    /// The command line.
    pub submit_line: Option<String>,
    /// Working directory, if the client sends it.
    pub work_dir: Option<String>,
    /// Input, output and error files, if the client sends them.
    pub std_streams: [Option<String>; 3],
    /// The Slurm protocol version of its srun.
    pub client_release: u16,
    /// GRES requests. Up to cluster version 19, a step without any shares all of the job's GRES.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresRequest>,
    /// `--network`, as it was written.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub network: Option<String>,
    /// `--container`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub container: Option<String>,
    /// `--resv-ports`; `None` reserves the default count if `MpiParams` has ports.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub ports: Option<u16>,
    /// The TRES options as written.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub asked: AskedTres,
    /// Component index of a heterogeneous step within a non-heterogeneous job.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub component: Option<u32>,
    /// The controller has set the CPUs per task, and srun does not know them.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub has_implied_cpus: bool,
}

/// A step's TRES options as written, for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskedTres {
    /// `--cpus-per-gpu`.
    pub cpus_each: Option<String>,
    /// `--mem-per-gpu`.
    pub memory_each: Option<String>,
    /// `--gpu-bind`, `--tres-bind`.
    pub bind: Option<String>,
    /// `--gpu-freq`.
    pub freq: Option<String>,
    /// `--gpus`.
    pub per_step: Option<String>,
    /// `--gres`, `--gpus-per-node`.
    pub per_node: Option<String>,
    /// `--gpus-per-socket`.
    pub per_socket: Option<String>,
    /// `--gpus-per-task`, `--tres-per-task`.
    pub per_task: Option<String>,
}

impl StepSpec {
    /// Whether a flag is set.
    pub const fn has(&self, flag: u32) -> bool {
        self.flags & flag != 0
    }

    /// The distribution that the step shows: block, if it requests neither one nor memory.
    pub fn effective_distribution(&self) -> u32 {
        match self.memory {
            Some(Memory::PerNode(1..) | Memory::PerCpu(1..)) => self.distribution,
            _ => Distribution::from_bits(self.distribution).or_block().bits(),
        }
    }
}

/// A step's resources and tasks on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepPart {
    /// The node.
    pub node: NodeName,
    /// CPUs its tasks may use.
    pub cpus: u32,
    /// CPUs unavailable to other steps.
    pub cpus_counted: u32,
    /// Memory unavailable to other steps, in MB.
    pub memory_counted_mb: u64,
    /// Memory limit in MB; 0 uses the job's.
    pub memory_mb: u64,
    /// IDs of its tasks within the step.
    pub tasks: Vec<u32>,
    /// Whether the node has reported completion.
    pub ended: bool,
    /// Generic resources that it may use.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresHeld>,
    /// Whether those GRES are unavailable to other steps.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres_counted: bool,
    /// Which of its job's cores it may use.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cores: BitSet,
}

/// A step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Step ID.
    pub number: u32,
    /// The request.
    pub spec: Arc<StepSpec>,
    /// Idempotency key that deduplicates retries.
    pub key: Option<RequestKey>,
    /// Creation time.
    pub start: Time,
    /// CPUs of each task.
    pub cpus_per_task: u16,
    /// Its parts, in the nodes' order. Never empty.
    pub parts: Vec<StepPart>,
    /// Highest wait status reported so far.
    pub status: u32,
    /// Termination was ordered, so the time limit no longer applies.
    pub timed_out: bool,
    /// Signals not yet delivered.
    pub signals: Vec<SignalRequest>,
    /// Sequence number of the next signal.
    pub signal_next: u32,
    /// Total time suspended, up to the last resume.
    #[serde(deserialize_with = "crate::codec::since::<6, _, _>")]
    pub paused: Span,
    /// Ports reserved on its nodes.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub ports: Vec<u16>,
}

impl Step {
    /// Whether it is the interactive step, which consumes no resources.
    pub const fn is_interactive(&self) -> bool {
        self.number == INTERACTIVE_STEP
    }

    /// Whether it is the interactive step or an external launcher's. These run beside other steps
    /// on all of the job's resources.
    pub fn is_special(&self) -> bool {
        self.is_interactive() || self.spec.has(step_flags::EXTERNAL_LAUNCHER)
    }

    /// Tasks over all nodes.
    pub fn tasks(&self) -> u32 {
        self.parts.iter().fold(0, |sum, part| sum.saturating_add(part.tasks.len() as u32))
    }

    /// When its own time limit ends it.
    pub fn time_limit_end(&self) -> Option<Time> {
        match self.spec.time_limit.filter(|_| !self.timed_out)? {
            Limit::Max(minutes) => {
                Some(self.start + self.paused + Span::secs(u64::from(minutes) * 60))
            }
            Limit::Unlimited => None,
        }
    }

    /// Nodes that have not reported completion.
    pub fn nodes_open(&self) -> Vec<NodeName> {
        let open = self.parts.iter().filter(|part| !part.ended);
        open.map(|part| part.node.clone()).collect()
    }

    /// CPUs over all nodes.
    pub fn cpus(&self) -> u32 {
        self.parts.iter().fold(0, |sum, part| sum.saturating_add(part.cpus))
    }
}

/// A job's steps and allocation client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSteps {
    /// The attempt that the steps belong to.
    pub attempt: AttemptId,
    /// The client of an allocation.
    pub client: Option<AllocClient>,
    /// Undelivered notices for the client, oldest first.
    pub news: Vec<AllocationNotice>,
    /// The next step ID.
    pub next: u32,
    /// Running and completing steps by ID.
    pub running: BTreeMap<u32, Step>,
    /// Since when the job is suspended.
    #[serde(deserialize_with = "crate::codec::since::<6, _, _>")]
    pub paused_at: Option<Time>,
}

impl Default for JobSteps {
    fn default() -> Self {
        Self {
            attempt: AttemptId(0),
            client: None,
            news: Vec::new(),
            next: 0,
            running: BTreeMap::new(),
            paused_at: None,
        }
    }
}

impl JobSteps {
    /// Whether any notice or signal is undelivered.
    pub(crate) fn has_orders(&self) -> bool {
        !self.news.is_empty() || self.running.values().any(|step| !step.signals.is_empty())
    }

    /// Whether the entry holds no state and can be removed.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self { attempt: self.attempt, ..Self::default() }
    }

    /// The earliest end of a time limit.
    pub(crate) fn time_limit_next(&self) -> Option<Time> {
        let stopped = self.paused_at.is_some();
        self.running.values().filter_map(Step::time_limit_end).min().filter(|_| !stopped)
    }

    /// CPUs and memory (MB) that steps hold on a node.
    pub fn used_on(&self, node: &NodeName) -> (u32, u64) {
        let parts = self.running.values().flat_map(|step| &step.parts);
        let parts = parts.filter(|part| !part.ended && part.node == *node);
        parts.fold((0, 0), |(cpus, memory), part| {
            let memory_mb = part.memory_counted_mb;
            (u32::saturating_add(cpus, part.cpus_counted), u64::saturating_add(memory, memory_mb))
        })
    }

    /// Cores that steps hold on a node.
    pub fn cores_on(&self, node: &NodeName) -> BitSet {
        let parts = self.running.values().flat_map(|step| &step.parts);
        let open = parts.filter(|part| !part.ended && part.cpus_counted > 0 && part.node == *node);
        let mut cores = BitSet::new();
        open.for_each(|part| cores.union_with(&part.cores));
        cores
    }

    /// GRES that steps hold on a node.
    pub(crate) fn gres_on(&self, node: &NodeName) -> crate::GresUses {
        let mut uses = crate::GresUses::new();
        let parts = self.running.values().flat_map(|step| &step.parts);
        let open = parts.filter(|part| !part.ended && part.gres_counted && part.node == *node);
        for held in open.flat_map(|part| &part.gres) {
            uses.entry((held.name.clone(), held.kind.clone())).or_default().change(held, true);
        }
        uses
    }

    /// Whether a non-interactive step runs on a node.
    pub(crate) fn is_busy(&self, node: &NodeName) -> bool {
        let steps = self.running.values().filter(|step| !step.is_interactive());
        steps.flat_map(|step| &step.parts).any(|part| !part.ended && part.node == *node)
    }
}
