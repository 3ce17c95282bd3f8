//! The variables that a node sets for a script or a whole step, by the client's Slurm release.

use flurm_base::Time;
use flurm_model::shape::task::Variables;
use flurm_wire::launch_fields::{CLIENT_ENTRY, term_of};
use flurm_wire::records::{BatchJobLaunch, CredentialBody};
use flurm_wire::token::sluid_text;
use flurm_wire::{BATCH_STEP, INTERACTIVE_STEP, Release};

use super::{LocalNode, StepRequest};
use crate::batch::end_told;
use crate::usage::STEP_FREQUENCY;

/// Protocol version and select plugin ID in `SLURM_WORKING_CLUSTER`, for 22.05 and 23.02 clients.
const WORKING_CLUSTER_TAIL: &str = "9728:109";

/// Returns the release of the client that submitted a batch job.
pub(super) fn client_of(launch: &BatchJobLaunch) -> Release {
    let version = launch.spank_job_env.iter().find_map(|entry| entry.strip_prefix(CLIENT_ENTRY));
    let client = version.and_then(|version| Release::from_version(version.parse().ok()?));
    client.unwrap_or(Release::OLDEST)
}

/// Returns the variables of a batch script.
pub(super) fn of_batch(
    local: &LocalNode<'_>,
    launch: &BatchJobLaunch,
    body: &CredentialBody,
) -> Variables {
    let client = client_of(launch);
    let mut variables = common(client, body, BATCH_STEP, launch.oom_kill_step);
    if client < Release::V23_11 {
        let cluster = local.conf.cluster_name.clone();
        let address = local.conf.controllers.first().map_or("", |host| host.addr.as_str());
        let port = local.conf.slurmctld_ports.first;
        variables.set("SLURM_NODE_ALIASES", "(null)");
        let value = format!("{cluster}:{address}:{port}:{WORKING_CLUSTER_TAIL}");
        variables.set("SLURM_WORKING_CLUSTER", value);
    }
    // slurmctld sends no term, and before 26.05 passes on the value that the submitter inherited.
    if term_of(&launch.spank_job_env) == 0 && client < Release::V26_05 {
        variables.unset("SLURM_TASKS_PER_NODE");
    }
    let frequency = [launch.cpu_freq_min, launch.cpu_freq_max, launch.cpu_freq_gov];
    crate::cpu_frequency::export(frequency, &mut variables);
    variables.set_some("SLURM_OVERCOMMIT", (launch.overcommit != 0).then_some(1));
    variables
}

/// Returns the variables that all tasks of a step share, except those of devices and CPU binding.
pub(super) fn of_step(
    local: &LocalNode<'_>,
    request: StepRequest<'_>,
    oom_kill_step: bool,
) -> Variables {
    let StepRequest { launch, credential: body, release: client, .. } = request;
    let step = launch.step_id.step_id;
    let mut variables = common(client, body, step, oom_kill_step);
    if client >= Release::V23_02 {
        let start = Time::from_secs(body.job_start_time.0);
        let end = Some(body.job_end_time.0).filter(|end| *end != 0).map(Time::from_secs);
        variables.set("SLURM_JOB_START_TIME", start.secs());
        variables.set("SLURM_JOB_END_TIME", end_told(start, end).secs());
    }
    let default = local.conf.text("GpuFreqDef");
    let default =
        (!default.is_empty() && step != INTERACTIVE_STEP).then(|| format!("gpu:{default}"));
    variables.set_some("SLURMD_TRES_FREQ", launch.tres_freq.clone().or(default));
    variables.set_some(crate::imex::VARIABLE, crate::imex::granted(body, &local.node.name));
    variables.set_some(STEP_FREQUENCY, launch.acctg_freq.as_ref().filter(|it| !it.is_empty()));
    let frequency = [launch.cpu_freq_min, launch.cpu_freq_max, launch.cpu_freq_gov];
    crate::cpu_frequency::export(frequency, &mut variables);
    super::memory::export(launch, &mut variables);
    variables
}

/// Returns the variables that scripts and steps have in common.
fn common(client: Release, body: &CredentialBody, step: u32, oom_kill_step: bool) -> Variables {
    let mut variables = Variables::default();
    variables.unset("SLURM_CONF_SERVER");
    if client >= Release::V23_02 {
        let licenses = body.job_licenses.as_ref().filter(|licenses| !licenses.is_empty());
        variables.set_some("SLURM_JOB_LICENSES", licenses);
    }
    if client >= Release::V24_11 {
        variables.set("SLURM_OOM_KILL_STEP", u8::from(oom_kill_step));
    }
    if client >= Release::V26_05 {
        variables.set("SLURM_JOB_SLUID", sluid_text(body.step_id.sluid));
        // The IDs of the batch and interactive steps are shown as negative numbers.
        variables.set("SLURM_STEP_ID", step.cast_signed());
        variables.set("SLURM_STEPID", step.cast_signed());
    }
    variables
}

/// Returns `environment` with the entries of `own` added, replacing those of the same name.
pub fn with_overrides(environment: &[String], own: Vec<String>) -> Vec<String> {
    let name = |entry: &String| entry.split('=').next().unwrap_or_default().to_owned();
    let names: Vec<String> = own.iter().map(name).collect();
    let kept = environment.iter().filter(|entry| !names.contains(&name(entry)));
    kept.cloned().chain(own).collect()
}
