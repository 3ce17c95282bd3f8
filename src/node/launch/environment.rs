//! Environment overrides, and variables that depend on the client's Slurm release.

use flurm_base::Time;
use flurm_wire::Release;
use flurm_wire::launch_fields::CLIENT_ENTRY;
use flurm_wire::records::{BatchJobLaunch, CredentialBody};
use flurm_wire::token::sluid_text;

use super::LocalNode;
use crate::batch::end_told;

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
) -> Vec<String> {
    let client = client_of(launch);
    let mut entries = Vec::new();
    if client < Release::V23_11 {
        let cluster = local.conf.cluster_name.clone();
        let address = local.conf.controllers.first().map_or("", |host| host.addr.as_str());
        let port = local.conf.slurmctld_ports.first;
        entries.push("SLURM_NODE_ALIASES=(null)".to_owned());
        let value = format!("{cluster}:{address}:{port}:{WORKING_CLUSTER_TAIL}");
        entries.push(format!("SLURM_WORKING_CLUSTER={value}"));
    }
    if client >= Release::V23_02 {
        entries.extend(licenses(body));
    }
    if client >= Release::V24_11 {
        entries.push(out_of_memory(launch.oom_kill_step));
    }
    if client >= Release::V26_05 {
        entries.push(format!("SLURM_JOB_SLUID={}", sluid_text(body.step_id.sluid)));
        // The batch step's ID as a signed integer.
        entries.extend(["SLURM_STEP_ID=-5".to_owned(), "SLURM_STEPID=-5".to_owned()]);
    }
    entries
}

/// Returns the variables of a step's tasks.
pub(super) fn of_step(client: Release, body: &CredentialBody, oom_kill_step: bool) -> Vec<String> {
    let mut entries = Vec::new();
    if client >= Release::V23_02 {
        let start = Time::from_secs(body.job_start_time.0);
        let end = Some(body.job_end_time.0).filter(|end| *end != 0).map(Time::from_secs);
        entries.push(format!("SLURM_JOB_START_TIME={}", start.secs()));
        entries.push(format!("SLURM_JOB_END_TIME={}", end_told(start, end).secs()));
        entries.extend(licenses(body));
    }
    if client >= Release::V24_11 {
        entries.push(out_of_memory(oom_kill_step));
    }
    entries
}

fn licenses(body: &CredentialBody) -> Option<String> {
    let licenses = body.job_licenses.as_ref().filter(|licenses| !licenses.is_empty())?;
    Some(format!("SLURM_JOB_LICENSES={licenses}"))
}

fn out_of_memory(oom_kill_step: bool) -> String {
    format!("SLURM_OOM_KILL_STEP={}", u8::from(oom_kill_step))
}

/// Returns `environment` with the entries of `own` added, replacing those of the same name.
pub fn with_overrides(environment: &[String], own: Vec<String>) -> Vec<String> {
    let name = |entry: &String| entry.split('=').next().unwrap_or_default().to_owned();
    let names: Vec<String> = own.iter().map(name).collect();
    let kept = environment.iter().filter(|entry| !names.contains(&name(entry)));
    kept.cloned().chain(own).collect()
}
