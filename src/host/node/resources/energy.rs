//! Samples this node's energy counters (`AcctGatherEnergyType`). As in Slurm, a step is charged
//! the whole node's energy while it runs, or that of the GPUs that it may open.

use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_node::energy::{Counter, Meter};
use flurm_rt::{AsyncRuntime, Clock, Env, Fs, Mutex as _};
use flurm_wire::records::Energy;

use crate::node::state::NodeDaemon;
use crate::spool::energy::{counters, since_mark};
use crate::spool::{AttemptDir, RECORD_MAX, gpus};

/// Short enough that no counter wraps twice; at full power a wrap takes minutes.
const READ_EVERY: Duration = Duration::from_secs(60);

/// Samples the counters periodically and persists the total.
pub(crate) async fn run<E: Env>(daemon: NodeDaemon<E>) {
    if !daemon.setup().gathers_energy() {
        return;
    }
    let (fs, path) = (daemon.env().fs(), daemon.spool().energy());
    if let Ok(bytes) = fs.read(&path, RECORD_MAX).await {
        match Meter::decode(&bytes) {
            Ok(meter) => *daemon.gauge().meter.lock().await = meter,
            Err(text) => tracing::warn!("resetting the energy meter: {}: {text}", path.display()),
        }
    }
    let dir = daemon.setup().energy_counters();
    if !daemon.setup().gathers_gpu_energy() && counters(daemon.env(), &dir).await.is_empty() {
        tracing::error!("energy cannot be measured: no RAPL counter in {}", dir.display());
        return;
    }
    daemon.gauge().works.store(true, Ordering::Release);
    loop {
        let Some(meter) = read(&daemon).await else { return };
        if let Err(error) = fs.replace(&path, &meter.encode(), 0o600).await {
            tracing::warn!("could not write {}: {error}", path.display());
        }
        E::Rt::sleep(READ_EVERY).await;
    }
}

/// Takes a sample; `None` if energy is not measured.
pub(crate) async fn now<E: Env>(daemon: &NodeDaemon<E>) -> Option<Energy> {
    Some(read(daemon).await?.energy(daemon.started()))
}

/// Stores the meter reading at the start of a step, which may not open the `denied` devices.
pub(crate) async fn mark<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir, denied: &[String]) {
    let Some(meter) = read(daemon).await else { return };
    let text = match daemon.setup().gathers_gpu_energy() {
        true => gpus::energy_mark(daemon.env(), dir, denied).await,
        false => meter.total().to_string(),
    };
    if let Err(error) = daemon.env().fs().put(&dir.energy(), text.as_bytes(), 0o600).await {
        tracing::warn!("could not record a step's initial energy reading: {error}");
    }
}

/// Returns the joules used since [`mark`]; `None` without a stored reading.
pub(crate) async fn since<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) -> Option<u64> {
    if daemon.setup().gathers_gpu_energy() {
        return gpus::joules_since_mark(daemon.env(), dir).await;
    }
    let meter = read(daemon).await?;
    since_mark(daemon.env(), dir, &meter).await
}

async fn read<E: Env>(daemon: &NodeDaemon<E>) -> Option<Meter> {
    if !daemon.gauge().works.load(Ordering::Acquire) {
        return None;
    }
    let counters = if daemon.setup().gathers_gpu_energy() {
        let energies = gpus::energies(daemon.env(), &daemon.spool().gpu_sample()).await;
        let meter = daemon.gauge().meter.lock().await;
        // An estimate can be ahead of the next sample, which must not look like a wrap.
        let counter = |(zone, used): (String, u64)| {
            let used =
                meter.last_reading(&zone).filter(|last| last / 2 < used).unwrap_or(0).max(used);
            Counter { zone, used, range: 0 }
        };
        energies.into_iter().map(counter).collect()
    } else {
        counters(daemon.env(), &daemon.setup().energy_counters()).await
    };
    let mut meter = daemon.gauge().meter.lock().await;
    meter.take(daemon.env().clock().wall(), daemon.booted(), &counters);
    Some(meter.clone())
}
