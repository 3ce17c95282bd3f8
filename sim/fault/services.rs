//! Daemon crashes and power losses: single, correlated and repeated.

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, Group, When, Who, once_to_thrice, seconds};
use crate::cluster::MUNGED;
use crate::spec::{CountRange, SpanRange};
use crate::system::FLURMDBD;
use crate::world::{MachineId, Nanos};

/// Kills controllers with SIGKILL and restarts them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KillController {
    /// Target selection.
    #[serde(default)]
    who: Who,
    /// The trigger.
    #[serde(default)]
    when: When,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for KillController {
    fn plan(&self, planner: &mut Planner<'_>) {
        let Self { who, when, times, down_for } = *self;
        planner.repeat(times, down_for, |p| {
            let machine = p.controller();
            Some(Act::Controller { machine, who, when, power: false })
        });
    }
}

/// A controller's machine loses power and unsynced writes, and boots again.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PowerLossController {
    /// Target selection.
    #[serde(default)]
    who: Who,
    /// The trigger.
    #[serde(default)]
    when: When,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for PowerLossController {
    fn plan(&self, planner: &mut Planner<'_>) {
        let Self { who, when, times, down_for } = *self;
        planner.repeat(times, down_for, |p| {
            let machine = p.controller();
            Some(Act::Controller { machine, who, when, power: true })
        });
    }
}

/// A daemon crashes repeatedly, shortly after each start, during recovery.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CrashLoop {
    /// Machines from which the target is picked.
    #[serde(default)]
    group: Group,
    /// Number of loops.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Crashes of one loop.
    #[serde(default = "few")]
    crashes: CountRange,
    /// Downtime after each crash.
    #[serde(default = "down_shortly")]
    down_for: SpanRange,
    /// Uptime between crashes.
    #[serde(default = "up_shortly")]
    up_for: SpanRange,
}

fn few() -> CountRange {
    CountRange::new(2, 8)
}

fn down_shortly() -> SpanRange {
    SpanRange::micros(1_000, 1_000_000)
}

fn up_shortly() -> SpanRange {
    SpanRange::micros(1_000, 800_000)
}

impl Fault for CrashLoop {
    fn plan(&self, planner: &mut Planner<'_>) {
        for _ in 0..self.times.draw(planner.rng()) {
            let machines = planner.group(self.group);
            let Some(machine) = planner.rng().pick(&machines).copied() else { return };
            let mut at = planner.moment();
            for _ in 0..self.crashes.draw(planner.rng()) {
                let lasts = self.down_for.draw(planner.rng());
                planner.add(at, lasts, planner.down(machine, false));
                at += lasts + self.up_for.draw(planner.rng());
            }
        }
    }
}

/// Kills a node daemon with SIGKILL; its step daemons and jobs keep running.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KillNodeDaemon {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for KillNodeDaemon {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.down_for, |p| {
            Some(Act::Node { machine: p.node()?, power: false })
        });
    }
}

/// A node loses power with everything on it, and boots again.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PowerLossNode {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for PowerLossNode {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.down_for, |p| {
            Some(Act::Node { machine: p.node()?, power: true })
        });
    }
}

/// A random subset of a group goes down almost at once and returns in a different order.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Swizzle {
    /// Machines from which the targets are picked.
    #[serde(default)]
    group: Group,
    /// Cut the power instead of killing the daemons.
    #[serde(default)]
    power: bool,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Window in which they go down.
    within: SpanRange,
    /// Downtime of each.
    down_for: SpanRange,
}

/// Probability that a machine of the group is spared.
const SPARED: f64 = 0.25;

impl Fault for Swizzle {
    fn plan(&self, planner: &mut Planner<'_>) {
        for _ in 0..self.times.draw(planner.rng()) {
            let targets = planner.group(self.group);
            let start = planner.moment();
            let within = self.within.draw(planner.rng()).max(1);
            for machine in targets {
                if planner.rng().chance(SPARED) {
                    continue;
                }
                let at = start + planner.rng().below(within);
                let lasts = self.down_for.draw(planner.rng());
                planner.add(at, lasts, planner.down(machine, self.power));
            }
        }
    }
}

/// A rolling restart: controllers one by one, then node daemons in batches. Step daemons keep
/// running.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Upgrade {
    /// Downtime of each batch.
    #[serde(default = "seconds")]
    down_for: SpanRange,
    /// Pause between batches.
    #[serde(default = "seconds")]
    pause: SpanRange,
    /// Nodes per batch.
    #[serde(default = "once_to_thrice")]
    nodes: CountRange,
}

impl Fault for Upgrade {
    fn plan(&self, planner: &mut Planner<'_>) {
        let [mut controllers, mut nodes] =
            [Group::Controllers, Group::Nodes].map(|group| planner.group(group));
        planner.rng().shuffle(&mut controllers);
        planner.rng().shuffle(&mut nodes);
        let mut at = planner.beginning() + self.pause.draw(planner.rng());
        let mut rest = &nodes[..];
        let mut parts: Vec<&[MachineId]> = controllers.chunks(1).collect();
        while !rest.is_empty() {
            let size = usize::try_from(self.nodes.draw(planner.rng())).unwrap_or(1);
            let (part, later) = rest.split_at(size.clamp(1, rest.len()));
            parts.push(part);
            rest = later;
        }
        for part in parts {
            let lasts = self.down_for.draw(planner.rng());
            for machine in part {
                planner.add(at, lasts, planner.down(*machine, false));
            }
            at += lasts + self.pause.draw(planner.rng());
        }
    }
}

/// munged is down on a machine, so credentials cannot be encoded or decoded there.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MungeDown {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for MungeDown {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            Some(Act::Service { machine: p.machine(), service: MUNGED.to_owned() })
        });
    }
}

/// Kills flurmdbd with SIGKILL and restarts it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KillFlurmdbd {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for KillFlurmdbd {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.down_for, |p| {
            Some(Act::Service { machine: p.dbd_host(), service: FLURMDBD.to_owned() })
        });
    }
}

impl Planner<'_> {
    /// Returns the act that kills a machine's daemon or cuts its power.
    fn down(&self, machine: MachineId, power: bool) -> Act {
        if self.cluster().controllers.contains(&machine) {
            Act::Controller { machine, who: Who::Any, when: When::AnyTime, power }
        } else {
            Act::Node { machine, power }
        }
    }

    /// The machines of a group.
    pub(super) fn group(&self, group: Group) -> Vec<MachineId> {
        let cluster = self.cluster();
        match group {
            Group::Controllers => cluster.controllers.clone(),
            Group::Nodes => cluster.nodes.clone(),
            Group::All => [&cluster.controllers[..], &cluster.nodes].concat(),
        }
    }

    /// Adds an act at a given time.
    fn add(&mut self, at: Nanos, lasts: Nanos, act: Act) {
        self.push(at, lasts, act);
    }
}
