//! Faults that are injected when a machine reaches a [`Point`] of a protocol.

use std::rc::Rc;

use serde::Deserialize;

use super::Act;
use super::Planned;
use super::plan::{Planner, happen};
use super::{Fault, When, Who, once_to_thrice, seconds};
use crate::cluster::Cluster;
use crate::spec::{CountRange, SpanRange};
use crate::world::act::{AtPoint, Damage};
use crate::world::crash_point::{Armed, Point};
use crate::world::net::{Link, LinkFault};
use crate::world::{self, MachineId, Nanos};

impl Damage {
    fn act(self, cluster: &Cluster, machine: MachineId) -> Act {
        let first = cluster.controllers_of(cluster.site_of(machine))[0];
        let is_node = cluster.nodes.contains(&machine);
        let controller =
            |machine, who, power| Act::Controller { machine, who, when: When::AnyTime, power };
        let cut = |from: &[MachineId]| Act::Links(LinkFault::between(&[machine], from, Link::CUT));
        let power = !matches!(self, Self::Kill | Self::Ledger);
        match self {
            Self::SpoolLoss if is_node => Act::Wipe(machine),
            Self::Freeze => Act::Daemon(super::DaemonFault::Freeze(machine)),
            Self::Ledger if is_node => {
                let draw = world::with(|w| w.rng.trouble.below(1 << 16));
                Act::Daemon(super::DaemonFault::DamageLedger(machine, draw))
            }
            Self::Ledger | Self::Kill | Self::PowerLoss | Self::SpoolLoss => match machine {
                _ if is_node => Act::Node { machine, power },
                _ if cluster.controllers.contains(&machine) => controller(machine, Who::Any, power),
                // Clients run on the machine of flurmdbd, so it keeps its power.
                _ => Act::Service { machine, service: crate::system::FLURMDBD.to_owned() },
            },
            Self::KillStepDaemon => {
                Act::KillProcess { machine, only: Some("flurmstepd".to_owned()), draw: 0 }
            }
            Self::Isolate => cut(&cluster.machines()),
            Self::IsolateFromControllers => cut(&cluster.controllers),
            Self::Reset => Act::Reset(machine),
            Self::KillLeader => controller(first, Who::Leader, false),
            Self::Blackout => controller(first, Who::All, true),
        }
    }
}

impl AtPoint {
    /// Waits for the point, unless the cluster is healed first.
    pub(super) fn arm(self, cluster: &Rc<Cluster>, lasts: Nanos) {
        let Self { point, skip, delay, damage } = self;
        let cluster = Rc::clone(cluster);
        let action = Box::new(move |machine| {
            let (at, healed) = world::with(|w| (w.now(), w.history.healed_at()));
            if healed.is_none() {
                point.mark();
                happen(&Planned { at, act: damage.act(&cluster, machine), lasts }, &cluster);
            }
        });
        world::with(|w| w.armed.push(Armed { point, skip, delay, action }));
    }

    pub(super) fn words(self) -> String {
        format!("{:?} is armed for {:?} number {}", self.damage, self.point, self.skip + 1)
    }
}

/// Draws a point and a kind of damage for each occurrence.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CrashPoint {
    /// Points to choose from.
    at: Vec<Point>,
    /// Kinds of damage to choose from.
    damage: Vec<Damage>,
    /// Occurrences of the point to let pass, counted from the start of the run.
    skip: CountRange,
    /// Time from the point to the fault. Half of the faults strike at once.
    #[serde(default = "moments")]
    delay: SpanRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration of the damage.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

fn moments() -> SpanRange {
    SpanRange::micros(0, 8_000)
}

impl Fault for CrashPoint {
    fn plan(&self, planner: &mut Planner<'_>) {
        for _ in 0..self.times.draw(planner.rng()) {
            let rng = planner.rng();
            let (Some(&point), Some(&damage)) = (rng.pick(&self.at), rng.pick(&self.damage)) else {
                return;
            };
            let delay = if rng.chance(0.5) { 0 } else { self.delay.draw(rng) };
            let (skip, lasts) = (self.skip.draw(rng), self.lasts.draw(rng));
            planner.push(0, lasts, Act::AtPoint(AtPoint { point, skip, delay, damage }));
        }
    }
}
