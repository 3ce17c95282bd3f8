//! Starts this release on the stores of one before 0.4.0, first on one controller and then on all.

use std::collections::BTreeMap;

use flurm_host::admin::health;
use flurm_host::controller::LEGACY_COPY;
use flurm_model::{CLUSTER_VERSION_OLDEST, Command, FORMAT_VERSION, Operation, is_legacy_format};
use flurm_raft::{Archive, Archived};
use serde::Deserialize;

use super::{Admin, host_name, text, until};
use crate::cluster::CONTROLLER;
use crate::spec::SpanRange;
use crate::workload::{ClientContext, Workload, percent};
use crate::world::history::History;
use crate::world::{self, MachineId, TaskFuture};

/// The cluster versions that releases 0.1.0, 0.2.0 and 0.3.0 leave behind.
const RELEASED: [u8; 3] = [17, 19, 26];
/// Delay of a kill or a power loss after a start; about the duration of the copy.
const COPY_TIME: SpanRange = SpanRange::micros(0, 30_000);
/// The same for the election, the finalization and the snapshot.
const CONVERSION_TIME: SpanRange = SpanRange::micros(0, 1_500_000);

/// Converts the stores of a cluster that begins on an earlier release.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct ConvertStore {
    /// How often a controller is killed, or loses power, during the conversion.
    #[serde(default)]
    interruptions: u8,
}

/// The version at which this run begins. Seeds take turns, so that a short range covers them all.
fn old_version() -> u8 {
    let seed = world::with(|w| w.seed());
    RELEASED[(seed % RELEASED.len() as u64) as usize]
}

/// Reads the log in a machine's directory `copy`, or else the one in its data directory.
fn commands(machine: MachineId, copy: bool) -> Result<Vec<Vec<u8>>, String> {
    let files = world::with(|w| w.machine(machine).disk.files()).into_iter();
    let files: BTreeMap<String, Vec<u8>> = files
        .filter(|(path, _)| path.parent().is_some_and(|dir| dir.ends_with(LEGACY_COPY)) == copy)
        .filter_map(|(path, bytes)| Some((path.file_name()?.to_str()?.to_owned(), bytes)))
        .filter(|(name, _)| name.starts_with("log-"))
        .collect();
    let commands = Archive::read(&files).map_err(text)?.entries.into_iter().filter_map(|entry| {
        match entry.what {
            Archived::Command(bytes) => Some(bytes.to_vec()),
            Archived::Blank | Archived::Members(_) => None,
        }
    });
    Ok(commands.collect())
}

fn configures(entry: &[u8]) -> bool {
    matches!(Command::decode(entry), Ok(it) if matches!(it.operation, Operation::Configure { .. }))
}

/// Waits until every controller has stored and applied the earlier release's configuration.
async fn await_old_cluster(admin: &Admin, stage: &str) -> Result<(), String> {
    until(&format!("{stage}, the cluster must have its old version"), async || {
        let health = health::survey(&admin.client).await;
        for (member, machine) in health.controllers.iter().zip(&admin.cluster.controllers) {
            let version = member.status.as_ref().map(|status| status.cluster_version);
            let log = commands(*machine, false)?;
            if version != Some(old_version()) || !log.iter().any(|entry| configures(entry)) {
                return Err(format!("{} has version {version:?}", member.endpoint.name));
            }
        }
        Ok(())
    })
    .await
}

impl ConvertStore {
    async fn interrupt(admin: &mut Admin) {
        let (_, machine) = admin.pick_controller();
        let time = if percent(&mut admin.ctx.rng, 50) { COPY_TIME } else { CONVERSION_TIME };
        admin.ctx.pause(time).await;
        if percent(&mut admin.ctx.rng, 50) {
            admin.restart(machine);
        } else {
            admin.cluster.power_off(machine);
            admin.cluster.power_on(machine);
        }
    }

    async fn run(self, admin: &mut Admin) -> Result<(), String> {
        let controllers = admin.cluster.controllers.clone();
        await_old_cluster(admin, "at first").await?;
        let (_, first) = admin.pick_controller();
        admin.cluster.install(&[first], FORMAT_VERSION);
        admin.restart(first);
        admin.ctx.pause(SpanRange::secs(1, 2)).await;
        await_old_cluster(admin, "with one new controller").await?;

        controllers.iter().for_each(|machine| admin.cluster.hold(*machine, CONTROLLER));
        // The earlier release is this code, and would have made copies of its own.
        for machine in &controllers {
            world::with(|w| {
                let disk = &mut w.machine_mut(*machine).disk;
                let paths = Vec::from_iter(disk.files().into_iter().map(|(path, _)| path));
                let mut dirs = paths.iter().filter_map(|path| path.parent());
                let Some(copy) = dirs.find(|dir| dir.ends_with(LEGACY_COPY)) else { return Ok(()) };
                disk.remove_tree(copy).and_then(|()| disk.sync_dir(copy.parent().unwrap_or(copy)))
            })
            .map_err(|error| format!("could not remove a copy: {error}"))?;
        }
        admin.cluster.install(&admin.cluster.machines(), FORMAT_VERSION);
        controllers.iter().for_each(|machine| admin.cluster.release(*machine, CONTROLLER));
        for _ in 0..self.interruptions {
            Self::interrupt(admin).await;
        }

        let version = admin.verified().await?.cluster_version;
        if version != CLUSTER_VERSION_OLDEST {
            return Err(format!("the conversion has left cluster version {version}"));
        }
        for machine in controllers {
            let (name, log) = (host_name(machine), commands(machine, true).unwrap_or_default());
            if !log.iter().any(|it| configures(it)) || !log.iter().all(|it| is_legacy_format(it)) {
                return Err(format!("{name} has no copy that the earlier release could open"));
            }
        }
        Ok(())
    }
}

impl Workload for ConvertStore {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn needs_full_world(&self) -> bool {
        true
    }

    fn first_version(&self) -> Option<u8> {
        Some(old_version())
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let what = *self;
        super::start(ctx, async move |admin: &mut Admin| what.run(admin).await)
    }

    fn check(&self, history: &History) -> Result<(), String> {
        super::check(history)
    }
}
