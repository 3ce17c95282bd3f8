//! Reads this node's energy counters, for the node daemon and the step daemons.

use std::path::{Path, PathBuf};

use flurm_base::Time;
use flurm_node::energy::{Counter, Meter, counts, joules};
use flurm_rt::{Clock, Env, Fs};

use crate::setup::Setup;
use crate::spool::{AttemptDir, RECORD_MAX, gpus};

/// Maximum number of powercap zones.
const ZONES_MAX: usize = 1_024;
/// Largest file of a counter, bytes.
const TEXT_MAX: usize = 256;

/// Returns the joules used since a step's launch, by advancing the meter that the node daemon last
/// stored. `None` if energy is not measured.
pub(crate) async fn of_step<E: Env>(setup: &Setup<E>, dir: &AttemptDir) -> Option<u64> {
    if !setup.gathers_energy() {
        return None;
    }
    let env = setup.env();
    if setup.gathers_gpu_energy() {
        return gpus::joules_since_mark(env, dir).await;
    }
    let mut meter = Meter::decode(&env.fs().read(&dir.meter(), RECORD_MAX).await.ok()?).ok()?;
    let counters = counters(env, &setup.energy_counters()).await;
    // No step outlives a reboot, so the earliest boot time keeps the meter from resetting.
    meter.take(env.clock().wall(), Time::default(), &counters);
    since_mark(env, dir, &meter).await
}

/// Returns the joules between the reading stored at a step's launch and `meter`.
pub(crate) async fn since_mark<E: Env>(env: &E, dir: &AttemptDir, meter: &Meter) -> Option<u64> {
    let text = env.fs().read(&dir.energy(), TEXT_MAX).await.ok()?;
    Some(joules(std::str::from_utf8(&text).ok()?.parse().ok()?, meter.total()))
}

/// Reads the counters of the powercap zones in `dir`.
pub(crate) async fn counters<E: Env>(env: &E, dir: &Path) -> Vec<Counter> {
    let fs = env.fs();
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
