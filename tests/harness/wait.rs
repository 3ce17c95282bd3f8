//! Polling for a condition with a timeout.

use std::fmt::Debug;
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// Default timeout. It only detects hangs, so it is far above what a loaded machine needs.
pub const PATIENCE: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_millis(50);
/// The pause grows with the wait, up to this: most probes start a client, which costs CPU time.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Waits for the next multiple of `period` since the epoch if it is less than `margin` away, so that
/// the next `margin` lies within one period.
pub fn avoid_turn_of(period: Duration, margin: Duration) {
    let now = UNIX_EPOCH.elapsed().expect("the clock is after the epoch");
    let left = period - Duration::from_secs(now.as_secs() % period.as_secs());
    if left <= margin {
        sleep(left);
    }
}

/// Waits for midnight UTC if it is near: controllers then reset the counters of `sdiag`.
pub fn avoid_midnight() {
    avoid_turn_of(Duration::from_hours(24), Duration::from_mins(2));
}

/// Polls until `probe` returns `Ok`; panics with its last `Err` after [`PATIENCE`].
pub fn eventually<T, E: Debug>(what: &str, probe: impl FnMut() -> Result<T, E>) -> T {
    let parse = |text: String| Duration::from_secs(text.parse().expect("FLURM_PATIENCE: seconds"));
    eventually_within(std::env::var("FLURM_PATIENCE").map_or(PATIENCE, parse), what, probe)
}

/// Like [`eventually`], with an explicit timeout.
pub fn eventually_within<T, E: Debug>(
    patience: Duration,
    what: &str,
    mut probe: impl FnMut() -> Result<T, E>,
) -> T {
    let started = Instant::now();
    loop {
        match probe() {
            Ok(value) => return value,
            Err(last) if started.elapsed() > patience => {
                panic!("not within {patience:?}: {what}; last seen: {last:?}")
            }
            Err(_) => sleep((started.elapsed() / 4).clamp(PAUSE, PAUSE_MAX)),
        }
    }
}
