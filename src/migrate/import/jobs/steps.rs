//! The running steps of a job, and the srun or salloc that holds its allocation.

use std::sync::Arc;

use flurm_base::steps::of_component;
use flurm_base::{BitSet, Span};
use flurm_model::{
    AllocClient, AskedTres, Cluster, INTERACTIVE_STEP, Job, JobBase, JobSteps, Limit, Step,
    StepPart, StepSpec, step_flags,
};
use flurm_wire::{INFINITE, NO_VAL};

use super::allocation::{add_gres, core_range, cores};
use super::{Saved, expand, subject};
use crate::import::Findings;
use crate::import::site::time;
use crate::slurm_state::StepStateRecord;

/// slurm.h, `SLURM_MAX_NORMAL_STEP_ID`. Above it lie the batch, extern and pending steps.
const NORMAL_STEP_MAX: u32 = 0xffff_fff0;

pub(super) fn of(
    cluster: &Cluster,
    saved: Saved<'_>,
    job: &Job,
    findings: &mut Findings,
) -> JobSteps {
    let record = saved.job;
    let mut steps = JobSteps::default();
    if job.is_finished() {
        return steps;
    }
    steps.next = if job.start.is_some() { record.next_step_id } else { 0 };
    steps.paused_at = job.suspend.filter(|_| job.base == JobBase::Suspended);
    let has_client = record.batch_flag == 0 && !job.is_led();
    steps.client = record.resp_host.clone().filter(|_| has_client).map(|host| AllocClient {
        host,
        allocation_port: record.alloc_resp_port,
        message_port: record.other_port,
        release: job.spec.client_release,
    });
    let is_srun =
        |it: &&StepStateRecord| it.step_id <= NORMAL_STEP_MAX || it.step_id == INTERACTIVE_STEP;
    for step in record.steps.iter().flatten().filter(is_srun) {
        match convert(cluster, saved, job, &steps, step) {
            Some(step) if step.parts.iter().all(|part| part.ended) => {}
            Some(step) => _ = steps.running.insert(step.number, step),
            None => findings.changed(
                subject(record),
                "a step has no usable layout; it keeps running, but is not listed",
            ),
        }
    }
    steps
}

fn convert(
    cluster: &Cluster,
    saved: Saved<'_>,
    job: &Job,
    earlier: &JobSteps,
    step: &StepStateRecord,
) -> Option<Step> {
    let layout = step.step_layout.as_ref()?;
    let (allocation, resources) = (job.allocation.as_ref()?, saved.job.job_resrcs.as_ref()?);
    let is_counted = step.flags & step_flags::OVERLAP == 0 && step.step_id != INTERACTIVE_STEP;
    let mut parts = Vec::new();
    for (at, node) in expand(layout.node_list.as_deref()).ok()?.into_iter().enumerate() {
        let (in_job, share) = allocation.all().enumerate().find(|(_, it)| it.node == node)?;
        let tasks = layout.tids.get(at)?.clone();
        let wanted = u32::try_from(tasks.len()).ok()?.saturating_mul(step.cpus_per_task.into());
        let is_whole = step.flags & step_flags::WHOLE != 0;
        let cpus = if is_whole { share.cpus } else { wanted.max(1).min(share.cpus) };
        let memory_mb = step.memory_allocated.get(at).copied().unwrap_or(0);
        let (cpus_used, memory_used) = earlier.used_on(&node);
        let counted = |amount: u64, free: u64| if is_counted { amount.min(free) } else { 0 };
        let gres = step.gres_list_alloc.iter().fold(Vec::new(), |mut held, gres| {
            let count = gres.nodes.gres_cnt_node_alloc.as_ref().and_then(|it| it.get(in_job));
            let bits = gres.nodes.gres_bit_alloc.as_ref().and_then(|it| it.get(in_job)?.as_ref());
            let kind = (gres.plugin_id, gres.type_name.as_deref());
            add_gres(&mut held, cluster.gres_of(&node), kind, count.copied().unwrap_or(0), bits);
            held
        });
        let has_exited = step.exit_node_bitmap.as_ref().zip(u32::try_from(at).ok());
        parts.push(StepPart {
            cpus,
            cpus_counted: if is_counted {
                cpus.min(share.cpus.saturating_sub(cpus_used))
            } else {
                0
            },
            memory_counted_mb: counted(memory_mb, share.memory_mb.saturating_sub(memory_used)),
            memory_mb,
            tasks,
            ended: !share.is_open() || has_exited.is_some_and(|(nodes, at)| nodes.get(at)),
            gres_counted: is_counted && !step.gres_list_req.is_empty(),
            gres,
            cores: cores(step.core_bitmap_job.as_ref(), core_range(resources, in_job)),
            node,
        });
    }
    let ports = BitSet::parse_known(step.resv_ports.as_deref().unwrap_or_default(), 1 << 16);
    let component = (step.step_het_comp != NO_VAL).then_some(step.step_het_comp);
    Some(Step {
        number: component.map_or(step.step_id, |component| of_component(step.step_id, component)),
        spec: Arc::new(spec(step, layout.task_cnt, layout.task_dist, component)),
        key: None,
        start: time(step.start_time).or(job.start)?,
        cpus_per_task: step.cpus_per_task,
        parts,
        status: if step.exit_code == NO_VAL { 0 } else { step.exit_code },
        timed_out: job.end.is_some(),
        signals: Vec::new(),
        signal_next: 0,
        paused: Span::secs(u64::from(u32::try_from(step.tot_sus_time.0).unwrap_or(0))),
        ports: ports.iter().filter_map(|port| u16::try_from(port).ok()).collect(),
    })
}

fn spec(step: &StepStateRecord, tasks: u32, distribution: u32, component: Option<u32>) -> StepSpec {
    let has_limit = ![0, NO_VAL, INFINITE].contains(&step.time_limit);
    StepSpec {
        cpus: step.cpu_count,
        tasks,
        flags: step.flags,
        distribution,
        time_limit: has_limit.then_some(Limit::Max(step.time_limit)),
        name: step.name.clone().unwrap_or_default(),
        host: step.host.clone(),
        port: step.port,
        srun_pid: step.srun_pid,
        submit_line: step.submit_line.clone(),
        work_dir: step.cwd.clone(),
        std_streams: [step.std_in.clone(), step.std_out.clone(), step.std_err.clone()],
        client_release: step.start_protocol_ver,
        network: step.network.clone(),
        container: step.container.clone(),
        asked: AskedTres {
            cpus_each: step.cpus_per_tres.clone(),
            memory_each: step.mem_per_tres.clone(),
            bind: step.tres_bind.clone(),
            freq: step.tres_freq.clone(),
            per_step: step.tres_per_step.clone(),
            per_node: step.tres_per_node.clone(),
            per_socket: step.tres_per_socket.clone(),
            per_task: step.tres_per_task.clone(),
        },
        component,
        ..StepSpec::default()
    }
}
