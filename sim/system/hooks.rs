//! The simulated `RebootProgram`, `MailProg` and trigger program.

use crate::cluster;
use crate::world::history::Effect;
use crate::world::process::Start;
use crate::world::programs::{MAIL_PROGRAM, NODE_REBOOT, TRIGGER_PROGRAM};
use crate::world::trace::Kind;
use crate::world::{self, Event, MILLI, Nanos, SECOND, TaskFuture};

/// Records an action of a program in the history and the trace.
pub(super) fn observe(who: &str, what: &str, value: u64) {
    let place = world::current().expect("a task belongs to a process");
    world::with(|w| {
        let (at, lane) = (w.now(), w.machine(place.machine).name.clone());
        w.trace.note(at, Kind::Client, [value, 0], || (lane, format!("{who}: {what} {value}")));
        w.history.push(at, Effect::Observed { who: who.into(), what: what.into(), value });
    });
}

/// Returns the main task of a trigger program.
pub(super) fn trigger(start: &Start) -> Option<TaskFuture> {
    let job = start.spawn.argv.last()?.parse().unwrap_or(0);
    Some(Box::pin(async move { observe("trigger", TRIGGER_PROGRAM, job) }))
}

/// Returns the main task of `MailProg`.
pub(super) fn mail(start: &Start) -> Option<TaskFuture> {
    let value = |name| start.spawn.environment.iter().find_map(|entry| entry.strip_prefix(name));
    let kind = value("SLURM_JOB_MAIL_TYPE=")?.to_owned();
    let job = value("SLURM_JOB_ID=")?.parse().ok()?;
    Some(Box::pin(async move { observe(&kind, MAIL_PROGRAM, job) }))
}

/// Returns the main task of a reboot. Like `shutdown -r`, it exits before the machine stops.
pub(super) fn reboot(start: &Start) -> TaskFuture {
    let machine = start.machine;
    Box::pin(async move {
        let (name, stops_after, off_for) = world::with(|w| {
            let (stop, off) = (MILLI..=500 * MILLI, SECOND..=10 * SECOND);
            (w.machine(machine).name.clone(), w.rng.process.range(stop), w.rng.process.range(off))
        });
        observe(&name, NODE_REBOOT, 0);
        later(stops_after, move |cluster| cluster.power_off(machine));
        later(stops_after + off_for, move |cluster| cluster.power_on(machine));
    })
}

fn later(delay: Nanos, act: impl FnOnce(&cluster::Cluster) + 'static) {
    let cluster = cluster::current().expect("programs run within a cluster");
    world::with(|w| w.schedule(w.now() + delay, Event::Call(Box::new(move || act(&cluster)))));
}
