//! Samples this node's GPUs for its step daemons, and drains the node when it loses a device.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_conf::Detect;
use flurm_ctld::idle_gpus::{Idleness, NodeReport};
use flurm_node::gpus::{GpuSample, IdleTracker};
use flurm_node::usage::gather_interval_s;
use flurm_rt::{AsyncRuntime, Clock, Env, Fs};

use super::gres::{self, Inventory};
use super::{detect, gpu_sampler};
use crate::node::job::prolog;
use crate::node::register;
use crate::node::state::NodeDaemon;
use crate::spool::gpus;
use crate::task::detach;

/// The longest time between two checks, seconds.
const INTERVAL_MAX_S: u64 = 30;

/// The monitor's state in the daemon.
#[derive(Default)]
pub(crate) struct DeviceMonitor {
    is_started: AtomicBool,
    idle: Mutex<IdleTracker>,
}

/// Starts the checks once the node has GRES, which a reconfiguration may give it.
pub(crate) fn start<E: Env>(daemon: &NodeDaemon<E>) {
    let has_gres =
        daemon.conf().gres.is_some() || !daemon.inventory().gres.device_files().is_empty();
    if has_gres && !daemon.devices().is_started.swap(true, Ordering::AcqRel) {
        detach::<E>(run(daemon.clone()));
    }
}

/// Checks the devices at the task interval of `JobAcctGatherFrequency`. Never returns.
async fn run<E: Env>(daemon: NodeDaemon<E>) {
    let (mut suspected, mut logged) = (None, Vec::new());
    loop {
        let inventory = daemon.inventory();
        if inventory.faults != logged {
            inventory.faults.iter().for_each(|fault| tracing::error!("GRES: {fault}"));
            logged.clone_from(&inventory.faults);
        }
        let loss = find_loss(&daemon, &inventory).await;
        if let Some(fault) = inventory.faults.first() {
            let overrides = daemon.setup().conf().slurmd_parameters.has("config_overrides");
            // Otherwise the controllers have drained the node for its registration.
            if !rescan(&daemon, &inventory).await && overrides {
                prolog::drain_with_reason(daemon.clone(), fault).await;
            }
        } else if let Some(loss) = loss.as_ref().filter(|_| loss == suspected) {
            // Asked again each time, so that resuming the node does not put it back in service.
            prolog::drain_with_reason(daemon.clone(), loss).await;
        } else if loss.is_some() && suspected.is_none() {
            // A second look tells a busy driver from a lost device.
            suspected = loss;
            E::Rt::sleep(Duration::from_secs(1)).await;
            continue;
        }
        suspected = loss;
        E::Rt::sleep(interval(&daemon).duration()).await;
    }
}

fn interval<E: Env>(daemon: &NodeDaemon<E>) -> Span {
    let seconds = gather_interval_s(daemon.setup().conf().text("JobAcctGatherFrequency"));
    Span::secs(if seconds == 0 { INTERVAL_MAX_S } else { seconds.min(INTERVAL_MAX_S) })
}

/// How long the GPUs have been idle. One without a recent measurement is left out.
pub(crate) fn idle_gpus<E: Env>(daemon: &NodeDaemon<E>) -> NodeReport {
    let (inventory, now) = (daemon.inventory(), daemon.env().clock().monotonic());
    let tracker = daemon.devices().idle.lock();
    let measured = |(index, file)| {
        let (duration, age) = tracker.idleness(file, now)?;
        Some((index, Idleness::new(duration, age)))
    };
    inventory.gres.gpu_files().filter_map(measured).collect()
}

/// Registers again if more of the configured devices are present now, and returns whether it has.
async fn rescan<E: Env>(daemon: &NodeDaemon<E>, before: &Inventory) -> bool {
    let has_changed = daemon.reload_gres().await.is_ok() && daemon.inventory().gres != before.gres;
    if has_changed {
        register::register_now(daemon.clone()).await;
    }
    has_changed
}

/// Takes a sample. Returns the reason for a drain if a device is gone.
async fn find_loss<E: Env>(daemon: &NodeDaemon<E>, inventory: &Inventory) -> Option<String> {
    let (env, root) = (daemon.env(), Path::new("/"));
    let program = daemon.stepd().with_file_name("flurmgpu");
    let detect = if inventory.detected.is_empty() { Detect::Off } else { inventory.detect };
    let answering: Vec<String> = match gpu_sampler::sample(env, detect, root, &program).await {
        Ok(Some(sample)) => share(daemon, sample, inventory).await,
        Ok(None) => {
            let found = detect::gpus(env, detect, root, &program).await;
            found.into_iter().map(|device| device.gpu.file).collect()
        }
        Err(error) => return Some(format!("the GPU driver does not respond: {error}")),
    };
    let mut lost = gres::missing_files(env, &inventory.gres).await;
    let is_lost = |file: &&String| detect != Detect::Off && !answering.contains(file);
    lost.extend(inventory.detected.iter().filter(is_lost).cloned());
    (!lost.is_empty()).then(|| format!("lost device {}", Vec::from_iter(lost).join(",")))
}

/// Stores the sample of the GPUs that the node offers, and returns their files.
async fn share<E: Env>(
    daemon: &NodeDaemon<E>,
    mut sample: GpuSample,
    inventory: &Inventory,
) -> Vec<String> {
    let (env, path) = (daemon.env(), daemon.spool().gpu_sample());
    sample.at = env.clock().wall();
    sample.devices.retain(|file, _| inventory.detected.contains(file));
    daemon.devices().idle.lock().record(&sample, env.clock().monotonic(), interval(daemon));
    sample.continue_from(&gpus::latest(env, &path).await.0.unwrap_or_default());
    if let Err(error) = env.fs().replace(&path, &sample.encode(), 0o600).await {
        tracing::warn!("could not write {}: {error}", path.display());
    }
    sample.devices.into_keys().collect()
}
