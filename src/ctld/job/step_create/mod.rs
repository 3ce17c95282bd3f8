//! From srun's step request to the command that creates the step.

mod older_srun;

use flurm_base::hostlist::Hostlist;
use flurm_model::shape::layout::Distribution;
use flurm_model::shape::step::StepOptions;
use flurm_model::{
    AskedTres, Cluster, EnforcePartLimits, Errno, Job, Limit, Node, NodeName, Operation, Refusal,
    StepSpec, step_flags,
};
use flurm_wire::records::StepCreate;
use flurm_wire::{INFINITE, NO_VAL, NO_VAL16, Release};

use crate::access::job::job_to_run_in;
use crate::action::Action;
use crate::job::async_steps;
use crate::job::submit::{limit, memory, number, text};
use crate::request::{ReplyKind, Rpc};

/// Node count that means all of the job's nodes.
const ALL_NODES: u32 = INFINITE;
/// The implemented step flags (slurm.h). Those that are not in [`step_flags`] take effect in srun or on
/// the nodes.
const FLAGS_KNOWN: u32 = (step_flags::ASYNC << 1) - 1;

pub(crate) fn create(rpc: Rpc<'_>, msg: &StepCreate) -> Result<Action, Refusal> {
    let Rpc { request, cluster, now: at, .. } = rpc;
    let (key, release) = (request.key, request.release);
    let job = job_to_run_in(request.identity, cluster, msg.step_id.job_id)?;
    if msg.flags & !FLAGS_KNOWN != 0 {
        let text = "an option of this step is not supported by this controller";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    let is_async = msg.flags & step_flags::ASYNC != 0;
    let launch = is_async.then(|| async_steps::step_launch(cluster, job, msg)).transpose()?;
    crate::slurmd::check_client(cluster, job, release)?;
    crate::job::tres_per_task::check(msg.tres_per_task.as_deref())?;
    cluster.check_task_licenses(msg.tres_per_task.as_deref())?;
    crate::job::tres_bind::check(msg.tres_bind.as_deref(), release)?;
    if msg.num_tasks == 0 {
        return Err(Errno::ESLURM_BAD_TASK_COUNT.into());
    }
    let mut spec = spec(msg, release)?;
    spec.nodes_excluded.extend(without_feature(cluster, job, text(&msg.features))?);
    check_time_limit(cluster, job, &spec)?;
    let (spec, options) = resolve(cluster, job, spec, options(msg, cluster, job, release))?;
    let kind = launch.as_ref().map_or(ReplyKind::StepCreated { release }, |_| ReplyKind::Submitted);
    let (spec, options, launch) = (spec.into(), Some(options.into()), launch.map(Into::into));
    let command = Operation::PlaceStep { job: job.id, key, spec, options, launch }.at(at);
    Ok(Action::Propose(Box::new(command), kind))
}

fn resolve(
    cluster: &Cluster,
    job: &Job,
    mut spec: StepSpec,
    options: StepOptions,
) -> Result<(StepSpec, StepOptions), Refusal> {
    let resolved = |mut spec: StepSpec| {
        older_srun::apply_gres_none(&mut spec);
        let mut options = options.clone();
        cluster.resolve_step(job, &mut spec, &mut options).map(|()| (spec, options))
    };
    if spec.client_release >= Release::V23_11.version() {
        return resolved(spec);
    }
    if let Some(Ok((spec, options))) =
        older_srun::with_implied_cpus(cluster, job, &spec).map(resolved)
        && cluster.step_could_run(job, &spec, &options)
    {
        return Ok((spec, options));
    }
    // This srun has already turned `--cpus-per-gpu` into the step's CPU count.
    let shown_only = spec.asked.cpus_each.take();
    let (mut spec, options) = resolved(spec)?;
    spec.asked.cpus_each = shown_only;
    Ok((spec, options))
}

/// The job's nodes that a step's `--constraint` excludes. It repeats the job's or names one feature.
fn without_feature(
    cluster: &Cluster,
    job: &Job,
    constraint: Option<String>,
) -> Result<Vec<NodeName>, Refusal> {
    let Some(feature) = constraint.filter(|it| Some(it) != job.spec.features.as_ref()) else {
        return Ok(Vec::new());
    };
    let has_it = |node: &Node| node.features_active().contains(&feature);
    if !cluster.nodes().any(has_it) {
        return Err(Errno::ESLURM_INVALID_FEATURE.into());
    }
    let names = job.allocation.iter().flat_map(|all| &all.shares).map(|share| &share.node);
    Ok(names.filter(|name| !cluster.node(name).is_some_and(has_it)).cloned().collect())
}

/// With `EnforcePartLimits`, the partition's `MaxTime` also applies to a step.
fn check_time_limit(cluster: &Cluster, job: &Job, spec: &StepSpec) -> Result<(), Errno> {
    let is_enforced = cluster.settings().enforce_part_limits != EnforcePartLimits::No;
    let most = cluster.partition(&job.partition).map(|partition| partition.conf.time_max);
    match (spec.time_limit, most) {
        (Some(Limit::Max(wanted)), Some(Limit::Max(most))) if is_enforced && wanted > most => {
            Err(Errno::ESLURM_INVALID_TIME_LIMIT)
        }
        _ => Ok(()),
    }
}

fn names(list: &Option<String>) -> Result<Vec<NodeName>, Refusal> {
    let Some(list) = list.as_deref().filter(|list| !list.is_empty()) else {
        return Ok(Vec::new());
    };
    let hosts =
        Hostlist::parse(list).map_err(|_| Refusal::from(Errno::ESLURM_INVALID_NODE_NAME))?;
    Ok(hosts.iter().map(|host| NodeName::from(host.to_string())).collect())
}

fn options(msg: &StepCreate, cluster: &Cluster, job: &Job, release: u16) -> StepOptions {
    let count = |value: u16| Some(value).filter(|value| (1..NO_VAL16).contains(value));
    StepOptions {
        threads_per_core: count(msg.threads_per_core),
        tasks_per_core: match release < Release::V23_02.version() {
            // The request of 22.05 has no such field.
            true => older_srun::tasks_per_core(cluster, job).and_then(count),
            false => count(msg.ntasks_per_core),
        },
        tasks_per_gpu: count(msg.ntasks_per_tres),
        plane_size: count(msg.plane_size),
        cpu_freq: [msg.cpu_freq_min, msg.cpu_freq_max, msg.cpu_freq_gov].map(number),
        ..StepOptions::default()
    }
}

fn spec(msg: &StepCreate, release: u16) -> Result<StepSpec, Refusal> {
    let nodes = names(&msg.node_list)?;
    let arbitrary = Distribution::from_bits(msg.task_dist).is_arbitrary();
    Ok(StepSpec {
        number: number(msg.step_id.step_id),
        component: number(msg.step_id.step_het_comp),
        nodes_min: (msg.min_nodes != ALL_NODES).then_some(msg.min_nodes),
        nodes_max: if msg.max_nodes == NO_VAL { 0 } else { msg.max_nodes },
        nodes_of_tasks: if arbitrary { nodes.clone() } else { Vec::new() },
        nodes_required: nodes,
        nodes_excluded: names(&msg.exc_nodes)?,
        relative: (msg.relative != NO_VAL16).then_some(msg.relative),
        cpus: number(msg.cpu_count).unwrap_or(0),
        tasks: if msg.num_tasks == NO_VAL { 0 } else { msg.num_tasks },
        memory: memory(msg.pn_min_memory).filter(|_| msg.pn_min_memory != 0),
        flags: msg.flags,
        distribution: msg.task_dist,
        plane_size: if msg.plane_size == NO_VAL16 { 1 } else { msg.plane_size },
        time_limit: limit(msg.time_limit).filter(|limit| *limit != Limit::Max(0)),
        name: msg.name.clone().unwrap_or_default(),
        host: text(&msg.host),
        port: msg.port,
        srun_pid: msg.srun_pid,
        submit_line: text(&msg.submit_line),
        work_dir: text(&msg.cwd),
        std_streams: [&msg.std_in, &msg.std_out, &msg.std_err].map(text),
        client_release: release,
        gres: Vec::new(),
        network: text(&msg.network),
        container: text(&msg.container),
        ports: (msg.resv_port_cnt != NO_VAL16).then_some(msg.resv_port_cnt),
        asked: AskedTres {
            cpus_each: text(&msg.cpus_per_tres),
            memory_each: text(&msg.mem_per_tres),
            bind: text(&msg.tres_bind),
            freq: text(&msg.tres_freq),
            per_step: text(&msg.tres_per_step),
            per_node: text(&msg.tres_per_node),
            per_socket: text(&msg.tres_per_socket),
            per_task: text(&msg.tres_per_task),
        },
        has_implied_cpus: false,
    })
}
