//! Builds the order for `REQUEST_BATCH_JOB_LAUNCH`.

use flurm_base::{AttemptId, JobId};
use flurm_wire::UnixTime;
use flurm_wire::records::{BatchJobLaunch, CredentialBody};

use super::{LaunchError, LocalNode, cgroup, cpus, environment, gres};
use crate::access::check_node;
use crate::batch::{BatchOrder, OPEN_MODE_APPEND};
use crate::pattern::{uses_node_name, with_node_name};

/// Builds a batch script's order. The caller has verified that SlurmUser or root sent `launch`.
///
/// # Errors
/// The credential does not cover this node.
pub fn batch_order(
    local: &LocalNode<'_>,
    launch: &BatchJobLaunch,
    body: &CredentialBody,
) -> Result<BatchOrder, LaunchError> {
    check_node(body.job_hostlist.as_deref(), &local.node.name)?;
    let array = (launch.array_task_id != flurm_wire::NO_VAL).then_some(launch.array_task_id);
    let runs = launch.cpus_per_node.values.iter().zip(&launch.cpus_per_node.repeats);
    let time = |time: UnixTime| flurm_base::Time::from_secs(time.0);
    // The script runs on the first node of its job.
    let mut own = gres::of_job(local, body, 0);
    own.extend(environment::of_batch(local, launch, body));
    // For the script's srun (source: `setup_env`).
    own.extend((launch.overcommit != 0).then(|| "SLURM_OVERCOMMIT=1".to_owned()));
    // The order does not record the client's release, on which `%N` depends.
    let file = |name: &str| match uses_node_name(environment::client_of(launch)) {
        true => with_node_name(name, &local.node.name),
        false => name.to_owned(),
    };
    Ok(BatchOrder {
        job: JobId(body.step_id.job_id),
        attempt: AttemptId(body.step_id.sluid),
        restart_count: launch.restart_cnt,
        uid: body.id.uid,
        gid: body.id.gid,
        user_name: body.id.pw_name.clone().unwrap_or_else(|| body.id.uid.to_string()),
        groups: body.id.gids.clone(),
        nodes: launch.nodes.clone().unwrap_or_default(),
        node_name: local.node.name.clone(),
        cpus_per_node: runs.map(|(cpus, nodes)| (*cpus, *nodes)).collect(),
        ntasks: launch.ntasks,
        cpus_per_task: launch.cpus_per_task,
        pn_min_memory: launch.pn_min_memory,
        partition: launch.partition.clone().unwrap_or_default(),
        account: launch.account.clone(),
        qos: launch.qos.clone(),
        reservation: launch.resv_name.clone(),
        array_job_id: array.map(|_| launch.array_job_id),
        array_task_id: array,
        script: launch.script.clone().unwrap_or_default(),
        argv: launch.argv.clone(),
        environment: environment::with_overrides(&launch.environment, own),
        work_dir: launch.work_dir.clone().unwrap_or_else(|| "/tmp".into()),
        std_in: launch.std_in.as_deref().map(file),
        std_out: launch.std_out.as_deref().map(file),
        std_err: launch.std_err.as_deref().map(file),
        open_mode: match launch.open_mode {
            0 if local.conf.jobs.file_append => OPEN_MODE_APPEND,
            asked => asked,
        },
        tres_per_task: launch.tres_per_task.clone(),
        start_time: time(body.job_start_time),
        end_time: (body.job_end_time.0 != 0).then(|| time(body.job_end_time)),
        cpus: cpus::of_batch(local, body),
        memory_mb: body.job_mem_alloc.at(0).unwrap_or(0),
        holds: cgroup::of_batch(local, body),
        address: local.address.clone(),
        container: launch.container.clone().filter(|bundle| !bundle.is_empty()),
        ends_together: launch.oom_kill_step,
    })
}
