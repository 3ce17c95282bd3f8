//! Draws requests that combine shape options. Each comes with a description of the fields it sets.

use flurm_base::{JobId, Rng};
use flurm_model::shape::request::flags;
use flurm_model::step_flags;
use flurm_wire::messages::JobStepKill;
use flurm_wire::records::{JobDesc, StepCreate};
use flurm_wire::{Message, NO_VAL, NO_VAL16, StepId};

use super::pick;

const MEM_PER_CPU: u64 = 1 << 63;
const BLOCK: u32 = 2;
const ARBITRARY: u32 = 3;
pub(crate) const PLANE: u32 = 4;
const JOB_FLAGS: [u64; 5] = [
    flags::GRES_ENFORCE_BIND,
    flags::GRES_DISABLE_BIND,
    flags::SPREAD_JOB,
    flags::USE_MIN_NODES,
    flags::ONE_TASK_PER_SHARING,
];
const STEP_FLAGS: [u32; 6] = [
    step_flags::EXCLUSIVE,
    step_flags::OVERCOMMIT,
    step_flags::WHOLE,
    step_flags::MEM_ZERO,
    step_flags::OVERLAP,
    step_flags::EXTERNAL_LAUNCHER,
];

/// Sets each group of fields with its probability, and returns their description.
macro_rules! set {
    ($rng:ident, $request:ident; $($chance:literal: $($field:ident = $value:expr),+;)+) => {{
        let mut text = String::new();
        $(if $rng.chance($chance) {
            $($request.$field = $value;
            text += &format!(" {}={:?}", stringify!($field), $request.$field);)+
        })+
        text
    }};
}

/// A count up to `max`. Most are small, so that a request with one extreme value can be admitted.
fn count(rng: &mut Rng, max: u64) -> u64 {
    let extremes = [0, 0, 512, 0xfffd, 0xffff, 1 << 16, 1 << 32, max / 2, max - 2, max - 1, max];
    match rng.chance(0.2) {
        true => pick(rng, &extremes).min(max),
        false => pick(rng, &[1, 1, 1, 1, 2, 2, 2, 3, 4, 8]),
    }
}

fn short(rng: &mut Rng) -> u16 {
    count(rng, u16::MAX.into()) as u16
}

fn long(rng: &mut Rng) -> u32 {
    count(rng, u32::MAX.into()) as u32
}

fn memory(rng: &mut Rng) -> u64 {
    count(rng, u64::MAX).saturating_mul(pick(rng, &[1, 60, 700])) | pick(rng, &[0, MEM_PER_CPU])
}

fn gres<T: From<String>>(rng: &mut Rng) -> Option<T> {
    let name = pick(rng, &["gpu", "gpu", "gpu", "gpu:big", "gpu:small:1,gres:gpu:big", "shard"]);
    Some(format!("gres:{name}:{}", count(rng, u64::MAX)).into())
}

fn per_gpu<T: From<String>>(rng: &mut Rng, unit: u64) -> Option<T> {
    Some(format!("gres:gpu:{}", count(rng, u64::MAX).saturating_mul(unit)).into())
}

fn hosts<T: From<String>>(rng: &mut Rng, count: u32) -> Option<T> {
    let names: Vec<_> = (0..count.min(600)).map(|_| pick(rng, &["n1", "n1", "n2", "n3"])).collect();
    Some(names.join(",").into())
}

/// Any methods for nodes, sockets and cores, with or without `Pack` and `NoPack`.
fn distribution(rng: &mut Rng) -> u32 {
    let levels = (rng.range(1..=2) | (rng.below(4) << 4) | (rng.below(4) << 8)) as u32;
    pick(rng, &[0, 1, BLOCK, ARBITRARY, PLANE, 0x2000, levels, levels, levels])
        | pick(rng, &[0, 0, 0x40_0000, 0x80_0000])
}

pub(crate) fn job(rng: &mut Rng) -> (Message, String) {
    let mut job = JobDesc { time_limit: 30, work_dir: Some("/".into()), ..JobDesc::default() };
    let options = set! { rng, job;
        0.3: min_nodes = long(rng), max_nodes = job.min_nodes;
        0.1: min_nodes = long(rng);
        0.1: max_nodes = long(rng);
        0.6: num_tasks = long(rng), bitflags = flags::NTASKS_SET;
        0.3: cpus_per_task = short(rng), bitflags = job.bitflags | flags::CPUS_SET;
        0.15: min_cpus = long(rng);
        0.03: max_cpus = long(rng);
        0.08: pn_min_cpus = short(rng);
        0.2: ntasks_per_node = short(rng);
        0.08: ntasks_per_socket = short(rng);
        0.1: ntasks_per_core = short(rng);
        0.06: ntasks_per_tres = short(rng);
        0.05: sockets_per_node = short(rng);
        0.05: cores_per_socket = short(rng);
        0.15: threads_per_core = short(rng);
        0.25: overcommit = 1;
        0.15: shared = 0;
        0.05: contiguous = 1;
        0.3: pn_min_memory = memory(rng);
        0.3: bitflags = job.bitflags | pick(rng, &JOB_FLAGS);
        0.25: task_dist = distribution(rng);
        0.12: task_dist = PLANE, plane_size = short(rng);
        0.06: task_dist = ARBITRARY, num_tasks = long(rng), req_nodes = hosts(rng, job.num_tasks);
        0.05: req_nodes = hosts(rng, 2);
        0.15: tres_per_job = gres(rng);
        0.2: tres_per_node = gres(rng);
        0.07: tres_per_socket = gres(rng), sockets_per_node = short(rng);
        0.12: tres_per_task = gres(rng);
        0.1: cpus_per_tres = per_gpu(rng, 1);
        0.1: mem_per_tres = per_gpu(rng, 200);
    };
    if rng.chance(0.5) {
        return (Message::RequestResourceAllocation(job.into()), format!("salloc{options}"));
    }
    (job.script, job.environment) = (Some("#!/bin/sh\n".into()), vec!["A=1".into()]);
    (Message::RequestSubmitBatchJob(job.into()), format!("sbatch{options}"))
}

pub(crate) fn plain_step(job: JobId) -> StepCreate {
    StepCreate {
        step_id: StepId::step(job.0, NO_VAL),
        min_nodes: 1,
        num_tasks: 1,
        cpu_count: 1,
        task_dist: BLOCK,
        relative: NO_VAL16,
        resv_port_cnt: NO_VAL16,
        ..StepCreate::default()
    }
}

pub(crate) fn step(rng: &mut Rng, job: JobId) -> (Message, String) {
    let mut step = plain_step(job);
    let options = set! { rng, step;
        0.2: min_nodes = long(rng);
        0.5: max_nodes = step.min_nodes;
        0.1: max_nodes = long(rng);
        0.5: num_tasks = long(rng), cpu_count = step.num_tasks;
        0.05: num_tasks = NO_VAL;
        0.2: cpu_count = step.num_tasks.saturating_mul(long(rng));
        0.15: tres_per_task = Some(format!("cpu:{}", long(rng)));
        0.15: threads_per_core = short(rng);
        0.1: ntasks_per_core = short(rng);
        0.06: ntasks_per_tres = short(rng);
        0.05: relative = short(rng);
        0.3: pn_min_memory = memory(rng);
        0.6: flags = pick(rng, &STEP_FLAGS) | pick(rng, &STEP_FLAGS[..5]);
        0.25: task_dist = distribution(rng);
        0.1: plane_size = short(rng);
        0.12: task_dist = PLANE, plane_size = short(rng);
        0.08: task_dist = ARBITRARY, node_list = hosts(rng, step.num_tasks);
        0.05: node_list = hosts(rng, 2);
        0.05: exc_nodes = hosts(rng, 1);
        0.15: tres_per_node = Some("none".into());
        0.12: tres_per_step = gres(rng);
        0.12: tres_per_node = gres(rng);
        0.04: tres_per_socket = gres(rng);
        0.1: tres_per_task = gres(rng);
        0.08: cpus_per_tres = per_gpu(rng, 1);
        0.08: mem_per_tres = per_gpu(rng, 50);
    };
    (Message::RequestJobStepCreate(step.into()), format!("srun --jobid={}{options}", job.0))
}

pub(crate) fn cancel(job: JobId) -> (Message, String) {
    let kill = JobStepKill { sjob_id: Some(job.0.to_string()), signal: 9, ..Default::default() };
    (Message::RequestKillJob(kill), format!("scancel {}", job.0))
}
