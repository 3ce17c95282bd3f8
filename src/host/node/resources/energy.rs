//! Samples this node's energy counters (`acct_gather_energy/rapl`). As in Slurm, a step is charged
//! the whole node's energy while it runs.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_node::energy::{Counter, Meter, counts, joules};
use flurm_rt::{AsyncRuntime, Clock, Env, Fs, Mutex as _};
use flurm_wire::records::Energy;

use crate::node::state::NodeDaemon;
use crate::spool::{AttemptDir, RECORD_MAX};

/// Short enough that no counter wraps twice; at full power a wrap takes minutes.
const READ_EVERY: Duration = Duration::from_secs(60);
/// Maximum number of powercap zones.
const ZONES_MAX: usize = 1_024;
/// Largest file of a counter, bytes.
const TEXT_MAX: usize = 256;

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
    if counters(&daemon, &dir).await.is_empty() {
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

/// Stores the meter reading at the start of a step.
pub(crate) async fn mark<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) {
    let Some(meter) = read(daemon).await else { return };
    let text = meter.total().to_string();
    if let Err(error) = daemon.env().fs().put(&dir.energy(), text.as_bytes(), 0o600).await {
        tracing::warn!("could not record a step's initial energy reading: {error}");
    }
}

/// Returns the joules used since [`mark`]; `None` without a stored reading.
pub(crate) async fn since<E: Env>(daemon: &NodeDaemon<E>, dir: &AttemptDir) -> Option<u64> {
    let meter = read(daemon).await?;
    let text = daemon.env().fs().read(&dir.energy(), TEXT_MAX).await.ok()?;
    Some(joules(std::str::from_utf8(&text).ok()?.parse().ok()?, meter.total()))
}

async fn read<E: Env>(daemon: &NodeDaemon<E>) -> Option<Meter> {
    if !daemon.gauge().works.load(Ordering::Acquire) {
        return None;
    }
    let counters = counters(daemon, &daemon.setup().energy_counters()).await;
    let mut meter = daemon.gauge().meter.lock().await;
    meter.take(daemon.env().clock().wall(), daemon.booted(), &counters);
    Some(meter.clone())
}

async fn counters<E: Env>(daemon: &NodeDaemon<E>, dir: &Path) -> Vec<Counter> {
    let fs = daemon.env().fs();
    let mut counters = Vec::new();
    for zone in fs.list(dir).await.unwrap_or_default().into_iter().take(ZONES_MAX) {
        let file = |name: &str| -> PathBuf { dir.join(&zone.name).join(name) };
        let text = async |name: &str| -> Option<String> {
            let bytes = fs.read(&file(name), TEXT_MAX).await.ok()?;
            Some(String::from_utf8_lossy(&bytes).trim().to_owned())
        };
        if !text("name").await.is_some_and(|name| counts(&zone.name, &name)) {
            continue;
        }
        let used = text("energy_uj").await.and_then(|used| used.parse().ok());
        let range = text("max_energy_range_uj").await.and_then(|range| range.parse().ok());
        let Some((used, range)) = used.zip(range) else { continue };
        counters.push(Counter { zone: zone.name, used, range });
    }
    counters
}
