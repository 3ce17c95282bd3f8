//! Latency and faults of the directed links between machines.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use flurm_rt::PeerCredential;

use super::net::*;
use super::*;

/// The state of one direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Link {
    /// All traffic is blocked.
    pub cut: bool,
    /// Added to the latency.
    pub delay: Nanos,
    /// Probability that a segment must be retransmitted.
    pub loss: f64,
}

impl Default for Link {
    fn default() -> Self {
        Self { cut: false, delay: 0, loss: 0.0 }
    }
}

impl Link {
    /// A cut link.
    pub const CUT: Self = Self { cut: true, delay: 0, loss: 0.0 };

    fn with(self, other: Self) -> Self {
        let (cut, delay) = (self.cut || other.cut, self.delay + other.delay);
        Self { cut, delay, loss: self.loss.max(other.loss) }
    }
}

/// A fault on all links from one set of machines to another. Stored as sets because a partition of
/// two thousand machines has millions of pairs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkFault {
    /// The sending side.
    pub sources: BTreeSet<MachineId>,
    /// The receiving side.
    pub targets: BTreeSet<MachineId>,
    /// Also affects the reverse direction.
    #[serde(default)]
    pub both_ways: bool,
    /// State of the affected links.
    pub link: Link,
}

impl LinkFault {
    /// Creates a bidirectional fault. A machine in both lists counts as a source.
    pub fn between(sources: &[MachineId], targets: &[MachineId], link: Link) -> Self {
        let sources: BTreeSet<MachineId> = sources.iter().copied().collect();
        let targets = targets.iter().copied().filter(|id| !sources.contains(id)).collect();
        Self { sources, targets, both_ways: true, link }
    }

    /// Restricts the fault to the forward direction.
    pub fn one_way(self) -> Self {
        Self { both_ways: false, ..self }
    }

    /// Describes the fault.
    pub fn words(&self, name: impl Fn(MachineId) -> String) -> String {
        let side = |side: &BTreeSet<MachineId>| {
            let names: Vec<String> = side.iter().take(NAMED_MAX).map(|id| name(*id)).collect();
            match side.len() - names.len() {
                0 => names.join(","),
                more => format!("{} and {more} more", names.join(",")),
            }
        };
        let what = match self.link {
            Link { cut: true, .. } => "cut".to_owned(),
            Link { loss, .. } if loss > 0.0 => format!("loss of {:.0} %", loss * 100.0),
            Link { delay, .. } => format!("delay of {} ms", delay / MILLI),
        };
        let back = if self.both_ways { ", and back" } else { "" };
        format!("{what} from {} to {}{back}", side(&self.sources), side(&self.targets))
    }

    fn covers(&self, source: MachineId, target: MachineId) -> bool {
        let leads = |one, other| self.sources.contains(&one) && self.targets.contains(&other);
        leads(source, target) || self.both_ways && leads(target, source)
    }

    fn pairs(&self) -> impl Iterator<Item = (MachineId, MachineId)> + '_ {
        let there =
            self.sources.iter().flat_map(|one| self.targets.iter().map(|other| (*one, *other)));
        let back = there.clone().filter(|_| self.both_ways).map(|(one, other)| (other, one));
        there.chain(back)
    }
}

/// Maximum number of host names printed per side.
const NAMED_MAX: usize = 12;

impl NetState {
    /// Returns the combined effect of all faults on a directed link.
    pub fn link(&self, source: MachineId, target: MachineId) -> Link {
        let faults = self.faults.values().filter(|fault| fault.covers(source, target));
        faults.fold(Link::default(), |sum, fault| sum.with(fault.link))
    }
}

/// Starts a link fault with the ID `number`.
pub fn break_links(number: u64, fault: &LinkFault) {
    with(|w| w.net.faults.insert(number, fault.clone()));
    changed(fault);
}

/// Heals a link fault and releases the data it blocked.
pub fn mend_links(number: u64) {
    if let Some(fault) = with(|w| w.net.faults.remove(&number)) {
        with(release_held);
        changed(&fault);
    }
}

/// Reports each affected link to the timeline and to the cross-check engine.
fn changed(fault: &LinkFault) {
    let (hook, is_drawn) = with(|w| (w.link_hook.clone(), w.scene.is_some()));
    if hook.is_none() && !is_drawn {
        return;
    }
    for (source, target) in fault.pairs() {
        let link = with(|w| {
            let link = w.net.link(source, target);
            if let Some(scene) = &mut w.scene {
                scene.links.push((w.now, source, target, link));
            }
            link
        });
        if let Some(hook) = &hook {
            hook(source, target, link);
        }
    }
}

/// Latency of a healthy link.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    /// Lower bound.
    pub min: Nanos,
    /// Upper bound.
    pub max: Nanos,
}

impl Default for Latency {
    fn default() -> Self {
        Self { min: 100 * MICRO, max: 2 * MILLI }
    }
}

/// Parameters of a connection attempt.
#[derive(Clone, Debug)]
pub struct ConnectRequest {
    /// The connecting machine.
    pub source: MachineId,
    /// The connecting process.
    pub process: ProcKey,
    /// Destination machine.
    pub target: MachineId,
    /// Destination port.
    pub port: Port,
    /// Identity of the connecting process.
    pub credential: PeerCredential,
}
