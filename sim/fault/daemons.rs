//! A daemon that is frozen, as by SIGSTOP or swapping, and damage to a node daemon's ledger.

use std::path::Path;
use std::rc::Rc;

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, Group, once_to_thrice, seconds};
use crate::cluster::{self, CONTROLLER, Cluster, NODE};
use crate::preconditions::ledger;
use crate::spec::{CountRange, SpanRange};
use crate::world::act::DaemonFault;
use crate::world::net::{Link, LinkFault};
use crate::world::{self, Event, MachineId, Nanos, SECOND};

/// A copy of the ledger has at least this many bytes under its checksum.
const LEDGER_BYTES_MIN: u64 = 32;

fn freeze(cluster: &Rc<Cluster>, machine: MachineId, names: &[&str], lasts: Nanos) {
    let frozen: Vec<_> = world::with(|w| {
        let here = w.processes.alive().filter(|it| it.machine == machine);
        here.filter(|it| names.contains(&it.name.as_str())).map(|it| it.key).collect()
    });
    for process in frozen {
        world::with(|w| w.processes.freeze(process));
        cluster.begin(lasts, move || {
            world::with(|w| w.processes.thaw(process)).into_iter().for_each(|waker| waker.wake());
        });
    }
    // The consensus of a light world runs outside of the controllers' processes.
    if crate::light::is_active() && cluster.controllers.contains(&machine) {
        let peers = LinkFault::between(&[machine], &cluster.controllers, Link::CUT);
        Act::Links(peers).happen(cluster, lasts);
    }
}

impl DaemonFault {
    pub(crate) fn machine(self) -> MachineId {
        let (Self::Freeze(it)
        | Self::FreezeLeader(it)
        | Self::FreezeSteps(it)
        | Self::DamageLedger(it, _)) = self;
        it
    }

    pub(super) fn happen(self, cluster: &Rc<Cluster>, lasts: Nanos) {
        match self {
            Self::Freeze(machine) => freeze(cluster, machine, &[CONTROLLER, NODE], lasts),
            Self::FreezeLeader(machine) => {
                let leader = cluster.leader_of(cluster.site_of(machine)).unwrap_or(machine);
                freeze(cluster, leader, &[CONTROLLER], lasts);
            }
            Self::FreezeSteps(machine) => freeze(cluster, machine, &["flurmstepd"], lasts),
            Self::DamageLedger(machine, draw) => {
                let (path, bit) = (
                    Path::new(ledger::FILES[draw as usize % 2]),
                    draw / 2 % (LEDGER_BYTES_MIN * 8),
                );
                world::with(|w| w.machine_mut(machine).disk.rot(path, bit * 64));
                Act::Node { machine, power: false }.happen(cluster, lasts);
            }
        }
    }

    pub(super) fn words(self, name: impl Fn(MachineId) -> String) -> String {
        let host = name(self.machine());
        match self {
            Self::Freeze(_) => format!("freeze of the daemon on {host}"),
            Self::FreezeLeader(_) => "freeze of the leader".to_owned(),
            Self::FreezeSteps(_) => format!("freeze of the step daemons on {host}"),
            Self::DamageLedger(..) => format!("damage to the ledger of {host}"),
        }
    }
}

/// Reboots a node with an empty spool, as its operator would, if damage has left it no ledger.
pub(crate) fn note_node_exit(machine: MachineId, reason: &str) {
    let is_damage =
        |act: &Act| matches!(act, Act::Daemon(DaemonFault::DamageLedger(it, _)) if *it == machine);
    let Some(cluster) = cluster::current().filter(|_| reason.contains("both copies are corrupt"))
    else {
        return;
    };
    world::with(|w| {
        if w.history.evidence.faults.iter().any(|fault| is_damage(&fault.act)) {
            let wipe = move || Act::Wipe(machine).happen(&cluster, SECOND);
            w.schedule(w.now() + SECOND, Event::Call(Box::new(wipe)));
        }
    });
}

/// Freezes daemons of a group; of the controllers, mostly the leader.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Freeze {
    #[serde(default)]
    group: Group,
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for Freeze {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let is_node =
                self.group == Group::Nodes || self.group == Group::All && p.rng().chance(0.5);
            Some(Act::Daemon(match (is_node, p.rng().chance(0.5)) {
                (true, true) => DaemonFault::Freeze(p.node()?),
                (true, false) => DaemonFault::FreezeSteps(p.node()?),
                (false, true) => DaemonFault::Freeze(p.controller()),
                (false, false) => DaemonFault::FreezeLeader(p.controller()),
            }))
        });
    }
}

/// Plans [`DaemonFault::DamageLedger`].
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LedgerDamage {
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for LedgerDamage {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.down_for, |p| {
            Some(Act::Daemon(DaemonFault::DamageLedger(p.node()?, p.rng().below(1 << 16))))
        });
    }
}
