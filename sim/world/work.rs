//! `spawn_blocking` work, such as a scheduling pass. It runs on the simulation thread but takes
//! virtual time, so its input may be stale when the result arrives.

use super::{MICRO, Nanos, log_uniform, wait, with};

/// Duration of blocking work.
#[derive(Clone, Copy, Debug)]
pub struct Knobs {
    /// Lower bound.
    pub min: Nanos,
    /// Upper bound; durations are log-uniform.
    pub max: Nanos,
}

impl Default for Knobs {
    fn default() -> Self {
        Self { min: 100 * MICRO, max: 20_000 * MICRO }
    }
}

/// Runs `work` after a random delay.
pub(crate) async fn beside<T>(work: impl FnOnce() -> T) -> T {
    let takes = with(|w| {
        let Knobs { min, max } = w.work_knobs;
        log_uniform(min, max, &mut w.rng.work)
    });
    wait(takes).await;
    work()
}
