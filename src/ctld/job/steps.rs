//! Step requests: create, complete, update, signal and list.

use flurm_base::hostlist::Hostlist;
use flurm_base::{AttemptId, Time};
use flurm_model::{
    AskedTres, Cluster, Command, Errno, Job, JobBase, Limit, NodeName, Step, StepSpec,
};
use flurm_wire::messages::{JobStepKill, StepComplete, UpdateStep};
use flurm_wire::records::{StepCreate, StepInfo, StepInfoMsg, StepLayoutAnswer};
use flurm_wire::{BATCH_STEP, EXTERN_STEP, Errno as WireErrno};
use flurm_wire::{INFINITE, Message, NO_VAL, NO_VAL16, StepId, UnixTime};

use crate::access::identity::Identity;
use crate::access::job::{job_to_report, job_to_run_in, modifiable_job, visible_job};
use crate::access::visibility::Visibility;
use crate::job::allocate;
use crate::job::remote::for_client_of;
use crate::job::submit::{limit, memory, number, text};
use crate::listing::select::{Records, job_of_steps};
use crate::refused::Refused;
use crate::request::{Decision, ReplyKind, Request};
use crate::view::context::{ViewContext, clipped, given, seconds, unix};

/// SLURM_DIST_ARBITRARY.
const DIST_ARBITRARY: u32 = 3;
/// Mask that removes the flags from a task distribution.
const DIST_BASE: u32 = 0xffff;
/// The largest signal number.
const SIGNAL_MAX: u16 = 64;
/// Slurm's pseudo-signals (slurm_protocol_defs.h, `SIG_*`). All terminate a step gracefully.
const SLURM_SIGNALS: std::ops::RangeInclusive<u16> = 991..=999;
/// Node count that means all of the job's nodes.
const ALL_NODES: u32 = INFINITE;
/// The accepted step flags (`flurm_model::step_flags`). `--no-kill` and the later ones only affect
/// srun itself.
const FLAGS_KNOWN: u32 = 0x7f | NO_SIGNAL_FAIL | WAIT_FOR_CHILDREN | KILL_ON_BAD_EXIT;
const NO_SIGNAL_FAIL: u32 = 1 << 7;
const WAIT_FOR_CHILDREN: u32 = 1 << 10;
const KILL_ON_BAD_EXIT: u32 = 1 << 11;

/// Handles allocation and step requests; `None` for other requests.
pub(crate) fn decide(
    request: &Request<'_>,
    cluster: &Cluster,
    now: Time,
) -> Result<Option<Decision>, Refused> {
    let (caller, visibility) = (request.identity, Visibility::of(request, cluster));
    let view = || ViewContext::new(cluster, now).read_by(request.release);
    let answer = match request.message {
        Message::RequestResourceAllocation(desc) => {
            allocate::allocate(request, desc, cluster, now)?
        }
        Message::RequestJobAllocationInfo(msg) => {
            let reply = allocate::info(visibility, msg.job.0, &view())?;
            Decision::Reply(for_client_of(msg.req_cluster.as_deref(), reply, cluster))
        }
        Message::RequestHetJobAllocInfo(msg) => {
            let reply = crate::job::het::components(visibility, msg.job.0, &view())?;
            Decision::Reply(for_client_of(msg.req_cluster.as_deref(), reply, cluster))
        }
        Message::RequestJobReady(msg) => {
            Decision::Reply(allocate::ready(cluster, msg.job.0.job_id)?)
        }
        Message::RequestJobEndTime(msg) => {
            Decision::Reply(allocate::end_time(cluster, msg.job.0.job_id)?)
        }
        Message::RequestCompleteJobAllocation(end) => {
            allocate::complete(caller, end, cluster, now)?
        }
        Message::RequestJobStepCreate(msg) => create(request, msg, cluster, now)?,
        Message::RequestStepComplete(end) => complete(caller, end, cluster, now)?,
        Message::RequestUpdateJobStep(change) => update(caller, change, cluster, now)?,
        Message::RequestStepLayout(step) => layout(visibility, *step, &view())?,
        Message::RequestJobStepInfo(msg) => listing(msg.step_id, &view(), visibility)?,
        _ => return Ok(None),
    };
    Ok(Some(answer))
}

fn create(
    request: &Request<'_>,
    msg: &StepCreate,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let job = job_to_run_in(request.identity, cluster, msg.step_id.job_id)?;
    refuse_unsupported(msg)?;
    crate::slurmd::check_client(cluster, job, request.release)?;
    let most = job.spec.size.threads_used();
    if msg.threads_per_core != NO_VAL16
        && most.is_some_and(|most| most < u32::from(msg.threads_per_core))
    {
        return Err(Refused::plain(WireErrno::ESLURM_BAD_THREAD_PER_CORE.0));
    }
    let spec = Box::new(spec(msg, request.release)?);
    let command = Command::CreateStep { at: now, job: job.id, key: request.key, spec };
    Ok(Decision::Propose(Box::new(command), ReplyKind::StepCreated { release: request.release }))
}

fn refuse_unsupported(msg: &StepCreate) -> Result<(), Refused> {
    let asked = |value: &Option<String>| value.as_ref().is_some_and(|text| !text.is_empty());
    let unsupported = [
        (asked(&msg.features), "--constraint for a step"),
        (msg.launch_params.is_some(), "--async"),
        (msg.flags & !FLAGS_KNOWN != 0, "an option of this step"),
    ];
    for (asked, option) in unsupported {
        if asked {
            let text = format!("{option} is not supported by this controller");
            return Err(Refused::because(Errno::NotSupported.number(), text));
        }
    }
    Ok(())
}

fn names(list: &Option<String>) -> Result<Vec<NodeName>, Refused> {
    let Some(list) = list.as_deref().filter(|list| !list.is_empty()) else {
        return Ok(Vec::new());
    };
    let hosts = Hostlist::parse(list).map_err(|_| Refused::from(Errno::InvalidNodeName))?;
    Ok(hosts.iter().map(|host| NodeName::from(host.to_string())).collect())
}

/// Returns the task and CPU counts. With only `--cpus-per-task`, clients of 23.11 and later send it
/// in `tres_per_task` and leave the task count to the controller.
fn size(msg: &StepCreate) -> Result<(u32, u32), Refused> {
    let cpus = number(msg.cpu_count).unwrap_or(0);
    let per_task = msg.tres_per_task.as_deref().unwrap_or("");
    let mut each = per_task.split(',').filter_map(|tres| tres.strip_prefix("cpu:"));
    match (msg.num_tasks, each.next().and_then(|count| count.parse().ok())) {
        (0, _) => Err(Errno::BadTaskCount.into()),
        (NO_VAL, Some(each)) if !per_task.contains("gres/") => Ok((0, each)),
        (NO_VAL, _) => Ok((1, cpus)),
        (tasks, _) => Ok((tasks, cpus)),
    }
}

fn spec(msg: &StepCreate, release: u16) -> Result<StepSpec, Refused> {
    let (tasks, cpus) = size(msg)?;
    let nodes = names(&msg.node_list)?;
    let arbitrary = msg.task_dist & DIST_BASE == DIST_ARBITRARY;
    let mut spec = StepSpec {
        number: number(msg.step_id.step_id),
        component: number(msg.step_id.step_het_comp),
        nodes_min: (msg.min_nodes != ALL_NODES).then_some(msg.min_nodes),
        nodes_max: if msg.max_nodes == NO_VAL { 0 } else { msg.max_nodes },
        nodes_of_tasks: if arbitrary { nodes.clone() } else { Vec::new() },
        nodes_required: nodes,
        nodes_excluded: names(&msg.exc_nodes)?,
        relative: (msg.relative != NO_VAL16).then_some(msg.relative),
        cpus,
        tasks,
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
        gres: crate::node::gres::of_step(msg)?,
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
    };
    crate::node::gres::by_tasks(msg, &mut spec)?;
    Ok(spec)
}

/// Handles step completion on a range of nodes, reported by a node or by an srun whose launch
/// failed.
fn complete(
    caller: Identity,
    end: &StepComplete,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let step = end.step_id;
    let job = job_to_report(caller, cluster, step.job_id)?;
    let attempt = if step.sluid == 0 { job.attempt } else { AttemptId(step.sluid) };
    let command = Command::StepPartEnded {
        at: now,
        job: job.id,
        attempt,
        step: step.number(),
        range: (end.range_first, end.range_last),
        status: end.step_rc,
    };
    let command = crate::accounting::usage::with_usage(command, end.jobacct.as_ref(), cluster);
    Ok(Decision::Propose(Box::new(command), ReplyKind::Report))
}

/// `scontrol update StepId=`.
fn update(
    caller: Identity,
    change: &UpdateStep,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let job = modifiable_job(caller, cluster, change.step_id.job_id, Errno::UserIdMissing)?.id;
    let time_limit = limit(change.time_limit).filter(|limit| *limit != Limit::Max(0));
    let Some(time_limit) = time_limit else {
        return Err(Refused::because(
            Errno::NotSupported.number(),
            "only TimeLimit can be changed",
        ));
    };
    let step = number(change.step_id.step_id);
    let command = Command::UpdateStep { at: now, job, step, time_limit };
    Ok(Decision::Propose(Box::new(command), ReplyKind::Code))
}

fn layout(
    visibility: Visibility<'_>,
    step: StepId,
    view: &ViewContext<'_>,
) -> Result<Decision, Refused> {
    let job = visible_job(visibility, view.cluster, step.job_id)?;
    let mut steps = view.cluster.steps_of(job.id).into_iter().flat_map(|all| all.running.values());
    let found = steps.find(|found| step.means(found.number));
    let found = found.ok_or_else(|| Refused::from(Errno::InvalidJobId))?;
    let layout = Some(view.layout(found));
    Ok(Decision::Reply(Message::ResponseStepLayout(StepLayoutAnswer { layout })))
}

/// Builds the commands that signal each component of a step; `None` if the target is the whole job
/// or its batch script.
pub(crate) fn signal(
    job: &Job,
    kill: &JobStepKill,
    cluster: &Cluster,
    now: Time,
) -> Result<Option<Vec<Command>>, Refused> {
    let step = kill.step_id.step_id;
    if step == BATCH_STEP || step == NO_VAL {
        return Ok(None);
    }
    if step == EXTERN_STEP {
        return Err(Errno::InvalidJobId.into());
    }
    if kill.signal > SIGNAL_MAX && !SLURM_SIGNALS.contains(&kill.signal) {
        let text = format!("signal {} does not exist", kill.signal);
        return Err(Refused::because(Errno::NotSupported.number(), text));
    }
    let (signal, flags) = (kill.signal, kill.flags);
    let running = cluster.steps_of(job.id).into_iter().flat_map(|steps| steps.running.keys());
    let mut steps: Vec<u32> = running.filter(|step| kill.step_id.means(**step)).copied().collect();
    if steps.is_empty() {
        steps.push(kill.step_id.number());
    }
    let command = |step| Command::SignalStep { at: now, job: job.id, step, signal, flags };
    Ok(Some(steps.into_iter().map(command).collect()))
}

fn listing(
    wanted: StepId,
    view: &ViewContext<'_>,
    visibility: Visibility<'_>,
) -> Result<Decision, Refused> {
    let steps = listed(wanted, view, visibility)?.collect();
    let last_update = UnixTime(view.now.secs());
    let listed = StepInfoMsg { last_update, steps, ..Default::default() };
    Ok(Decision::Reply(Message::ResponseJobStepInfo(listed)))
}

/// Returns the records of the requested steps. Only jobs that hold resources have any.
pub(crate) fn listed<'a>(
    wanted: StepId,
    view: &'a ViewContext<'_>,
    visibility: Visibility<'a>,
) -> Result<Records<'a, StepInfo>, Refused> {
    let cluster = view.cluster;
    let jobs: Records<'a, &Job> = match job_of_steps(wanted.job_id) {
        None => Box::new(cluster.holding().filter(move |job| visibility.job(job))),
        Some(id) => {
            let job = cluster.job(id).filter(|job| visibility.job(job));
            if job.is_none() && cluster.jobs_count() > 0 {
                return Err(Errno::InvalidJobId.into());
            }
            Box::new(job.into_iter())
        }
    };
    let wants = move |id| wanted.step_id == NO_VAL || wanted.step_id == id;
    Ok(Box::new(jobs.flat_map(move |job| {
        let running = cluster.steps_of(job.id).into_iter();
        let running = running.flat_map(|steps| steps.running.values());
        let asked = move |step: &&Step| wanted.step_id == NO_VAL || wanted.means(step.number);
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let outer = wants(EXTERN_STEP).then(|| view.extern_step(job)).flatten();
        let batch = (runs && job.is_batch() && wants(BATCH_STEP)).then(|| view.batch_step(job));
        let numbered = running.filter(asked).map(move |step| view.step(job, step));
        numbered.chain(outer).chain(batch.flatten())
    })))
}

/// Slurm's state value for a running step.
pub(crate) const RUNNING: u32 = 1;

/// Fills in the TRES options, which are shown verbatim.
fn asked(asked: &AskedTres) -> StepInfo {
    StepInfo {
        cpus_per_tres: asked.cpus_each.clone(),
        mem_per_tres: asked.memory_each.clone(),
        tres_bind: asked.bind.clone(),
        tres_freq: asked.freq.clone(),
        tres_per_step: asked.per_step.clone(),
        tres_per_node: asked.per_node.clone(),
        tres_per_socket: asked.per_socket.clone(),
        tres_per_task: asked.per_task.clone(),
        ..StepInfo::default()
    }
}

impl ViewContext<'_> {
    fn step(&self, job: &Job, step: &Step) -> StepInfo {
        let spec = &step.spec;
        let nodes = step.parts.iter().map(|part| &part.node);
        let name = if spec.name.is_empty() { &job.spec.name } else { &spec.name };
        let mb = step.parts.iter().map(|part| part.memory_mb).fold(0, u64::saturating_add);
        let gres = step.parts.iter().flat_map(|part| &part.gres);
        let count = u32::try_from(step.parts.len()).unwrap_or(u32::MAX);
        StepInfo {
            array_task_id: NO_VAL,
            step_id: StepId::numbered(job.id.0, step.number).with_sluid(job.attempt.0),
            user_id: job.spec.uid,
            num_cpus: step.cpus(),
            cpu_freq_min: NO_VAL,
            cpu_freq_max: NO_VAL,
            cpu_freq_gov: NO_VAL,
            num_tasks: spec.tasks,
            task_dist: spec.distribution,
            time_limit: spec.time_limit.map_or(INFINITE, crate::view::context::limit),
            state: RUNNING,
            srun_pid: spec.srun_pid,
            start_time: unix(Some(step.start)),
            run_time: {
                let now = job.suspend.filter(|_| job.base == JobBase::Suspended);
                ran(now.unwrap_or(self.now), step.start + step.paused)
            },
            cluster: Some(self.cluster.settings().cluster_name.clone()),
            partition: Some(job.partition.to_string()),
            srun_host: spec.host.clone(),
            nodes: Some(self.host_list(nodes.clone())),
            name: Some(clipped(name).into_owned()),
            node_inx: self.bits(nodes.map(NodeName::as_str)),
            tres_fmt_alloc_str: Some(self.step_tres(step.cpus(), mb, count, gres)),
            start_protocol_ver: spec.client_release,
            job_name: Some(clipped(&job.spec.name).into_owned()),
            cwd: spec.work_dir.clone(),
            std_in: spec.std_streams[0].clone(),
            std_out: spec.std_streams[1].clone(),
            std_err: spec.std_streams[2].clone(),
            submit_line: spec.submit_line.as_deref().map(|line| clipped(line).into_owned()),
            network: spec.network.clone(),
            container: spec.container.clone(),
            resv_ports: crate::job::step_response::ports(step),
            ..asked(&spec.asked)
        }
    }

    /// The batch script as a step.
    pub(crate) fn batch_step(&self, job: &Job) -> Option<StepInfo> {
        let share = job.allocation.as_ref()?.shares.first()?;
        let start = job.start?;
        Some(StepInfo {
            array_task_id: NO_VAL,
            step_id: StepId::step(job.id.0, BATCH_STEP).with_sluid(job.attempt.0),
            user_id: job.spec.uid,
            num_cpus: share.cpus,
            cpu_freq_min: given(None),
            cpu_freq_max: given(None),
            cpu_freq_gov: given(None),
            num_tasks: 1,
            time_limit: INFINITE,
            state: RUNNING,
            start_time: unix(Some(start)),
            run_time: match (job.base, job.suspend) {
                (JobBase::Suspended, _) => UnixTime(seconds(job.ran_before())),
                (_, last) => ran(self.now, last.map_or(start, |last| last - job.ran_before())),
            },
            cluster: Some(self.cluster.settings().cluster_name.clone()),
            partition: Some(job.partition.to_string()),
            nodes: Some(share.node.to_string()),
            name: Some("batch".to_owned()),
            node_inx: self.bits([share.node.as_str()]),
            tres_fmt_alloc_str: Some(self.step_tres(share.cpus, share.memory_mb, 1, &share.gres)),
            start_protocol_ver: job.spec.client_release,
            job_name: Some(clipped(&job.spec.name).into_owned()),
            submit_line: job.spec.submit_line.as_deref().map(|line| clipped(line).into_owned()),
            ..StepInfo::default()
        })
    }
}

/// Whole seconds since a start, as a time on the wire.
fn ran(now: Time, start: Time) -> UnixTime {
    UnixTime(now.secs() - start.secs())
}
