//! The simulated `FenceProgram`: a power cycle through an unreliable management controller.

use crate::cluster;
use crate::world::process::Start;
use crate::world::{self, MILLI, SECOND, TaskFuture};

/// Returns the main task of one invocation.
pub(super) fn program(start: &Start) -> Option<TaskFuture> {
    let [_, percent, linger @ .., node] = &start.spawn.argv[..] else { return None };
    let linger_s: u64 = linger.first().map_or(Some(0), |secs| secs.parse().ok())?;
    let (percent, node, key) = (percent.parse::<u64>().ok()?, node.clone(), start.key);
    Some(Box::pin(async move {
        let (takes, off_for, fails) = world::with(|w| {
            let rng = &mut w.rng.process;
            (
                rng.range(0..=3_000 * MILLI),
                rng.range(SECOND..=20 * SECOND),
                rng.below(100) < percent,
            )
        });
        world::wait(takes / 2).await;
        let machine = world::with(|w| w.machine_named(&node)).filter(|_| !fails);
        if let (Some(cluster), Some(machine)) = (cluster::current(), machine) {
            cluster.power_off(machine);
            let again = cluster.clone();
            cluster.begin(off_for, move || again.power_on(machine));
        }
        world::wait(takes / 2 + linger_s * SECOND).await;
        world::with(|w| {
            if let Some(process) = w.processes.get_mut(key) {
                process.leaves = u8::from(fails);
            }
        });
    }))
}
