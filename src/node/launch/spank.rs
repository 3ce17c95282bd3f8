//! A step's SPANK items (`spank_get_item`), and the record that passes them to the step daemon.
//!
//! Source of the values: `slurmstepd_job.c`, and the observed behaviour of slurmd.

use flurm_base::spank::{GivenOption, Plugin, StepItems};
use flurm_wire::records::{BatchJobLaunch, CredentialBody, LaunchTasks};
use flurm_wire::{BATCH_STEP, NO_VAL};
use serde::{Deserialize, Serialize};

use super::cpus;
use crate::access::index_in;
use crate::record;
use crate::step::StepOrder;

const KIND: [u8; 6] = *b"FLMSPK";
const FORMAT: u16 = 1;
/// Marks an option of a launch request as a plugin's (`OPT_TYPE_SPANK`).
const PLUGIN_OPTION: u32 = 0x4400;

/// The plugins of a batch script or step. It is stored beside the launch record, if there are any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpankOrder {
    /// The stack, as it was at launch.
    pub plugins: Vec<Plugin>,
    /// The step's attributes.
    pub items: StepItems,
    /// The options from srun's command line.
    pub options: Vec<GivenOption>,
}

impl SpankOrder {
    /// Builds the order for a batch script.
    pub fn of_batch(plugins: Vec<Plugin>, launch: &BatchJobLaunch, body: &CredentialBody) -> Self {
        let cpus = launch.cpus_per_node.values.first().copied().unwrap_or(0);
        let items = StepItems {
            step: BATCH_STEP,
            tasks: vec![0],
            total_tasks: launch.ntasks,
            cpus,
            cpus_per_task: cpus.into(),
            restart_count: launch.restart_cnt.into(),
            array_job: launch.array_job_id,
            array_task: launch.array_task_id,
            ..allocation(body, 0, 0)
        };
        Self { plugins, items, options: Vec::new() }
    }

    /// Builds the order for a step of srun.
    pub fn of_step(
        plugins: Vec<Plugin>,
        order: &StepOrder,
        launch: &LaunchTasks,
        body: &CredentialBody,
    ) -> Self {
        let sent = launch.options.options.iter().filter(|option| option.r#type == PLUGIN_OPTION);
        let options = sent.filter_map(|option| {
            let (name, plugin) = option.option.as_deref()?.split_once(':')?;
            let (name, plugin) = (name.to_owned(), plugin.to_owned());
            Some(GivenOption { plugin, name, argument: option.optarg.clone() })
        });
        let items = StepItems {
            nodes: launch.nnodes,
            cpus: u16::try_from(order.cpus_on_node).unwrap_or(u16::MAX),
            cpus_per_task: launch.cpus_per_task.into(),
            ..step(order, body)
        };
        Self { plugins, items, options: options.collect() }
    }

    /// Builds the order for the extern step.
    pub fn of_extern_step(plugins: Vec<Plugin>, order: &StepOrder, body: &CredentialBody) -> Self {
        let items = StepItems { nodes: body.job_nhosts, cpus_per_task: 1, ..step(order, body) };
        Self { plugins, items, options: Vec::new() }
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// The record is corrupt or has another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(KIND, FORMAT, bytes)
    }
}

fn step(order: &StepOrder, body: &CredentialBody) -> StepItems {
    let in_job = index_in(body.job_hostlist.as_deref(), &order.node_name).unwrap_or(0);
    let number = |name| order.variable(name).and_then(|text| text.parse().ok());
    StepItems {
        step: flurm_base::steps::split(order.step).0,
        node_id: order.node_id,
        tasks: order.tasks.clone(),
        total_tasks: order.ntasks,
        array_job: number("SLURM_ARRAY_JOB_ID").unwrap_or(order.job.0),
        array_task: number("SLURM_ARRAY_TASK_ID").unwrap_or(NO_VAL),
        ..allocation(body, in_job, order.node_id)
    }
}

/// Returns the cores and memory on the node with these indices in the job and in the step.
fn allocation(body: &CredentialBody, in_job: usize, in_step: u32) -> StepItems {
    let job_memory_mb = u32::try_from(in_job).ok().and_then(|at| body.job_mem_alloc.at(at));
    let job_memory_mb = job_memory_mb.unwrap_or(0);
    let step_memory_mb = body.step_mem_alloc.at(in_step).filter(|mb| *mb != 0);
    StepItems {
        job: body.step_id.job_id,
        job_cores: cpus::granted(body, in_job, false).0.to_string(),
        step_cores: cpus::granted(body, in_job, true).0.to_string(),
        job_memory_mb,
        step_memory_mb: step_memory_mb.unwrap_or(job_memory_mb),
        ..StepItems::default()
    }
}
