//! Builds the order for `REQUEST_BATCH_JOB_LAUNCH`.

use flurm_base::{AttemptId, JobId};
use flurm_model::shape::task::Scope;
use flurm_wire::records::{BatchJobLaunch, CredentialBody};
use flurm_wire::{Release, UnixTime};

use super::devices::Grant;
use super::{LaunchError, LocalNode, cgroup, cpus, environment};
use crate::access::index_in;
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
    let in_job = index_in(body.job_hostlist.as_deref(), &local.node.name)?;
    let array = (launch.array_task_id != flurm_wire::NO_VAL).then_some(launch.array_task_id);
    let runs = launch.cpus_per_node.values.iter().zip(&launch.cpus_per_node.repeats);
    let time = |time: UnixTime| flurm_base::Time::from_secs(time.0);
    let client = environment::client_of(launch);
    let mut variables = environment::of_batch(local, launch, body);
    variables.set_some(crate::imex::VARIABLE, crate::imex::granted(body, &local.node.name));
    Grant::of_job(body, in_job).export(local, (Scope::Job, client), &mut variables);
    // The order does not record the client's release, on which `%N` depends.
    let file = |name: &str| match uses_node_name(client) {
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
        environment: with_planted_bug(variables.applied_to(&launch.environment)),
        work_dir: launch.work_dir.clone().unwrap_or_else(|| "/tmp".into()),
        std_in: launch.std_in.as_deref().map(file),
        std_out: launch.std_out.as_deref().map(file),
        std_err: launch.std_err.as_deref().map(file),
        open_mode: match launch.open_mode {
            0 if local.conf.jobs.file_append => OPEN_MODE_APPEND,
            requested => requested,
        },
        // Older clients write it in a syntax that the variable never had.
        tres_per_task: launch.tres_per_task.clone().filter(|_| client >= Release::V23_11),
        start_time: time(body.job_start_time),
        end_time: (body.job_end_time.0 != 0).then(|| time(body.job_end_time)),
        cpus: cpus::of_batch(local, body, in_job),
        memory_mb: cgroup::job_memory_mb(body, in_job),
        holds: cgroup::of_whole_job(local, body, in_job),
        address: local.address.clone(),
        container: launch.container.clone().filter(|bundle| !bundle.is_empty()),
        ends_together: launch.oom_kill_step,
    })
}

fn with_planted_bug(mut environment: Vec<String>) -> Vec<String> {
    if flurm_base::planted::is("node_cuts_variables_at_newlines") {
        environment
            .iter_mut()
            .for_each(|entry| entry.truncate(entry.find('\n').unwrap_or(entry.len())));
    }
    environment
}
