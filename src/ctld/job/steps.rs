//! Step requests: complete, update, signal and list.

pub(crate) use flurm_base::slurm::job_state::RUNNING;
use flurm_base::slurm::signal::SIGNAL_MAX;
use flurm_base::{AttemptId, Time};
use flurm_model::{
    AskedTres, Command, Errno, Job, JobBase, Limit, NodeName, Operation, Refusal, Step,
};
use flurm_wire::messages::{JobStepKill, StepComplete, UpdateStep};
use flurm_wire::records::{StepInfo, StepInfoMsg, StepLayoutAnswer};
use flurm_wire::{BATCH_STEP, EXTERN_STEP};
use flurm_wire::{INFINITE, Message, NO_VAL, StepId, UnixTime};

use crate::access::job::{job_to_report, modifiable_job, visible_job};
use crate::access::visibility::Visibility;
use crate::action::Action;
use crate::job::submit::{limit, number};
use crate::listing::select::{Records, job_of_steps};
use crate::request::{ReplyKind, Rpc};
use crate::view::context::{ViewContext, clipped, given, seconds, unix};

/// slurm.h, `SLURM_DIST_UNKNOWN`.
const DISTRIBUTION_UNKNOWN: u32 = 0x2000;
/// Slurm's pseudo-signals (slurm_protocol_defs.h, `SIG_*`). All terminate a step gracefully.
const SLURM_SIGNALS: std::ops::RangeInclusive<u16> = 991..=999;

/// Handles step completion on a range of nodes, reported by a node or by an srun whose launch
/// failed.
pub(crate) fn complete(rpc: Rpc<'_>, end: &StepComplete) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let step = end.step_id;
    let job = job_to_report(caller, cluster, step.job_id)?;
    if job.end.is_some() && end.step_rc == Errno::ESLURMD_CREDENTIAL_REVOKED.0 {
        // The job's end has overtaken the launch. The step has no status, and ends with the cleanup.
        return Ok(Action::Reply(crate::request::code(0)));
    }
    let attempt = if step.sluid == 0 { job.attempt } else { AttemptId(step.sluid) };
    let command = Operation::StepPartEnded {
        job: job.id,
        attempt,
        step: step.number(),
        range: (end.range_first, end.range_last),
        status: end.step_rc,
        usage: None,
    }
    .at(now);
    let command = crate::accounting::usage::with_usage(command, end.jobacct.as_ref(), cluster);
    Ok(Action::Propose(Box::new(command), ReplyKind::Report))
}

/// `scontrol update StepId=`.
pub(crate) fn update(rpc: Rpc<'_>, change: &UpdateStep) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let job =
        modifiable_job(caller, cluster, change.step_id.job_id, Errno::ESLURM_USER_ID_MISSING)?.id;
    let time_limit = limit(change.time_limit).filter(|limit| *limit != Limit::Max(0));
    let Some(time_limit) = time_limit else {
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, "only TimeLimit can be changed"));
    };
    let step = number(change.step_id.step_id);
    let command = Operation::UpdateStep { job, step, time_limit }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Code))
}

pub(crate) fn layout(
    visibility: Visibility<'_>,
    step: StepId,
    view: &ViewContext<'_>,
) -> Result<Action, Refusal> {
    let job = visible_job(visibility, view.cluster, step.job_id)?;
    let mut steps = view.cluster.steps_of(job.id).into_iter().flat_map(|all| all.running.values());
    let found = steps.find(|found| step.means(found.number));
    let found = found.ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_JOB_ID))?;
    let layout = Some(view.layout(found));
    Ok(Action::Reply(Message::ResponseStepLayout(StepLayoutAnswer { layout })))
}

/// Builds the commands that signal each component of a step; `None` if the target is the whole job
/// or its batch script.
pub(crate) fn signal(
    rpc: Rpc<'_>,
    job: &Job,
    kill: &JobStepKill,
) -> Result<Option<Vec<Command>>, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let step = kill.step_id.step_id;
    if step == BATCH_STEP || step == NO_VAL {
        return Ok(None);
    }
    if step == EXTERN_STEP {
        return Err(Errno::ESLURM_INVALID_JOB_ID.into());
    }
    if kill.signal > SIGNAL_MAX && !SLURM_SIGNALS.contains(&kill.signal) {
        let text = format!("signal {} does not exist", kill.signal);
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    let (signal, flags) = (kill.signal, kill.flags);
    let running = cluster.steps_of(job.id).into_iter().flat_map(|steps| steps.running.keys());
    let mut steps: Vec<u32> = running.filter(|step| kill.step_id.means(**step)).copied().collect();
    if steps.is_empty() {
        steps.push(kill.step_id.number());
    }
    let killer = (signal == flurm_base::slurm::signal::SIGKILL)
        .then(|| caller.actor(cluster.settings()).uid);
    let command = |step| Operation::SignalStep { job: job.id, step, signal, flags, killer }.at(now);
    Ok(Some(steps.into_iter().map(command).collect()))
}

pub(crate) fn listing(
    wanted: StepId,
    view: &ViewContext<'_>,
    visibility: Visibility<'_>,
) -> Result<Action, Refusal> {
    let steps = listed(wanted, view, visibility)?.collect();
    let last_update = UnixTime(view.now.secs());
    let listed = StepInfoMsg { last_update, steps, ..Default::default() };
    Ok(Action::Reply(Message::ResponseJobStepInfo(listed)))
}

/// Returns the records of the requested steps. An array's ID
/// selects all of its tasks.
pub(crate) fn listed<'a>(
    wanted: StepId,
    view: &'a ViewContext<'_>,
    visibility: Visibility<'a>,
) -> Result<Records<'a, StepInfo>, Refusal> {
    let cluster = view.cluster;
    let jobs: Records<'a, &Job> = match job_of_steps(wanted.job_id) {
        None => Box::new(cluster.jobs_with_steps().filter(move |job| visibility.job(job))),
        Some(id) => {
            let job = cluster.job(id).filter(|job| visibility.job(job));
            if job.is_none() && cluster.jobs_count() > 0 {
                return Err(Errno::ESLURM_INVALID_JOB_ID.into());
            }
            match job.and_then(|job| job.array.as_ref()).filter(|array| array.job == id) {
                Some(_) => Box::new(cluster.jobs_with_steps().filter(move |task| {
                    task.array.as_ref().is_some_and(|array| array.job == id) && visibility.job(task)
                })),
                None => Box::new(job.into_iter()),
            }
        }
    };
    let wants = move |id| wanted.step_id == NO_VAL || wanted.step_id == id;
    Ok(Box::new(jobs.flat_map(move |job| {
        let running = cluster.steps_of(job.id).into_iter();
        let running = running.flat_map(|steps| steps.running.values());
        let asked = move |step: &&Step| wanted.step_id == NO_VAL || wanted.means(step.number);
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended)
            && !cluster.is_configuring(job)
            || cluster.has_open_batch_step(job.id);
        let outer = wants(EXTERN_STEP).then(|| view.extern_step(job)).flatten();
        let batch = (runs && job.is_batch() && wants(BATCH_STEP)).then(|| view.batch_step(job));
        let mut running: Vec<&Step> = running.filter(asked).collect();
        running.sort_by_key(|step| (!step.is_interactive(), flurm_base::steps::split(step.number)));
        let numbered = running.into_iter().map(move |step| view.step(job, step));
        let implicit = outer.into_iter().chain(batch.flatten());
        let implicit = implicit.map(|info| StepInfo { submit_line: None, ..without_share(info) });
        let pending =
            cluster.pending_steps(job.id).filter(move |_| wants(flurm_wire::PENDING_STEP));
        let pending = pending.map(move |step| view.pending_step(job, step));
        let queued = cluster.queued_steps(job.id).filter(move |(number, _)| wants(*number));
        let queued = queued.map(move |(number, spec)| view.queued_step(job, number, spec));
        let array = job.array.as_deref();
        implicit.chain(numbered).chain(queued).chain(pending).map(move |info| StepInfo {
            array_job_id: array.map_or(0, |array| array.job.0),
            array_task_id: given(array.and_then(|array| array.task)),
            ..info
        })
    })))
}

/// Clears what Slurm does not show of a step that runs on all of the job's resources.
fn without_share(info: StepInfo) -> StepInfo {
    StepInfo {
        num_cpus: 0,
        cpu_freq_min: 0,
        cpu_freq_max: 0,
        cpu_freq_gov: 0,
        task_dist: 0,
        tres_fmt_alloc_str: None,
        cwd: None,
        ..info
    }
}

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
        let name = match spec.name.as_str() {
            _ if step.is_interactive() => "interactive",
            "" => &job.spec.name,
            name => name,
        };
        let details = self.cluster.step_details(job.id, step.number);
        let [cpu_freq_min, cpu_freq_max, cpu_freq_gov] =
            details.map_or([None; 3], |details| details.cpu_freq).map(given);
        let mb = step.parts.iter().map(|part| part.memory_mb).fold(0, u64::saturating_add);
        let gres = step.parts.iter().flat_map(|part| &part.gres);
        let count = u32::try_from(step.parts.len()).unwrap_or(u32::MAX);
        let info = StepInfo {
            array_task_id: NO_VAL,
            step_id: StepId::numbered(job.id.0, step.number).with_sluid(job.attempt.0),
            user_id: job.spec.uid,
            num_cpus: step.cpus(),
            cpu_freq_min,
            cpu_freq_max,
            cpu_freq_gov,
            num_tasks: step.tasks(),
            task_dist: spec.distribution,
            time_limit: spec.time_limit.map_or(INFINITE, crate::view::context::limit),
            // The end of a job sets the flag on all its steps.
            state: match step.timed_out && job.base == JobBase::Running {
                true => JobBase::Timeout.number(),
                false => RUNNING,
            },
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
        };
        match step.is_special() {
            false => info,
            true if step.is_interactive() => without_share(info),
            true => StepInfo { srun_host: None, srun_pid: 0, ..without_share(info) },
        }
    }

    /// A pending step has no name and no start, and shows all nodes of its job.
    fn pending_step(&self, job: &Job, step: &flurm_model::PendingStep) -> StepInfo {
        let nodes = job.allocation.iter().flat_map(|all| &all.shares).map(|share| &share.node);
        StepInfo {
            step_id: StepId::step(job.id.0, flurm_wire::PENDING_STEP).with_sluid(job.attempt.0),
            user_id: job.spec.uid,
            num_cpus: step.tasks,
            num_tasks: step.tasks,
            task_dist: DISTRIBUTION_UNKNOWN,
            time_limit: INFINITE,
            state: JobBase::Pending.number(),
            srun_pid: step.srun_pid,
            srun_host: Some(step.host.clone()),
            cluster: Some(self.cluster.settings().cluster_name.clone()),
            partition: Some(job.partition.to_string()),
            nodes: Some(self.host_list(nodes.clone())),
            node_inx: self.bits(nodes.map(NodeName::as_str)),
            start_protocol_ver: job.spec.client_release,
            job_name: Some(clipped(&job.spec.name).into_owned()),
            ..StepInfo::default()
        }
    }

    /// Unlike a step whose srun waits, a queued one has its ID and its name.
    fn queued_step(&self, job: &Job, number: u32, spec: &flurm_model::StepSpec) -> StepInfo {
        let mut pending = flurm_model::PendingStep::default();
        (pending.srun_pid, pending.tasks) = (spec.srun_pid, spec.tasks);
        let [std_in, std_out, std_err] = spec.std_streams.clone();
        StepInfo {
            step_id: StepId::numbered(job.id.0, number).with_sluid(job.attempt.0),
            name: Some(clipped(&spec.name).into_owned()),
            srun_host: spec.host.clone(),
            cwd: spec.work_dir.clone(),
            submit_line: spec.submit_line.as_deref().map(|line| clipped(line).into_owned()),
            std_in,
            std_out,
            std_err,
            ..self.pending_step(job, &pending)
        }
    }

    /// The batch script as a step.
    pub fn batch_step(&self, job: &Job) -> Option<StepInfo> {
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
