//! The stand-in for slurmctld's job state, and the check of it with which flurmctld starts.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use flurm_ctld::Identity;
use flurm_host::ProcessIdentity;
use flurm_host::admin::health;
use flurm_host::controller::recovery::{SLURM_JOB_STATE, Stopped};

use super::{Admin, host_name, local, until};
use crate::cluster::Cluster;
use crate::system::CONF;
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::history::Effect;
use crate::world::ident::SLURM;
use crate::world::{self, MachineId, Nanos};

/// Part of the error of a controller without state.
pub(super) const NOT_IMPORTED: &str = "Run `flurm migrate import`";
/// Part of the error after an interrupted import.
pub(super) const INTERRUPTED: &str = "was interrupted; run it again";
/// Part of the error after the job state has changed.
pub(super) const RAN_AGAIN: &str = "slurmctld has run since";

/// Prefix of the observation that a controller has exited beside a job state. Its error follows.
const EXITED: &str = "exited: ";
const STATE_SAVE_LOCATION: &str = "/var/lib/flurm";

pub(super) fn slurm_user() -> ProcessIdentity {
    Identity { uid: SLURM.0, gid: SLURM.1 }.into()
}

fn job_state() -> PathBuf {
    Path::new(STATE_SAVE_LOCATION).join(SLURM_JOB_STATE)
}

fn has_job_state(machine: MachineId) -> bool {
    world::with(|w| w.machine_mut(machine).disk.peek(&job_state()).is_ok())
}

/// Writes slurmctld's `nth` job state on every controller, as a shared directory would show it.
pub(super) fn save_job_state(cluster: &Cluster, nth: u8) {
    for machine in &cluster.controllers {
        let saved = world::with(|w| w.machine_mut(*machine).disk.install(&job_state(), &[nth]));
        saved.expect("the disk has room for the file");
    }
}

/// Runs the check that precedes the controller in flurmctld's `main`.
pub(crate) async fn check_ownership(place: ProcessRef) -> Result<(), String> {
    if !has_job_state(place.machine) {
        return Ok(());
    }
    let refusal = Arc::new(OnceLock::<String>::new());
    let shared = Arc::clone(&refusal);
    let check = local::task(async move {
        let own = slurm_user();
        if let Ok(stopped) = Stopped::open(SimEnv::new(place), CONF.as_ref(), &own, None).await
            && let Err(error) = stopped.check_ownership(&own).await
        {
            shared.get_or_init(|| error.to_string());
        }
    });
    check.await;
    refusal.get().cloned().map_or(Ok(()), Err)
}

/// Records the error with which a controller exited, if there is a job state.
pub(crate) fn note_refusal(machine: MachineId, reason: &str) {
    if has_job_state(machine) {
        let (who, what) = (host_name(machine), format!("{EXITED}{reason}"));
        world::with(|w| w.history.push(w.now(), Effect::Observed { who, what, value: 0 }));
    }
}

/// Waits until the controller on `machine` has exited after `since`, and returns its error; or
/// until any controller serves a state.
pub(super) async fn wait_for_start(
    admin: &Admin,
    machine: MachineId,
    since: Nanos,
) -> Result<Option<String>, String> {
    let host = host_name(machine);
    let error = |(at, effect): &(Nanos, Effect)| match effect {
        Effect::Observed { who, what, .. } if *at >= since && *who == host => {
            what.strip_prefix(EXITED).map(str::to_owned)
        }
        _ => None,
    };
    until(&format!("{host} must serve or exit"), async || {
        if let Some(error) = world::with(|w| w.history.effects().iter().find_map(error)) {
            return Ok(Some(error));
        }
        let health = health::survey(&admin.client).await;
        let mut reports = health.controllers.iter().flat_map(|member| &member.status);
        if reports.any(|status| status.applied > 0) {
            Ok(None)
        } else {
            Err("it does neither".to_owned())
        }
    })
    .await
}

/// Waits until the controller on `machine` has refused to start with an error that contains `text`.
pub(super) async fn expect_refusal(
    admin: &Admin,
    machine: MachineId,
    since: Nanos,
    text: &str,
) -> Result<(), String> {
    match wait_for_start(admin, machine, since).await? {
        Some(error) if error.contains(text) => Ok(()),
        other => Err(format!("{} must refuse with \"{text}\": {other:?}", host_name(machine))),
    }
}
