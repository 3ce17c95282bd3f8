//! Samples this node's GPUs for its step daemons, and drains the node when it loses a device.

use std::path::Path;
use std::time::Duration;

use flurm_conf::Detect;
use flurm_node::gpus::GpuSample;
use flurm_node::usage::gather_interval_s;
use flurm_rt::{AsyncRuntime, Clock, Env, Fs};

use super::gres::{self, Inventory};
use super::{detect, gpu_sampler};
use crate::node::job::prolog;
use crate::node::register;
use crate::node::state::NodeDaemon;
use crate::spool::gpus;

/// The longest time between two checks, seconds.
const INTERVAL_MAX_S: u64 = 30;

/// Checks the devices at the task interval of `JobAcctGatherFrequency`. Never returns.
pub(crate) async fn run<E: Env>(daemon: NodeDaemon<E>) {
    let (mut suspected, mut logged) = (None, Vec::new());
    while daemon.conf().gres.is_some() {
        let inventory = daemon.inventory();
        if inventory.faults != logged {
            inventory.faults.iter().for_each(|fault| tracing::error!("GRES: {fault}"));
            logged.clone_from(&inventory.faults);
        }
        let loss = find_loss(&daemon, &inventory).await;
        if let Some(fault) = inventory.faults.first() {
            let overrides = daemon.setup().conf().slurmd_parameters.has("config_overrides");
            // Otherwise the controllers have drained the node for its registration.
            if !look_again(&daemon, &inventory).await && overrides {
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
        let seconds = gather_interval_s(daemon.setup().conf().text("JobAcctGatherFrequency"));
        let seconds = if seconds == 0 { INTERVAL_MAX_S } else { seconds.min(INTERVAL_MAX_S) };
        E::Rt::sleep(Duration::from_secs(seconds)).await;
    }
}

/// Registers again if more of the configured devices are present now, and returns whether it has.
async fn look_again<E: Env>(daemon: &NodeDaemon<E>, before: &Inventory) -> bool {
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
        Err(error) => return Some(format!("the GPU driver does not answer: {error}")),
    };
    let mut lost = gres::missing_files(env, &inventory.gres).await;
    lost.extend(inventory.detected.iter().filter(|file| !answering.contains(file)).cloned());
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
    sample.continue_from(&gpus::latest(env, &path).await.0.unwrap_or_default());
    if let Err(error) = env.fs().replace(&path, &sample.encode(), 0o600).await {
        tracing::warn!("could not write {}: {error}", path.display());
    }
    sample.devices.into_keys().collect()
}
