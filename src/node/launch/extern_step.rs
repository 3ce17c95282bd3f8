//! Builds the extern step's order for `REQUEST_LAUNCH_PROLOG`.

use flurm_base::{AttemptId, JobId};
use flurm_wire::EXTERN_STEP;
use flurm_wire::launch_fields::CLIENT_ENTRY;
use flurm_wire::records::{CredentialBody, PrologLaunch};

use super::{LaunchError, LocalNode, cgroup};
use crate::access::index_in;
use crate::binding::Binding;
use crate::step::{Mpi, StepOrder, X11Forwarding};

/// Builds the extern step's order. The caller has verified that SlurmUser or root sent `launch`.
///
/// # Errors
/// The credential does not cover this node.
pub fn extern_step_order(
    local: &LocalNode<'_>,
    launch: &PrologLaunch,
    body: &CredentialBody,
) -> Result<StepOrder, LaunchError> {
    let index = index_in(body.job_hostlist.as_deref(), &local.node.name)?;
    let in_job = u32::try_from(index).unwrap_or(u32::MAX);
    let memory_mb = body.job_mem_alloc.at(in_job).unwrap_or(0);
    let client = launch.spank_job_env.iter().find_map(|entry| entry.strip_prefix(CLIENT_ENTRY));
    let windows = (launch.x11 != 0).then(|| X11Forwarding {
        host: launch.x11_alloc_host.clone().unwrap_or_default(),
        port: launch.x11_alloc_port,
        cookie: launch.x11_magic_cookie.clone().unwrap_or_default(),
        target: launch.x11_target.clone().unwrap_or_default(),
        target_port: launch.x11_target_port,
    });
    Ok(StepOrder {
        job: JobId(body.step_id.job_id),
        attempt: AttemptId(body.step_id.sluid),
        step: EXTERN_STEP,
        uid: body.id.uid,
        gid: body.id.gid,
        user_name: body.id.pw_name.clone().unwrap_or_else(|| body.id.uid.to_string()),
        groups: body.id.gids.clone(),
        node_name: local.node.name.clone(),
        hostname: local.hostname.to_owned(),
        node_id: in_job,
        ntasks: body.job_nhosts,
        tasks: vec![in_job],
        cpus_on_node: body.cpu_array.at(in_job).map_or(1, u32::from),
        partition: body.job_partition.name.clone().unwrap_or_default(),
        argv: Vec::new(),
        environment: Vec::new(),
        work_dir: "/".to_owned(),
        flags: 0,
        files: [None, None, None],
        append: false,
        srun: std::net::Ipv4Addr::UNSPECIFIED.into(),
        io_ports: Vec::new(),
        response_ports: Vec::new(),
        io_key: None,
        release: client.and_then(|version| version.parse().ok()).unwrap_or(0),
        binding: Binding::default(),
        cpus: Vec::new(),
        memory_mb,
        holds: cgroup::of_whole_job(local, body, index),
        task_prolog: None,
        task_epilog: None,
        mpi: Mpi::None,
        het: None,
        windows,
        address: local.address.clone(),
        devices: Vec::new(),
        container: None,
        ends_together: false,
        log_level: 0,
    })
}
