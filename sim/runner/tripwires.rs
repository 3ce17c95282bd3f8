//! `flurm-sim check-tripwires`: triggers each tripwire inside a minimal world.

use std::net::IpAddr;

use super::Exit;
use crate::engine::Engine;
use crate::world::World;

fn stopped(reach: impl FnOnce() + 'static) -> bool {
    let mut world = World::new(1, false);
    world.add_machine("alone", IpAddr::from([10, 0, 0, 1]), 1, 1);
    let (_, result) = Engine::Own.run(world, move || Box::pin(async move { reach() }));
    result.is_err_and(|text| text.contains("the simulation used"))
}

/// Checks that using the clock, entropy or a thread fails the simulation.
pub(super) fn check() -> Exit {
    let checks: [(&str, fn()); 3] = [
        ("clock", || {
            let _now = std::time::Instant::now();
        }),
        ("entropy", || {
            // The first `RandomState` of a thread draws its keys.
            let _keys = std::hash::RandomState::new();
        }),
        ("thread", || drop(std::thread::spawn(|| {}))),
    ];
    let mut exit = Exit::Fine;
    for (what, reach) in checks {
        let held = std::thread::scope(|scope| scope.spawn(|| stopped(reach)).join());
        let held = held.unwrap_or(false);
        let verdict = if held { "stopped" } else { "NOT stopped" };
        println!("{verdict}: the {what}");
        if !held {
            exit = Exit::Nondeterminism;
        }
    }
    exit
}
