//! A simulated prolog or epilog, with a random duration and occasional failures.

use crate::world::process::Start;
use crate::world::{self, MILLI, TaskFuture};

/// Returns the main task of one invocation.
pub(super) fn program(start: &Start) -> Option<TaskFuture> {
    // Node prologs and epilogs get no arguments.
    let words: Vec<u64> = start.spawn.argv.iter().skip(1).flat_map(|word| word.parse()).collect();
    let (longest_ms, percent) = match words[..] {
        [] => (2_000, 8),
        [longest_ms, percent] => (longest_ms, percent),
        _ => return None,
    };
    let key = start.key;
    Some(Box::pin(async move {
        let (takes, fails) = world::with(|w| {
            (w.rng.process.range(0..=longest_ms * MILLI), w.rng.process.below(100) < percent)
        });
        world::wait(takes).await;
        world::with(|w| {
            if let Some(process) = w.processes.get_mut(key) {
                process.leaves = u8::from(fails);
            }
        });
    }))
}
