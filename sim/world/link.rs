//! What one direction between two machines does to bytes, and how long they travel.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use flurm_rt::PeerCredential;

use super::net::*;
use super::*;

/// What a link does to what travels over it, in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Link {
    /// Nothing passes.
    pub cut: bool,
    /// Added to the latency.
    pub delay: Nanos,
    /// Probability that a segment has to be sent again.
    pub loss: f64,
}

impl Default for Link {
    fn default() -> Self {
        Self { cut: false, delay: 0, loss: 0.0 }
    }
}

impl Link {
    /// Nothing passes.
    pub const CUT: Self = Self { cut: true, delay: 0, loss: 0.0 };

    fn with(self, other: Self) -> Self {
        let (cut, delay) = (self.cut || other.cut, self.delay + other.delay);
        Self { cut, delay, loss: self.loss.max(other.loss) }
    }
}

/// The same trouble on all links from one side to another. Sides are kept, not pairs: a cut through two
/// thousand machines has millions of those.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkFault {
    /// One side.
    pub sources: BTreeSet<MachineId>,
    /// The other.
    pub targets: BTreeSet<MachineId>,
    /// The links back have it too.
    #[serde(default)]
    pub both_ways: bool,
    /// What these links do.
    pub link: Link,
}

impl LinkFault {
    /// Between two sides, in both directions. Who is named on both is on the first.
    pub fn between(sources: &[MachineId], targets: &[MachineId], link: Link) -> Self {
        let sources: BTreeSet<MachineId> = sources.iter().copied().collect();
        let targets = targets.iter().copied().filter(|id| !sources.contains(id)).collect();
        Self { sources, targets, both_ways: true, link }
    }

    /// The same with the links back left whole.
    pub fn one_way(self) -> Self {
        Self { both_ways: false, ..self }
    }

    /// As people read it.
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

/// Machines of a side that are told by name.
const NAMED_MAX: usize = 12;

impl NetState {
    /// What all faults together make of one direction of a link.
    pub fn link(&self, source: MachineId, target: MachineId) -> Link {
        let faults = self.faults.values().filter(|fault| fault.covers(source, target));
        faults.fold(Link::default(), |sum, fault| sum.with(fault.link))
    }
}

/// A fault of links begins; `number` ends it.
pub fn break_links(number: u64, fault: &LinkFault) {
    with(|w| w.net.faults.insert(number, fault.clone()));
    changed(fault);
}

/// A fault of links ends; what they held moves on.
pub fn mend_links(number: u64) {
    if let Some(fault) = with(|w| w.net.faults.remove(&number)) {
        with(release_held);
        changed(&fault);
    }
}

/// Tells those who go link by link: a picture, and the network of a judge.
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
    /// Shortest.
    pub min: Nanos,
    /// Longest.
    pub max: Nanos,
}

impl Default for Latency {
    fn default() -> Self {
        Self { min: 100 * MICRO, max: 2 * MILLI }
    }
}

/// What is asked for when connecting.
#[derive(Clone, Debug)]
pub struct Ask {
    /// Who connects.
    pub source: MachineId,
    /// Its process.
    pub process: ProcKey,
    /// To which machine.
    pub target: MachineId,
    /// To which port.
    pub port: Port,
    /// Identity of the connecting process.
    pub credential: PeerCredential,
}
