//! Acts: concrete fault actions, with everything fixed except the identity of the leader.

use std::rc::Rc;

use flurm_base::Rng;

use super::{When, Who};
use crate::cluster::{CONTROLLER, Cluster, NODE};
use crate::world::act::Act;
use crate::world::history::Effect;
use crate::world::net::{self, Link, LinkFault};
use crate::world::process::{self, ProcKey};
use crate::world::tap::Trap;
use crate::world::{self, MachineId, Nanos, SECOND};

/// Root of the daemons' persistent state.
const DATA_DIR: &str = "/var";
/// Delay before a daemon killed by the kernel is restarted, as an init system would.
const RESTART_AFTER: Nanos = 2 * SECOND;

fn take_down(
    cluster: &Rc<Cluster>,
    machine: MachineId,
    service: &'static str,
    power: bool,
    lasts: Nanos,
) {
    let again = Rc::clone(cluster);
    if power {
        cluster.power_off(machine);
        cluster.begin(lasts, move || again.power_on(machine));
    } else {
        hold(cluster, machine, service, lasts);
    }
}

fn hold(cluster: &Rc<Cluster>, machine: MachineId, service: &str, lasts: Nanos) {
    cluster.hold(machine, service);
    let (again, service) = (Rc::clone(cluster), service.to_owned());
    cluster.begin(lasts, move || again.release(machine, &service));
}

/// Takes a controller down at its next reply to a client, and drops that reply.
fn take_down_at_reply(cluster: &Rc<Cluster>, machine: MachineId, power: bool, lasts: Nanos) {
    let later = Rc::clone(cluster);
    let action = Box::new(move || take_down(&later, machine, CONTROLLER, power, lasts));
    let trap = Trap { machine, port: cluster.client_port, swallow: true, action };
    world::with(|w| w.net.tap.set(trap));
}

impl Act {
    /// Injects the fault and schedules its end after `lasts`.
    pub fn happen(&self, cluster: &Rc<Cluster>, lasts: Nanos) {
        match self {
            Self::Controller { machine, who, when, power } => {
                let site = cluster.site_of(*machine);
                let targets = match who {
                    Who::Any => vec![*machine],
                    Who::Leader => vec![cluster.leader_of(site).unwrap_or(*machine)],
                    Who::All => cluster.controllers_of(site).to_vec(),
                };
                for target in targets {
                    match when {
                        When::AnyTime => take_down(cluster, target, CONTROLLER, *power, lasts),
                        When::AfterCommitBeforeReply => {
                            take_down_at_reply(cluster, target, *power, lasts);
                        }
                    }
                }
            }
            Self::Node { machine, power } => take_down(cluster, *machine, NODE, *power, lasts),
            Self::NodeDies(machine) => cluster.power_off(*machine),
            Self::Service { machine, service } => hold(cluster, *machine, service, lasts),
            Self::Links(links) => break_links(cluster, links, lasts),
            Self::IsolateLeader => {
                let Some(leader) = cluster.leader() else { return };
                break_links(
                    cluster,
                    &LinkFault::between(&[leader], &cluster.machines(), Link::CUT),
                    lasts,
                );
            }
            Self::Reset(machine) => world::with(|w| net::reset_all(w, *machine)),
            Self::Deaden(machine) => world::with(|w| net::deaden_all(w, *machine)),
            Self::Jump(machine, by_us) => world::with(|w| {
                let now = w.now();
                w.machine_mut(*machine).clock.jump(now, *by_us);
                w.compare_clocks();
            }),
            Self::Drift(machine, ppm) => drift(cluster, *machine, *ppm, lasts),
            Self::Trouble(machine, trouble) => {
                let machine = *machine;
                let number = cluster.next_number();
                world::with(|w| w.machine_mut(machine).troubles.begin(number, *trouble));
                let end = move || world::with(|w| w.machine_mut(machine).troubles.end(number));
                cluster.begin(lasts, end);
            }
            Self::Sick(sickness) => sickness.happen(cluster, lasts),
            Self::Store(fault) => fault.happen(cluster, lasts),
            Self::Daemon(fault) => fault.happen(cluster, lasts),
            Self::AtPoint(fault) => fault.arm(cluster, lasts),
            Self::Wipe(machine) => {
                take_down(cluster, *machine, CONTROLLER, true, lasts);
                world::with(|w| {
                    w.machine_mut(*machine).disk.wipe_below(DATA_DIR.as_ref());
                    w.history.push(w.now(), Effect::DiskLost(*machine));
                });
            }
            Self::Rot { machine, draw } => rot(cluster, *machine, *draw, lasts),
            Self::KillProcess { machine, only, draw } => {
                kill_process(cluster, *machine, only.as_deref(), *draw);
            }
        }
    }

    /// Describes the act. The text is part of the run's digest.
    pub fn words(&self, name: impl Fn(MachineId) -> String) -> String {
        match self {
            Self::Controller { machine, who, when, power } => {
                let target = match who {
                    Who::Any => name(*machine),
                    Who::Leader => "the leader".to_owned(),
                    Who::All => "all controllers".to_owned(),
                };
                let how = if *power { "power loss of" } else { "kill of" };
                let when = match when {
                    When::AnyTime => "",
                    When::AfterCommitBeforeReply => " at its next answer",
                };
                format!("{how} {target}{when}")
            }
            Self::Node { machine, power: true } => format!("power loss of {}", name(*machine)),
            Self::Node { machine, power: false } => format!("kill of flurmd on {}", name(*machine)),
            Self::NodeDies(machine) => format!("death of {}", name(*machine)),
            Self::Service { machine, service } => {
                format!("kill of {service} on {}", name(*machine))
            }
            Self::Links(links) => links.words(name),
            Self::IsolateLeader => "isolation of the leader".to_owned(),
            Self::Reset(machine) => format!("reset of all connections of {}", name(*machine)),
            Self::Deaden(machine) => format!("all connections of {} go dead", name(*machine)),
            Self::Jump(machine, by_us) => {
                let by_ms = by_us / 1_000;
                format!("wall clock of {} jumps by {by_ms} ms or as much back", name(*machine))
            }
            Self::Drift(machine, ppm) => format!("clocks of {} drift by {ppm} ppm", name(*machine)),
            Self::Trouble(machine, trouble) => {
                format!("trouble of {}: {}", name(*machine), trouble.words())
            }
            Self::Sick(sickness) => sickness.words(name),
            Self::Store(fault) => fault.words(name),
            Self::Daemon(fault) => fault.words(name),
            Self::AtPoint(fault) => fault.words(),
            Self::Wipe(machine) => format!("loss of the disk of {}", name(*machine)),
            Self::Rot { machine, .. } => format!("a bit on the disk of {} rots", name(*machine)),
            Self::KillProcess { machine, only, .. } => {
                let what = only.as_deref().unwrap_or("process");
                format!("the kernel kills a {what} on {}", name(*machine))
            }
        }
    }
}

fn drift(cluster: &Rc<Cluster>, machine: MachineId, ppm: i64, lasts: Nanos) {
    let before = world::with(|w| {
        let now = w.now();
        w.machine_mut(machine).clock.set_drift(now, ppm)
    });
    cluster.begin(lasts, move || {
        world::with(|w| {
            let now = w.now();
            w.machine_mut(machine).clock.set_drift(now, before);
            w.compare_clocks();
        });
    });
}

/// Flips a bit. The damage may be unrecoverable, so at healing the operator empties the data
/// directory, as the daemon's message advises, and the member catches up from its peers.
fn rot(cluster: &Rc<Cluster>, machine: MachineId, draw: u64, lasts: Nanos) {
    let rotten = world::with(|w| w.machine_mut(machine).disk.rot(DATA_DIR.as_ref(), draw));
    if rotten {
        take_down(cluster, machine, CONTROLLER, false, lasts);
        let again = Rc::clone(cluster);
        cluster.until_healed(move || {
            again.hold(machine, CONTROLLER);
            world::with(|w| w.machine_mut(machine).disk.wipe_below(DATA_DIR.as_ref()));
            again.release(machine, CONTROLLER);
        });
    }
}

fn kill_process(cluster: &Rc<Cluster>, machine: MachineId, only: Option<&str>, draw: u64) {
    let victim: Option<(ProcKey, String)> = world::with(|w| {
        let wanted = |p: &&process::Process| match only {
            Some(name) => p.name == name,
            None => p.script.is_some() || p.name == NODE || p.name == "flurmstepd",
        };
        let here: Vec<_> = w.processes.alive().filter(|p| p.machine == machine).collect();
        let here: Vec<_> = here.into_iter().filter(wanted).collect();
        let index = usize::try_from(draw % here.len().max(1) as u64).expect("an index is small");
        here.get(index).map(|p| (p.key, p.name.clone()))
    });
    match victim {
        Some((_, name)) if name == NODE => hold(cluster, machine, NODE, RESTART_AFTER),
        Some((key, _)) => process::kill(key),
        None => {}
    }
}

fn break_links(cluster: &Rc<Cluster>, links: &LinkFault, lasts: Nanos) {
    let number = cluster.break_links(links);
    let again = Rc::clone(cluster);
    cluster.begin(lasts, move || again.mend_links(number));
}

/// Returns `number` with a random sign.
pub(super) fn either_way(rng: &mut Rng, number: i64) -> i64 {
    if rng.chance(0.5) { number } else { -number }
}
