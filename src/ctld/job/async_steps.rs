//! `srun --async` and swait. The controllers do for them what a job's step manager does in Slurm.

use flurm_model::shape::task::Variables;
use flurm_model::{
    AsyncChange, Cluster, Errno, Job, Operation, Refusal, Step, StepLaunch, step_flags,
};
use flurm_wire::messages::StepsDrainedSubscribe;
use flurm_wire::records::{Credential, LaunchParams, LaunchTasks, NodeTasks, StepCreate};
use flurm_wire::{NO_VAL, NO_VAL16, Reader, Release, StepId, Wire, Writer};

use crate::action::Action;
use crate::job::het::compressed;
use crate::request::{ReplyKind, Rpc, code};
use crate::view::context::{ViewContext, ordered_hosts};

/// The release in whose format a [`StepLaunch`] is stored.
const STORED: Release = Release::V26_05;
/// The output of a step without `--output`.
const OUTPUT_DEFAULT: &str = "slurm-%J.out";
/// Plugin IDs (`interfaces/mpi.h`).
const MPI_NONE: u32 = 101;
const MPI_PMIX: u32 = 104;

/// Validates an asynchronous step request, and returns what the leader needs for the launch.
pub(crate) fn step_launch(
    cluster: &Cluster,
    job: &Job,
    msg: &StepCreate,
) -> Result<StepLaunch, Refusal> {
    let invalid = |text: &str| Refusal::new(Errno::ESLURM_INVALID_FEATURE, text);
    if !cluster.has_step_manager(job) {
        return Err(invalid(
            "--async needs PrologFlags=Contain, and a job with --stepmgr that is not heterogeneous",
        ));
    }
    let is_plain = msg.flags & (step_flags::INTERACTIVE | step_flags::EXTERNAL_LAUNCHER) == 0
        && (msg.immediate, msg.step_id.step_id, msg.step_id.step_het_comp) == (0, NO_VAL, NO_VAL);
    let params = msg.launch_params.as_deref().filter(|params| is_plain && !params.pty);
    let params = params.ok_or_else(|| invalid("this kind of step cannot be asynchronous"))?;
    let unsupported = |text: &str| Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text);
    if mpi_plugin_id(params).is_none() {
        return Err(unsupported("--async supports only --mpi=none and --mpi=pmix"));
    }
    let nodes = job.allocation.iter().flat_map(|all| &all.shares).map(|share| &share.node);
    if crate::slurmd::is_among(cluster, nodes) {
        return Err(unsupported("--async is not supported in a job with a node that runs slurmd"));
    }
    let mut writer = Writer::new(STORED);
    params.encode(&mut writer);
    Ok(writer.into_bytes().into())
}

/// PMI 2 is missing because its key-value exchange goes through srun.
fn mpi_plugin_id(params: &LaunchParams) -> Option<u32> {
    let name = params.mpi_plugin_name.as_deref().unwrap_or_default();
    match name.strip_prefix("mpi/").unwrap_or(name) {
        "" | "none" => Some(MPI_NONE),
        name => name.starts_with("pmix").then_some(MPI_PMIX),
    }
}

/// Handles the request of swait, which the job's node has authorized and relayed.
pub(crate) fn subscribe(rpc: Rpc<'_>, msg: &StepsDrainedSubscribe) -> Result<Action, Refusal> {
    let Rpc { cluster, now, .. } = rpc;
    let job =
        cluster.job(flurm_base::JobId(msg.step_id.job_id)).ok_or(Errno::ESLURM_INVALID_JOB_ID)?.id;
    let host = msg.host.clone().filter(|host| !host.is_empty() && msg.port != 0);
    let client = (host.ok_or(Errno::ESLURM_INVALID_NODE_NAME)?, msg.port);
    Ok(if cluster.are_steps_drained(job) {
        Action::Reply(code(Errno::ESLURM_STEPS_DRAINED.0))
    } else if cluster.has_room_for_subscriber(job) {
        let command =
            Operation::OfAsyncSteps { change: AsyncChange::Subscribe(job, client) }.at(now);
        Action::Propose(Box::new(command), ReplyKind::Code)
    } else {
        Action::Reply(Errno::EAGAIN.into())
    })
}

/// The `LAUNCH_*` flags (slurm_protocol_defs.h). The last one has the nodes write the output.
fn launch_flags(params: &LaunchParams, step: &Step) -> u32 {
    let bits = [
        (0, params.parallel_debug),
        (1, params.multi_prog),
        (3, params.buffered_stdio),
        (4, params.labelio),
        (7, step.spec.has(step_flags::OVERCOMMIT)),
        (9, step.spec.has(step_flags::ALLOW_TASK_SHARING)),
        (10, step.spec.has(step_flags::WAIT_FOR_CHILDREN)),
        (11, step.spec.has(step_flags::KILL_ON_BAD_EXIT)),
        (12, true),
    ];
    bits.into_iter().map(|(bit, is_set)| u32::from(is_set) << bit).sum()
}

/// srun's environment with the variables that srun itself would add (`env_array_for_step`).
fn environment(params: &LaunchParams, job: &Job, step: &Step) -> Vec<String> {
    let nodes = ordered_hosts(step.parts.iter().map(|part| &part.node));
    let per_node = compressed(step.parts.iter().map(|part| part.tasks.len() as u32));
    let mut variables = Variables::default();
    variables.set_some("SLURM_JOB_ACCOUNT", job.spec.account.as_ref());
    if !params.env.iter().any(|entry| entry.starts_with("SLURM_JOB_NODELIST=")) {
        variables.set("SLURM_JOB_NODELIST", &nodes);
    }
    variables.set("SLURM_STEP_NODELIST", nodes);
    variables.set("SLURM_STEP_NUM_NODES", step.parts.len());
    variables.set("SLURM_STEP_NUM_TASKS", step.tasks());
    variables.set("SLURM_STEP_TASKS_PER_NODE", &per_node);
    variables.set_some("SLURM_STEP_RESV_PORTS", crate::job::step_response::ports(step));
    variables.set("SLURM_STEP_LAUNCHER_PORT", 0);
    variables.set("SLURM_SRUN_COMM_PORT", 0);
    if !params.preserve_env {
        variables.set("SLURM_TASKS_PER_NODE", per_node);
        variables.set("SLURM_NNODES", step.parts.len());
        variables.set("SLURM_NTASKS", step.tasks());
        variables.set("SLURM_NPROCS", step.tasks());
    }
    variables.applied_to(&params.env)
}

impl ViewContext<'_> {
    /// Builds the launch of an asynchronous step; `None` if its parameters cannot be decoded.
    /// `oom_kills_step` is the site's default.
    pub fn launch_tasks(
        &self,
        (job, step): (&Job, &Step),
        launch: &StepLaunch,
        credential: Credential,
        oom_kills_step: bool,
    ) -> Option<LaunchTasks> {
        let params = LaunchParams::decode(&mut Reader::new(STORED, &launch.0)).ok()?;
        let layout = self.layout(step);
        let tasks = |ids: Vec<u32>| NodeTasks {
            tasks_to_launch: u16::try_from(ids.len()).unwrap_or(u16::MAX),
            global_task_ids: ids,
        };
        let (env, flags) = (environment(&params, job, step), launch_flags(&params, step));
        let mpi_plugin_id = mpi_plugin_id(&params)?;
        let ofname = params.output_filename.unwrap_or_else(|| OUTPUT_DEFAULT.to_owned());
        Some(LaunchTasks {
            step_id: StepId::numbered(job.id.0, step.number).with_sluid(job.attempt.0),
            cred: credential.into(),
            nnodes: layout.node_cnt,
            ntasks: layout.task_cnt,
            tasks: layout.tids.into_iter().map(tasks).collect(),
            complete_nodelist: layout.node_list,
            env,
            flags,
            mpi_plugin_id,
            ifname: params.input_filename,
            efname: params.error_filename.or_else(|| Some(ofname.clone())),
            ofname: Some(ofname),
            oom_kill_step: match params.oom_kill_step {
                NO_VAL16 => oom_kills_step,
                requested => requested == 1,
            },
            slurmd_debug: u16::try_from(params.slurmd_debug).unwrap_or(u16::MAX),
            tres_per_task: step.spec.asked.per_task.clone(),
            accel_bind_type: params.accel_bind_type,
            acctg_freq: params.acctg_freq,
            argv: params.argv,
            container: params.container,
            cpt_compact_array: params.cpt_compact_array,
            cpt_compact_reps: params.cpt_compact_reps,
            cpu_bind: params.cpu_bind,
            cpu_bind_type: params.cpu_bind_type,
            cpu_freq_gov: params.cpu_freq_gov,
            cpu_freq_max: params.cpu_freq_max,
            cpu_freq_min: params.cpu_freq_min,
            cpus_per_task: params.cpus_per_task,
            cwd: params.cwd,
            mem_bind: params.mem_bind,
            mem_bind_type: params.mem_bind_type,
            ntasks_per_board: params.ntasks_per_board,
            ntasks_per_core: params.ntasks_per_core,
            ntasks_per_socket: params.ntasks_per_socket,
            ntasks_per_tres: params.ntasks_per_tres,
            open_mode: params.open_mode,
            profile: params.profile,
            spank_job_env: params.spank_job_env,
            task_dist: params.task_dist,
            task_epilog: params.task_epilog,
            task_prolog: params.task_prolog,
            threads_per_core: params.threads_per_core,
            tres_bind: params.tres_bind,
            tres_freq: params.tres_freq,
            ..LaunchTasks::default()
        })
    }
}
