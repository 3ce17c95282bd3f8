//! The energy of this node (`AcctGatherEnergyType=acct_gather_energy/rapl`): of the machine while a step
//! runs, as in Slurm, not of the step alone.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flurm_node::energy::{Counter, Meter, counts, joules};
use flurm_rt::{AsyncRuntime, Clock, Env, Fs, Mutex as _};
use flurm_wire::records::Energy;

use crate::node::NodeDaemon;
use crate::spool::{AttemptFolder, RECORD_MAX};

/// Often enough that no counter begins again twice in between: a processor at its limit takes minutes.
const READ_EVERY: Duration = Duration::from_secs(60);
/// Zones that are looked at.
const ZONES_MAX: usize = 1_024;
/// Largest file of a counter, bytes.
const TEXT_MAX: usize = 256;

/// The meter of a node daemon, if its node has one.
pub(crate) struct Gauge<E: Env> {
    meter: <E::Rt as AsyncRuntime>::Mutex<Meter>,
    works: AtomicBool,
}

impl<E: Env> Default for Gauge<E> {
    fn default() -> Self {
        let meter = <E::Rt as AsyncRuntime>::Mutex::new(Meter::default());
        Self { meter, works: AtomicBool::new(false) }
    }
}

/// Reads the counters for as long as the daemon lives.
pub(crate) async fn run<E: Env>(daemon: NodeDaemon<E>) {
    if !daemon.setup().gathers_energy() {
        return;
    }
    let (fs, path) = (daemon.env().fs(), daemon.spool().energy());
    if let Ok(bytes) = fs.read(&path, RECORD_MAX).await {
        match Meter::decode(&bytes) {
            Ok(meter) => *daemon.gauge().meter.lock().await = meter,
            Err(text) => tracing::warn!("energy is counted anew: {}: {text}", path.display()),
        }
    }
    let folder = daemon.setup().energy_counters();
    if counters(&daemon, &folder).await.is_empty() {
        tracing::error!(
            "energy cannot be measured: no counter of a processor in {}",
            folder.display()
        );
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

/// What the node has used, as of now; `None` where nothing is measured.
pub(crate) async fn now<E: Env>(daemon: &NodeDaemon<E>) -> Option<Energy> {
    Some(read(daemon).await?.energy(daemon.started()))
}

/// Writes down where the meter stands when something begins in this folder.
pub(crate) async fn mark<E: Env>(daemon: &NodeDaemon<E>, folder: &AttemptFolder) {
    let Some(meter) = read(daemon).await else { return };
    let text = meter.total().to_string();
    if let Err(error) = daemon.env().fs().put(&folder.energy(), text.as_bytes(), 0o600).await {
        tracing::warn!("the energy of a step will not be known: {error}");
    }
}

/// Joules since that was written; `None` where it was not.
pub(crate) async fn since<E: Env>(daemon: &NodeDaemon<E>, folder: &AttemptFolder) -> Option<u64> {
    let meter = read(daemon).await?;
    let text = daemon.env().fs().read(&folder.energy(), TEXT_MAX).await.ok()?;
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

async fn counters<E: Env>(daemon: &NodeDaemon<E>, folder: &Path) -> Vec<Counter> {
    let fs = daemon.env().fs();
    let mut counters = Vec::new();
    for zone in fs.list(folder).await.unwrap_or_default().into_iter().take(ZONES_MAX) {
        let file = |name: &str| -> PathBuf { folder.join(&zone.name).join(name) };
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
