//! Network faults: partitions, delay, loss, resets, half-open connections and DNS failures.
//!
//! Like TCP, a link never reorders or duplicates data. Requests on separate connections can be
//! reordered or duplicated; see the workload `submit_twice`.

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, once_to_thrice, seconds};
use crate::spec::{CountRange, SpanRange};
use crate::world::net::{Link, LinkFault};
use crate::world::trouble::Trouble;
use crate::world::{MachineId, Nanos};

/// The shape of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Shape {
    /// Two sides, cut in both directions.
    #[default]
    TwoWay,
    /// Two sides, cut in one direction.
    OneWay,
    /// The leader is cut off from all other machines.
    IsolateLeader,
    /// The link between two machines is cut.
    Pair,
    /// All links between controllers and nodes are cut.
    NodesFromControllers,
    /// One cluster is cut off from the others.
    IsolateCluster,
    /// Two clusters are cut off from each other.
    ClusterPair,
    /// The links from one cluster to another are cut in one direction.
    ClusterOneWay,
}

/// A network partition.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Partition {
    /// Selects the links to cut.
    #[serde(default)]
    shape: Shape,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
    /// Number of times the same partition recurs.
    #[serde(default = "never")]
    flaps: CountRange,
    /// Healthy interval between recurrences.
    #[serde(default = "shortly")]
    whole_for: SpanRange,
}

fn never() -> CountRange {
    CountRange::new(0, 0)
}

fn shortly() -> SpanRange {
    SpanRange::micros(50_000, 3_000_000)
}

impl Fault for Partition {
    fn plan(&self, planner: &mut Planner<'_>) {
        for _ in 0..self.times.draw(planner.rng()) {
            let mut at = planner.moment();
            let act = cut(planner, self.shape);
            for _ in 0..=self.flaps.draw(planner.rng()) {
                let lasts = self.lasts.draw(planner.rng());
                planner.push(at, lasts, act.clone());
                at += lasts + self.whole_for.draw(planner.rng());
            }
        }
    }
}

fn cut(planner: &mut Planner<'_>, shape: Shape) -> Act {
    let mut machines = planner.cluster().machines();
    planner.rng().shuffle(&mut machines);
    match shape {
        Shape::IsolateLeader => Act::IsolateLeader,
        Shape::Pair => Act::Links(LinkFault::between(&machines[..1], &machines[1..2], Link::CUT)),
        Shape::TwoWay => {
            let (left, right) = sides(planner, &machines);
            Act::Links(LinkFault::between(&left, &right, Link::CUT))
        }
        Shape::OneWay => {
            let (left, right) = sides(planner, &machines);
            Act::Links(LinkFault::between(&left, &right, Link::CUT).one_way())
        }
        Shape::NodesFromControllers => {
            let cluster = planner.cluster();
            Act::Links(LinkFault::between(&cluster.controllers, &cluster.nodes, Link::CUT))
        }
        Shape::IsolateCluster => Act::Links(between_sites(planner, usize::MAX)),
        Shape::ClusterPair => Act::Links(between_sites(planner, 1)),
        Shape::ClusterOneWay => Act::Links(between_sites(planner, 1).one_way()),
    }
}

/// Cuts a random cluster off from at most `others`. The login hosts still reach all.
fn between_sites(planner: &mut Planner<'_>, others: usize) -> LinkFault {
    let cluster = planner.cluster();
    let mut sites: Vec<usize> = (0..cluster.sites()).collect();
    planner.rng().shuffle(&mut sites);
    let rest = sites[1..].iter().take(others).flat_map(|site| cluster.machines_of(*site));
    LinkFault::between(&cluster.machines_of(sites[0]), &rest.collect::<Vec<_>>(), Link::CUT)
}

fn sides(planner: &mut Planner<'_>, machines: &[MachineId]) -> (Vec<MachineId>, Vec<MachineId>) {
    let middle = planner.rng().index(1..machines.len().max(2));
    let (left, right) = machines.split_at(middle.min(machines.len()));
    (left.to_vec(), right.to_vec())
}

fn trouble(planner: &mut Planner<'_>, link: Link) -> Act {
    let machine = planner.machine();
    Act::Links(LinkFault::between(&[machine], &planner.cluster().machines(), link))
}

/// Adds latency to a machine's links. Several seconds model a barely responsive peer.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Delay {
    /// Added latency.
    adds: SpanRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for Delay {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let delay: Nanos = self.adds.draw(p.rng());
            Some(trouble(p, Link { delay, ..Link::default() }))
        });
    }
}

/// Links of one machine lose segments.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Loss {
    /// Percent of segments.
    percent: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for Loss {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let loss = self.percent.draw(p.rng()) as f64 / 100.0;
            Some(trouble(p, Link { loss, ..Link::default() }))
        });
    }
}

/// Resets a machine's remote connections at both ends.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reset {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for Reset {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, SpanRange::secs(0, 0), |p| Some(Act::Reset(p.machine())));
    }
}

/// A machine's remote connections silently stop delivering, as when a firewall drops their state.
/// New connections work.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HalfOpen {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for HalfOpen {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, SpanRange::secs(0, 0), |p| Some(Act::Deaden(p.machine())));
    }
}

/// Name resolution fails on a machine.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamesFail {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for NamesFail {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let trouble = Trouble { names_fail: true, ..Trouble::default() };
            Some(Act::Trouble(p.machine(), trouble))
        });
    }
}

/// Shrinks a machine's receive buffers, causing partial writes, backpressure and short reads.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FullBuffers {
    /// Buffer size; at least 1.
    bytes: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for FullBuffers {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let buffer_bytes = usize::try_from(self.bytes.draw(p.rng()).max(1)).ok();
            Some(Act::Trouble(p.machine(), Trouble { buffer_bytes, ..Trouble::default() }))
        });
    }
}
