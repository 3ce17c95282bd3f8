//! Variables that tasks find with some releases only: they are told those of their client's release.

use flurm_base::Time;
use flurm_node::batch::end_told;
use flurm_rt::Env;
use flurm_wire::Release;
use flurm_wire::launch_fields::CLIENT_ENTRY;
use flurm_wire::records::{BatchJobLaunch, CredentialBody};
use flurm_wire::token::sluid_text;

use crate::node::NodeDaemon;

/// What select plugin and protocol a cluster has, for clients of 22.05 and 23.02 within its jobs.
const WORKING_CLUSTER_TAIL: &str = "9728:109";

/// For a batch script.
pub(crate) fn of_batch<E: Env>(
    daemon: &NodeDaemon<E>,
    launch: &BatchJobLaunch,
    body: &CredentialBody,
) -> Vec<String> {
    let told = launch.spank_job_env.iter().find_map(|entry| entry.strip_prefix(CLIENT_ENTRY));
    let client = told.and_then(|told| Release::from_version(told.parse().ok()?));
    let client = client.unwrap_or(Release::OLDEST);
    let mut entries = Vec::new();
    if client < Release::V23_11 {
        let cluster = daemon.setup().conf().cluster_name.clone();
        let (address, port) = daemon.setup().first_controller();
        entries.push("SLURM_NODE_ALIASES=(null)".to_owned());
        let place = format!("{cluster}:{address}:{port}:{WORKING_CLUSTER_TAIL}");
        entries.push(format!("SLURM_WORKING_CLUSTER={place}"));
    }
    if client >= Release::V23_02 {
        entries.extend(licenses(body));
    }
    if client >= Release::V24_11 {
        entries.push(out_of_memory(launch.oom_kill_step));
    }
    if client >= Release::V26_05 {
        entries.push(format!("SLURM_JOB_SLUID={}", sluid_text(body.step_id.sluid)));
        // The number of the batch step, as signed.
        entries.extend(["SLURM_STEP_ID=-5".to_owned(), "SLURM_STEPID=-5".to_owned()]);
    }
    entries
}

/// For the tasks of a step; all end together where one lacks memory, or not.
pub(crate) fn of_step(client: Release, body: &CredentialBody, ends_together: bool) -> Vec<String> {
    let mut entries = Vec::new();
    if client >= Release::V23_02 {
        let start = Time::from_secs(body.job_start_time.0);
        let end = Some(body.job_end_time.0).filter(|end| *end != 0).map(Time::from_secs);
        entries.push(format!("SLURM_JOB_START_TIME={}", start.secs()));
        entries.push(format!("SLURM_JOB_END_TIME={}", end_told(start, end).secs()));
        entries.extend(licenses(body));
    }
    if client >= Release::V24_11 {
        entries.push(out_of_memory(ends_together));
    }
    entries
}

fn licenses(body: &CredentialBody) -> Option<String> {
    let licenses = body.job_licenses.as_ref().filter(|licenses| !licenses.is_empty())?;
    Some(format!("SLURM_JOB_LICENSES={licenses}"))
}

fn out_of_memory(ends_together: bool) -> String {
    format!("SLURM_OOM_KILL_STEP={}", u8::from(ends_together))
}
