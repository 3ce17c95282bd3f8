//! `spawn_blocking` work, such as a scheduling pass. It runs on the simulation thread but takes
//! virtual time, so its input may be stale when the result arrives.

use super::history::Effect;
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

/// The observation of the operations that costly work has counted.
pub(crate) const OPERATIONS: &str = "operations of blocking work";
/// Work of more operations takes [`OPERATION_TIME`] for each, beyond the random delay.
const OPERATIONS_FREE: u64 = 1_000_000;
const OPERATION_TIME: Nanos = 200;

/// Runs `work` after a random delay.
pub(crate) async fn beside<T>(work: impl FnOnce() -> T) -> T {
    let takes = with(|w| {
        let Knobs { min, max } = w.work_knobs;
        log_uniform(min, max, &mut w.rng.work)
    });
    wait(takes).await;
    let before = flurm_base::work::counted();
    let result = work();
    let value = flurm_base::work::counted() - before;
    if value > OPERATIONS_FREE {
        let observed = Effect::Observed { who: String::new(), what: OPERATIONS.into(), value };
        with(|w| w.history.push(w.now, observed));
        wait(value * OPERATION_TIME).await;
    }
    result
}
