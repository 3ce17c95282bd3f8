//! Builds the order for `REQUEST_LAUNCH_TASKS`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use flurm_base::hostlist::Hostlist;
use flurm_base::{AttemptId, JobId, Time};
use flurm_wire::launch_fields::attempt_of;
use flurm_wire::records::{Credential, CredentialBody, LaunchTasks};
use flurm_wire::{INTERACTIVE_STEP, NO_VAL, Release};

use super::devices::{self, Grant};
use super::{LaunchError, LocalNode, cgroup, cpus, environment};
use crate::access::{Caller, check_step_credential, credential_lifetime, index_in};
use crate::batch::OPEN_MODE_APPEND;
use crate::step::{HetOffsets, Mpi, StepOrder, launch_flags};

/// Slurm's log level `error`.
const ERRORS: u16 = 2;

/// An authenticated `REQUEST_LAUNCH_TASKS`.
#[derive(Clone, Copy, Debug)]
pub struct StepRequest<'a> {
    /// The message.
    pub launch: &'a LaunchTasks,
    /// Body of its credential, whose signature has been verified.
    pub credential: &'a CredentialBody,
    /// srun's release.
    pub release: Release,
    /// The sender.
    pub caller: Caller,
    /// srun's address.
    pub srun: IpAddr,
}

/// Authorizes a step launch and builds its order, with CPU and GPU binding and cgroup limits.
///
/// The node daemon adds only the paths of broadcast files and the forwarded X11 display.
///
/// # Errors
/// The credential does not allow the launch, or an option cannot be satisfied.
pub fn step_order(
    local: &LocalNode<'_>,
    request: StepRequest<'_>,
    now: Time,
) -> Result<StepOrder, LaunchError> {
    let StepRequest { launch, credential: body, release, caller, srun } = request;
    check_step_credential(body, launch.step_id, caller, now, credential_lifetime(local.conf))?;
    if launch.flags & launch_flags::WAIT_FOR_CHILDREN != 0 {
        return Err(LaunchError::Unsupported("--wait-for-children"));
    }
    let mpi = mpi(launch, body).map_err(LaunchError::MpiPlugin)?;
    let in_step = index_in(body.step_hostlist.as_deref(), &local.node.name)?;
    let in_job = index_in(body.job_hostlist.as_deref(), &local.node.name)?;
    let tasks = launch.tasks.get(in_step).ok_or(LaunchError::NoTasks)?.global_task_ids.clone();
    let node_id = u32::try_from(in_step).unwrap_or(u32::MAX);
    let memory_mb = body.step_mem_alloc.at(node_id).unwrap_or(0);
    let (binding, cpus) = cpus::of_step(local, launch, body, (in_job, node_id), tasks.len())
        .map_err(|error| LaunchError::CpuBind(error.to_string()))?;
    let ends_together = oom_kills_step(local, launch, release);
    let mut variables = environment::of_step(local, request, ends_together);
    let devices = devices::of_step(local, request, in_job, (tasks.len(), &cpus), &mut variables)?;
    let gres = Grant::of_launch(launch, body, in_job);
    Ok(StepOrder {
        job: JobId(body.step_id.job_id),
        attempt: AttemptId(attempt_of(body)),
        step: body.step_id.number(),
        uid: body.id.uid,
        gid: body.id.gid,
        user_name: body.id.pw_name.clone().unwrap_or_else(|| body.id.uid.to_string()),
        groups: body.id.gids.clone(),
        node_name: local.node.name.clone(),
        hostname: local.hostname.to_owned(),
        node_id,
        ntasks: launch.ntasks,
        tasks,
        cpus_on_node: cpus::step_cpus(local, body, u32::try_from(in_job).unwrap_or(u32::MAX)),
        partition: body.job_partition.name.clone().unwrap_or_default(),
        argv: launch.argv.clone(),
        environment: variables.applied_to(&launch.env),
        work_dir: launch.cwd.clone().unwrap_or_else(|| "/tmp".into()),
        flags: launch.flags,
        files: [launch.ifname.clone(), launch.ofname.clone(), launch.efname.clone()],
        append: match launch.open_mode {
            0 => local.conf.jobs.file_append,
            requested => requested == OPEN_MODE_APPEND,
        },
        srun,
        io_ports: launch.io_port.clone(),
        response_ports: launch.resp_port.clone(),
        io_key: io_key(launch, release),
        release: release.version(),
        binding,
        cpus,
        memory_mb,
        holds: cgroup::of_step(local, body, in_job, (memory_mb, &gres)),
        task_prolog: launch.task_prolog.clone(),
        task_epilog: launch.task_epilog.clone(),
        mpi,
        het: het_offsets(launch),
        windows: None,
        address: local.address.clone(),
        devices: devices::with_frequency_notice(devices, launch, &gres),
        container: launch.container.clone().filter(|bundle| !bundle.is_empty()),
        ends_together,
        log_level: log_level(launch, release),
    })
}

/// Whether the step is a shell or an MPI launcher's daemon, which starts processes itself. It has
/// the job's devices, and ignores `--cpu-bind` and `--mem-bind`.
pub(super) const fn uses_whole_job(launch: &LaunchTasks) -> bool {
    launch.step_id.step_id == INTERACTIVE_STEP
        || launch.flags & launch_flags::EXTERNAL_LAUNCHER != 0
}

/// Returns the key that srun expects on I/O connections: the credential's signature or token.
fn io_key(launch: &LaunchTasks, client: Release) -> Option<String> {
    let key = match &launch.cred.credential {
        Credential::Signed(signed) => signed.signature.0.clone(),
        Credential::Token(token) => Some(token.clone()),
    };
    let same_release = launch.cred.release.is_none_or(|release| release == client);
    key.filter(|_| same_release || !launch.io_port.is_empty())
}

/// Maps the MPI plugin ID (`interfaces/mpi.h`). The error is the name of an unsupported plugin.
fn mpi(launch: &LaunchTasks, body: &CredentialBody) -> Result<Mpi, &'static str> {
    match launch.mpi_plugin_id {
        _ if launch.step_id.step_id == INTERACTIVE_STEP => Ok(Mpi::None),
        // Releases since 23.11 leave mpi/none out.
        101 | NO_VAL => Ok(Mpi::None),
        102 => Ok(Mpi::Pmi2),
        103 => Err("cray_shasta"),
        104..=108 => Ok(Mpi::Pmix(nodes(launch, body))),
        _ => Err("unknown"),
    }
}

/// Returns the name and task IDs of each node of the step, in all its components unless two of
/// them share a node: PMIx has one server on each.
fn nodes(launch: &LaunchTasks, body: &CredentialBody) -> Vec<(String, Vec<u32>)> {
    let all =
        Hostlist::parse(launch.het_job_node_list.as_deref().unwrap_or("")).unwrap_or_default();
    let all: Vec<_> = all.iter().zip(launch.het_job_tids.iter().cloned()).collect();
    let distinct: BTreeSet<&String> = all.iter().map(|(name, _)| name).collect();
    if distinct.len() == launch.het_job_tids.len() && !all.is_empty() {
        return all;
    }
    let hosts = Hostlist::parse(body.step_hostlist.as_deref().unwrap_or("")).unwrap_or_default();
    let tasks = launch.tasks.iter().map(|tasks| tasks.global_task_ids.clone());
    hosts.iter().map(|host| host.to_string()).zip(tasks).collect()
}

/// Returns `--oom-kill-step`. Clients before 24.11 get the site's default.
fn oom_kills_step(local: &LocalNode<'_>, launch: &LaunchTasks, client: Release) -> bool {
    match client >= Release::V24_11 {
        true => launch.oom_kill_step,
        false => local.conf.oom_kills_step(),
    }
}

/// Returns the `--slurmd-debug` level. Clients before 23.02 send it relative to `error`.
fn log_level(launch: &LaunchTasks, client: Release) -> u16 {
    match client >= Release::V23_02 {
        true => launch.slurmd_debug,
        false => launch.slurmd_debug.saturating_add(ERRORS),
    }
}

/// Returns the component's offsets if the step is heterogeneous. Its job need not be.
fn het_offsets(launch: &LaunchTasks) -> Option<HetOffsets> {
    let given = |value: u32| Some(value).filter(|value| *value != NO_VAL);
    let job = given(launch.het_job_id).filter(|job| *job != 0);
    let job = job.or(given(launch.het_job_task_offset).map(|_| launch.step_id.job_id))?;
    Some(HetOffsets {
        job: JobId(job),
        nodes_before: given(launch.het_job_node_offset).unwrap_or(0),
        tasks_before: given(launch.het_job_task_offset).unwrap_or(0),
    })
}
