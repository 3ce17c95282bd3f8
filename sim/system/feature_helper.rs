//! A program for helpers.conf. It stores a mode, which the machine has from its next boot on.

use super::hooks::observe;
use crate::world::history::{Effect, History};
use crate::world::pipes::{self, Direction};
use crate::world::process::Start;
use crate::world::programs::FEATURE_HELPER;
use crate::world::{self, Nanos, TaskFuture};

/// The share of changes that the firmware loses, although the program succeeds.
const LOST: f64 = 0.15;

/// The `N` of the feature `modeN` that a node has at a time.
pub(crate) fn mode_of(history: &History, node: &str, at: Nanos) -> u64 {
    let (mut stored, mut active) = (0, 0);
    for (_, effect) in history.effects().iter().take_while(|(time, _)| *time <= at) {
        match effect {
            Effect::Observed { who, what, value } if who == node && what == FEATURE_HELPER => {
                stored = *value;
            }
            Effect::PowerLost(machine) if history.machine_name(*machine) == node => active = stored,
            _ => {}
        }
    }
    active
}

/// Returns the main task of one invocation.
pub(super) fn program(start: &Start) -> TaskFuture {
    pipes::open(start.key);
    let (key, machine) = (start.key, start.machine);
    let wanted = start.spawn.argv.get(1).and_then(|it| it.strip_prefix("mode")?.parse().ok());
    Box::pin(async move {
        let node = world::with(|w| w.machine(machine).name.clone());
        match wanted {
            Some(_) if world::with(|w| w.rng.process.chance(LOST)) => {}
            Some(mode) => observe(&node, FEATURE_HELPER, mode),
            None => {
                let mode = world::with(|w| mode_of(&w.history, &node, w.now()));
                pipes::write(key, Direction::Output, format!("mode{mode}\n").as_bytes());
            }
        }
    })
}
