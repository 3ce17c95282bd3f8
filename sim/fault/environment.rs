//! Faults of what surrounds healthy nodes: other nodes, munged, name services and the controllers'
//! configuration files.

use std::rc::Rc;

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, Who, once_to_thrice, seconds};
use crate::cluster::{CONTROLLER, Cluster, MUNGED};
use crate::spec::{CountRange, SpanRange};
use crate::system::CONF;
use crate::world::act::Sickness;
use crate::world::history::Effect;
use crate::world::net::{Link, LinkFault};
use crate::world::trouble::Trouble;
use crate::world::{self, MachineId, Nanos};

/// Observation by which a fault declares that a node is no longer healthy.
pub const SICK: &str = "sick";

/// The file that [`EditedFiles`] adds.
const ASSOCIATIONS: (&str, &str) = (
    "/etc/slurm/associations.conf",
    "Cluster - 'sim'\nParent - 'root'\nAccount - 'lab'\nParent - 'lab'\n\
     User - 'ada':DefaultAccount='lab'\nUser - 'bob':DefaultAccount='lab'\n",
);

impl Sickness {
    /// Injects the fault and schedules its end after `lasts`.
    pub(super) fn happen(&self, cluster: &Rc<Cluster>, lasts: Nanos) {
        let targets = |who: &Who, machine: &MachineId| match who {
            Who::Any => vec![*machine],
            Who::Leader => vec![cluster.leader().unwrap_or(*machine)],
            Who::All => cluster.controllers.clone(),
        };
        let kill = |machine, service: &str| {
            Act::Service { machine, service: service.to_owned() }.happen(cluster, lasts);
        };
        match self {
            Self::BlackHole(nodes) => {
                nodes.iter().for_each(|node| mark_sick(*node));
                let cut = LinkFault::between(nodes, &cluster.machines(), Link::CUT);
                Act::Links(cut).happen(cluster, lasts);
            }
            Self::Munged(who, machine) => {
                targets(who, machine).into_iter().for_each(|target| kill(target, MUNGED));
            }
            Self::Lookups(who, machine, trouble) => {
                for target in targets(who, machine) {
                    Act::Trouble(target, *trouble).happen(cluster, lasts);
                }
            }
            Self::StaleFiles(machine) => {
                drop_last_node(*machine, cluster.nodes.len());
                kill(*machine, CONTROLLER);
            }
            Self::EditedFiles => {
                for machine in &cluster.controllers {
                    install(*machine, ASSOCIATIONS.0, ASSOCIATIONS.1);
                    kill(*machine, CONTROLLER);
                }
            }
        }
    }

    /// Describes the fault.
    pub(super) fn words(&self, name: impl Fn(MachineId) -> String) -> String {
        let target = |who: &Who, machine: &MachineId| match who {
            Who::Any => name(*machine),
            Who::Leader => "the leader".to_owned(),
            Who::All => "all controllers".to_owned(),
        };
        match self {
            Self::BlackHole(nodes) => format!("{} nodes drop all packets", nodes.len()),
            Self::Munged(who, machine) => format!("kill of munged on {}", target(who, machine)),
            Self::Lookups(who, machine, trouble) => {
                format!("trouble of {}: {}", target(who, machine), trouble.words())
            }
            Self::StaleFiles(machine) => format!("restart of {} with stale files", name(*machine)),
            Self::EditedFiles => "restart of all controllers with edited files".to_owned(),
        }
    }
}

fn mark_sick(node: MachineId) {
    world::with(|w| {
        let (now, who) = (w.now(), w.machine(node).name.clone());
        w.history.push(now, Effect::Observed { who, what: SICK.to_owned(), value: 1 });
    });
}

fn install(machine: MachineId, path: &str, text: &str) {
    let installed =
        world::with(|w| w.machine_mut(machine).disk.install(path.as_ref(), text.as_bytes()));
    installed.expect("the disk has room for the file");
}

fn drop_last_node(machine: MachineId, count: usize) {
    let Ok(bytes) = world::with(|w| w.machine_mut(machine).disk.peek(CONF.as_ref())) else {
        return;
    };
    let (all, fewer) = (format!("n[1-{count}]"), format!("n[1-{}]", count.saturating_sub(1)));
    let text = String::from_utf8_lossy(&bytes).replace(&all, &fewer);
    let last = format!("NodeName=n{count} ");
    let kept: String = text.split_inclusive('\n').filter(|line| !line.starts_with(&last)).collect();
    install(machine, CONF, &kept);
}

/// Many nodes drop all packets at once. The same nodes are hit each time.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BlackHole {
    /// Percent of the nodes.
    percent: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for BlackHole {
    fn plan(&self, planner: &mut Planner<'_>) {
        let mut nodes = planner.cluster().nodes.clone();
        planner.rng().shuffle(&mut nodes);
        nodes.truncate(nodes.len() * self.percent.draw(planner.rng()) as usize / 100);
        planner.repeat(self.times, self.lasts, |_| {
            Some(Act::Sick(Sickness::BlackHole(nodes.clone())))
        });
    }
}

/// The service that a [`SickService`] fault targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Service {
    /// munged, which is killed.
    Munged,
    /// The resolver of host names.
    Dns,
    /// The user and group directory.
    Nss,
}

/// A service on controllers fails, or answers late.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SickService {
    /// The service.
    service: Service,
    /// The controllers on which it is sick.
    #[serde(default)]
    who: Who,
    /// The name service is sick on all nodes too.
    #[serde(default)]
    nodes: bool,
    /// The name service answers this much later instead of failing.
    adds: Option<SpanRange>,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for SickService {
    fn plan(&self, planner: &mut Planner<'_>) {
        for _ in 0..self.times.draw(planner.rng()) {
            let (at, lasts) = (planner.moment(), self.lasts.draw(planner.rng()));
            let machine = planner.controller();
            let (fails, adds) =
                (self.adds.is_none(), self.adds.map_or(0, |adds| adds.draw(planner.rng())));
            let trouble = match self.service {
                Service::Munged => {
                    planner.push(at, lasts, Act::Sick(Sickness::Munged(self.who, machine)));
                    continue;
                }
                Service::Dns => {
                    Trouble { names_fail: fails, names_slower: adds, ..Trouble::default() }
                }
                Service::Nss => {
                    Trouble { users_fail: fails, users_slower: adds, ..Trouble::default() }
                }
            };
            planner.push(at, lasts, Act::Sick(Sickness::Lookups(self.who, machine, trouble)));
            for node in planner.cluster().nodes.iter().filter(|_| self.nodes) {
                planner.push(at, lasts, Act::Trouble(*node, trouble));
            }
        }
    }
}

/// One controller restarts with a slurm.conf that lacks the last node, and keeps it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StaleFiles {
    /// Number of restarts.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for StaleFiles {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.down_for, |p| {
            Some(Act::Sick(Sickness::StaleFiles(p.victim())))
        });
    }
}

/// An administrator adds associations.conf on all controllers and restarts them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EditedFiles {
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for EditedFiles {
    fn plan(&self, planner: &mut Planner<'_>) {
        let once = CountRange::new(1, 1);
        planner.repeat(once, self.down_for, |_| Some(Act::Sick(Sickness::EditedFiles)));
    }
}
