//! Input of the runtime's SPANK plugin host (spank(8)).

use serde::{Deserialize, Serialize};

/// A plugin line of plugstack.conf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plugin {
    /// The shared object: an absolute path, or a name to look up in `PluginDir`.
    pub path: String,
    /// Whether its failure is fatal.
    pub required: bool,
    /// The arguments of its callbacks.
    pub arguments: Vec<String>,
}

/// A plugin's option from srun's command line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenOption {
    /// The plugin's `plugin_name`.
    pub plugin: String,
    /// The option's name, without dashes.
    pub name: String,
    /// Its argument.
    pub argument: Option<String>,
}

/// The attributes of a step on one node that `spank_get_item` reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepItems {
    /// `S_JOB_ID`.
    pub job: u32,
    /// `S_JOB_STEPID`.
    pub step: u32,
    /// `S_JOB_NNODES`.
    pub nodes: u32,
    /// `S_JOB_NODEID`.
    pub node_id: u32,
    /// Global IDs of this node's tasks.
    pub tasks: Vec<u32>,
    /// `S_JOB_TOTAL_TASK_COUNT`.
    pub total_tasks: u32,
    /// `S_JOB_NCPUS`.
    pub cpus: u16,
    /// `S_STEP_CPUS_PER_TASK`.
    pub cpus_per_task: u32,
    /// `S_JOB_ALLOC_CORES`.
    pub job_cores: String,
    /// `S_STEP_ALLOC_CORES`.
    pub step_cores: String,
    /// `S_JOB_ALLOC_MEM`.
    pub job_memory_mb: u64,
    /// `S_STEP_ALLOC_MEM`.
    pub step_memory_mb: u64,
    /// `S_SLURM_RESTART_COUNT`.
    pub restart_count: u32,
    /// `S_JOB_ARRAY_ID`.
    pub array_job: u32,
    /// `S_JOB_ARRAY_TASK_ID`.
    pub array_task: u32,
}
