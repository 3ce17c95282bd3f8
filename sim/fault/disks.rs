//! Disk faults: I/O errors, full and slow disks, disk loss and bit rot.

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, Group, once_to_thrice, seconds};
use crate::spec::{CountRange, SpanRange};
use crate::world::trouble::Trouble;

fn some(planner: &mut Planner<'_>, group: Group, trouble: Trouble) -> Option<Act> {
    let machines = planner.group(group);
    let machine = planner.rng().pick(&machines).copied()?;
    Some(Act::Trouble(machine, trouble))
}

fn percent(range: CountRange, planner: &mut Planner<'_>) -> u8 {
    u8::try_from(range.draw(planner.rng()).min(100)).expect("at most a hundred")
}

fn none() -> CountRange {
    CountRange::new(0, 0)
}

/// Some of a disk's operations fail with `EIO`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DiskErrors {
    /// Machines from which the target is picked.
    #[serde(default)]
    group: Group,
    /// Percent of syncs that fail, leaving their data not durable.
    #[serde(default = "none")]
    sync_percent: CountRange,
    /// Percent of reads that fail.
    #[serde(default = "none")]
    read_percent: CountRange,
    /// Percent of writes that fail.
    #[serde(default = "none")]
    write_percent: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for DiskErrors {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let trouble = Trouble {
                sync_percent: percent(self.sync_percent, p),
                read_percent: percent(self.read_percent, p),
                write_percent: percent(self.write_percent, p),
                ..Trouble::default()
            };
            some(p, self.group, trouble)
        });
    }
}

/// A disk is temporarily full.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DiskFull {
    /// Machines from which the target is picked.
    #[serde(default)]
    group: Group,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for DiskFull {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            some(p, self.group, Trouble { full: true, ..Trouble::default() })
        });
    }
}

/// A disk's syncs take much longer.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DiskSlow {
    /// Machines from which the target is picked.
    #[serde(default)]
    group: Group,
    /// Added sync latency.
    adds: SpanRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for DiskSlow {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let slower = self.adds.draw(p.rng());
            some(p, self.group, Trouble { slower, ..Trouble::default() })
        });
    }
}

/// The accounting database of a machine fails, while its daemon keeps running.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StoreOutage {
    /// Fail every store at once, including flurmdbd's, instead of one controller's.
    #[serde(default)]
    everywhere: bool,
    /// Percent of operations that fail.
    #[serde(default = "all")]
    percent: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

fn all() -> CountRange {
    CountRange::new(100, 100)
}

impl Fault for StoreOutage {
    fn plan(&self, planner: &mut Planner<'_>) {
        for _ in 0..self.times.draw(planner.rng()) {
            let (at, lasts) = (planner.moment(), self.lasts.draw(planner.rng()));
            let trouble =
                Trouble { store_percent: percent(self.percent, planner), ..Trouble::default() };
            let machines = match self.everywhere {
                true => [planner.group(Group::Controllers), vec![planner.dbd_host()]].concat(),
                false => vec![planner.controller()],
            };
            for machine in machines {
                planner.push(at, lasts, Act::Trouble(machine, trouble));
            }
        }
    }
}

/// Writes to a node's scratch mount block, as on an unreachable NFS server.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WritesHang {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for WritesHang {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            some(p, Group::Nodes, Trouble { writes_hang: true, ..Trouble::default() })
        });
    }
}

/// A controller's disk is replaced by an empty one while it is powered off. A run always picks the
/// same controller, because the cluster tolerates only one member losing its state.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DiskLoss {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for DiskLoss {
    fn plan(&self, planner: &mut Planner<'_>) {
        let machine = planner.victim();
        planner.repeat(self.times, self.down_for, |_| Some(Act::Wipe(machine)));
    }
}

/// Flips bits in a controller's synced files and restarts its daemon so that it reads them. A run
/// always picks the same controller, because the damage may be unrecoverable.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BitRot {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for BitRot {
    fn plan(&self, planner: &mut Planner<'_>) {
        let machine = planner.victim();
        planner.repeat(self.times, self.down_for, |p| {
            Some(Act::Rot { machine, draw: p.rng().next_u64() >> 1 })
        });
    }
}

/// A node reboots with an empty spool, as a diskless node does.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SpoolLoss {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Downtime.
    #[serde(default = "seconds")]
    down_for: SpanRange,
}

impl Fault for SpoolLoss {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.down_for, |p| p.node().map(Act::Wipe));
    }
}
