//! Selection of whole nodes for `NodeCnt`, since cluster version 22.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::reservation_flags as flags;
use crate::{Cluster, Errno, Node, NodeBase, NodeName, Refusal, Reservation};

/// Sets of nodes, each of which includes the previous one (`_select_nodes`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Unreserved,
    InOverlapReservation,
    Reserved,
    Drained,
    Down,
}

impl Cluster {
    /// Adds or removes nodes until a reservation has `nodes_wanted` (`_resize_resv`).
    pub(super) fn resize_reservation(&self, wanted: &mut Reservation) -> Result<(), Refusal> {
        let count = wanted.nodes_wanted as usize;
        if let Some(mut excess) = wanted.nodes.len().checked_sub(count) {
            wanted.nodes.retain(|name| {
                let leaves = excess > 0 && self.is_vacant(name);
                excess -= usize::from(leaves);
                !leaves
            });
            wanted.nodes.truncate(count);
            return Ok(());
        }
        let more = self.select_nodes(wanted, count - wanted.nodes.len())?;
        wanted.nodes.extend(more);
        wanted.nodes.sort_by_key(|name| self.nodes.get(name).map(|node| node.index));
        Ok(())
    }

    /// Selects `count` more nodes from the first tier that has enough.
    fn select_nodes(&self, wanted: &Reservation, count: usize) -> Result<Vec<NodeName>, Refusal> {
        let worst = match (wanted.has(flags::MAINT), wanted.has(flags::OVERLAP)) {
            (true, _) => Tier::Down,
            (false, true) => Tier::Reserved,
            (false, false) => Tier::InOverlapReservation,
        };
        let own: BTreeSet<&NodeName> = wanted.nodes.iter().collect();
        let others = self.matching_nodes(wanted)?.into_iter();
        let others = others.filter(|node| !own.contains(&node.conf.name));
        let mut nodes: Vec<_> = others.map(|node| (self.tier(wanted, node), node)).collect();
        nodes.retain(|(tier, _)| *tier <= worst);
        if wanted.features.is_some() && wanted.set_constraint().is_none() && nodes.len() < count {
            return Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE.into());
        }
        let tiers: BTreeSet<Tier> = nodes.iter().map(|(tier, _)| *tier).collect();
        let within = |last: Tier| {
            let offered = nodes.iter().filter(|(tier, _)| *tier <= last).map(|(_, node)| *node);
            self.select_among(wanted, offered.collect(), count)
        };
        tiers.into_iter().find_map(within).ok_or_else(|| Errno::ESLURM_NODES_BUSY.into())
    }

    fn tier(&self, wanted: &Reservation, node: &Node) -> Tier {
        if !node.is_usable() {
            return if node.base == NodeBase::Down { Tier::Down } else { Tier::Drained };
        }
        let of = |other: &Reservation| match other.has(flags::OVERLAP) {
            true => Tier::InOverlapReservation,
            false => Tier::Reserved,
        };
        self.holders(wanted, &node.conf.name).map(of).max().unwrap_or(Tier::Unreserved)
    }

    /// Takes nodes without jobs and, with `IGNORE_JOBS`, then those of the oldest jobs
    /// (`_pick_node_cnt`).
    fn select_among(
        &self,
        wanted: &Reservation,
        mut nodes: Vec<&Node>,
        count: usize,
    ) -> Option<Vec<NodeName>> {
        let first_job = |node: &Node| {
            let jobs = self.jobs_on(&node.conf.name).filter(|job| wanted.conflicts_with(job));
            jobs.map(|job| job.id).min()
        };
        nodes.retain(|node| {
            let name = &node.conf.name;
            !self.is_taken(wanted, name) && !self.is_freed_at_start(wanted, name)
        });
        if let Some(constraint) = wanted.set_constraint() {
            let kept: Vec<&NodeName> = wanted.nodes.iter().collect();
            let offered: Vec<&NodeName> = nodes.iter().map(|node| &node.conf.name).collect();
            let chosen = self.select_by_features(&constraint, &kept, &offered, count)?;
            return (chosen.len() >= count)
                .then(|| chosen.into_iter().take(count).cloned().collect());
        }
        let mut jobs: Vec<_> = nodes.iter().map(|node| first_job(node)).collect();
        jobs.sort_unstable();
        let last = *jobs.get(count.checked_sub(1)?)?;
        nodes.retain(|node| first_job(node) <= last);
        if !wanted.has(flags::IGNORE_JOBS) {
            nodes = best_fit(&nodes, count);
        }
        Some(nodes.iter().take(count).map(|node| node.conf.name.clone()).collect())
    }
}

/// Takes at least `count` nodes in runs of adjacent ones, as for an exclusive job: by weight, then
/// the smallest run that suffices, or else the largest.
fn best_fit<'n>(nodes: &[&'n Node], count: usize) -> Vec<&'n Node> {
    let follows = |one: &&Node, next: &&Node| {
        one.index.saturating_add(1) == next.index && one.conf.weight == next.conf.weight
    };
    let cpus = |run: &[&Node]| run.iter().map(|node| u64::from(node.conf.cpus)).sum::<u64>();
    let mut runs: Vec<&[&Node]> = nodes.chunk_by(follows).collect();
    runs.sort_by_cached_key(|run| (run[0].conf.weight, Reverse(cpus(run))));
    let mut chosen = Vec::with_capacity(count);
    for (nth, run) in runs.iter().enumerate() {
        let missing = count - chosen.len();
        if run.len() < missing {
            chosen.extend_from_slice(run);
            continue;
        }
        let equals = runs[nth..].iter().filter(|other| other[0].conf.weight == run[0].conf.weight);
        let best = equals.filter(|other| other.len() >= missing).min_by_key(|other| cpus(other));
        chosen.extend_from_slice(best.unwrap_or(run));
        break;
    }
    chosen
}
