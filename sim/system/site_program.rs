//! A simulated prolog or epilog, with a random duration and occasional failures.

use crate::world::evidence::ProgramRun;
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
    let value = |name| start.spawn.environment.iter().find_map(|entry| entry.strip_prefix(name));
    let context = value("SLURM_SCRIPT_CONTEXT=").unwrap_or_default().to_owned();
    let job = value("SLURM_JOB_ID=").and_then(|it| it.parse().ok()).unwrap_or(0);
    let (key, machine) = (start.key, start.machine);
    Some(Box::pin(async move {
        let (takes, fails) = world::with(|w| {
            (w.rng.process.range(0..=longest_ms * MILLI), w.rng.process.below(100) < percent)
        });
        let started = world::with(|w| w.now());
        world::wait(takes).await;
        world::with(|w| {
            let run =
                ProgramRun { context, job, machine, started, ended: w.now(), has_failed: fails };
            w.history.evidence.programs.push(run);
            if let Some(process) = w.processes.get_mut(key) {
                process.leaves = u8::from(fails);
            }
        });
    }))
}
