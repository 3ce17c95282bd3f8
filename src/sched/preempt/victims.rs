//! Room that running jobs make for a job that comes before them.
//!
//! Victims are as few, as low and as young as possible: one that suffices alone, or those that do
//! together, of which none could stay. Who asks, and what for, is a matter of `asking.rs`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    Chosen, Cluster, NodeAllocation, NodeAllocationState, NodeName, PartitionName, PreemptMode,
    Rank, Ranks,
};

use crate::backfill::timeline::Placed;
use crate::preempt::suspended::Claims;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::{ExpectedRelease, NodeView};

/// How many victims are tried alone at most.
const ALONE_MAX: usize = 1_000;

/// A part of a node that a job has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The job.
    pub job: JobId,
    /// Position in `Snapshot::nodes`.
    pub node: usize,
    /// CPUs.
    pub cpus: u32,
    /// Memory, MB.
    pub memory_mb: u64,
    /// Whether the job keeps others off the node.
    pub whole_node: bool,
    /// Whether other jobs may have the same CPUs.
    pub shared: bool,
    /// Generic resources, in the order of the node's parts.
    pub gres: Vec<u64>,
    /// The job stands aside, or would: it gives up its CPUs only.
    pub stays: bool,
    /// When the job leaves at the latest, as `Snapshot::leaves` has it.
    pub leaves_at: Option<Time>,
    /// Which cores and devices these are, where that matters.
    pub places: Option<Arc<Chosen>>,
}

impl Part {
    /// Gives a job's part of a node back.
    pub(crate) fn give_back(&self, nodes: &mut [NodeView]) {
        let node = &mut nodes[self.node];
        let mut room = node.room.take();
        node.give_back_cpus(self.cpus, self.shared);
        if let (Some(room), Some(places)) = (&mut room, &self.places) {
            let room = Arc::make_mut(room);
            match self.stays {
                true => room.give_cores_back(places),
                false => room.give_back(places),
            }
        }
        node.room = room.filter(|_| self.places.is_some());
        node.jobs = node.jobs.saturating_sub(1);
        // A job that keeps others off is alone there.
        node.whole_node_taken &= !self.whole_node;
        if node.jobs == 0 {
            node.tenants = flurm_model::Tenants::Nobody;
        }
        if self.stays {
            return;
        }
        node.memory_used_mb = node.memory_used_mb.saturating_sub(self.memory_mb);
        let taken = node.gres_used.iter_mut().zip(&self.gres);
        taken.for_each(|(used, less)| *used = used.saturating_sub(*less));
    }

    /// What is still to leave when its time comes.
    pub(crate) fn forget(&self, leaves: &mut Vec<ExpectedRelease>) {
        let same = |leave: &ExpectedRelease| (leave.job, leave.node) == (self.job, self.node);
        let Some(at) = leaves.iter().position(same) else { return };
        match self.stays {
            true => (leaves[at].cpus, leaves[at].whole_node) = (0, false),
            false => _ = leaves.swap_remove(at),
        }
    }
}

/// A job that runs and may have to make room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victim {
    /// The job.
    pub job: JobId,
    /// Its attempt.
    pub attempt: AttemptId,
    /// Where it stands.
    pub rank: Rank,
    /// `PriorityTier`, or the priority of its quality of service: lower ones make room first.
    pub worth: u32,
    /// When it started.
    pub start: Time,
    /// It stands aside already: nobody has to be told.
    pub is_aside: bool,
    /// What it has.
    pub parts: Vec<Part>,
}

/// Who may have to make room. Empty without preemption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Room {
    /// Who comes before whom.
    pub ranks: Ranks,
    /// `youngest_first`.
    pub youngest_first: bool,
    /// Those that may be told now, the first to go first.
    pub victims: Vec<Victim>,
    /// What jobs give up that end or were told to make room.
    pub going: Vec<Part>,
    /// When the next job has had its exempt time.
    pub again_at: Option<Time>,
}

impl Room {
    /// Who may have to make room in a cluster.
    pub fn of(cluster: &Cluster, now: Time) -> Self {
        let ranks = cluster.ranks();
        let mut room = Self { ranks, ..Self::default() };
        if room.ranks.is_off() {
            return room;
        }
        room.youngest_first = cluster.settings().preemption.youngest_first;
        let positions: BTreeMap<&NodeName, usize> =
            cluster.nodes().enumerate().map(|(at, node)| (&node.conf.name, at)).collect();
        let claims = Claims::of(cluster);
        for job in cluster.holding().filter(|job| !job.gives_cpus_away()) {
            let Some(allocation) = &job.allocation else { continue };
            let mode = cluster.preempt_mode(job);
            let is_aside = job.stands_aside();
            let told = job.making_room.is_some() || is_aside && !job.is_told();
            let mut parts = Vec::new();
            for share in allocation.shares.iter().filter(|share| share.is_open()) {
                let Some(node) = positions.get(&share.node) else { continue };
                let held = share.state == NodeAllocationState::Held;
                let part = Part {
                    job: job.id,
                    node: *node,
                    cpus: if is_aside { claims.unused_by(job, share) } else { share.cpus },
                    memory_mb: share.memory_mb,
                    whole_node: share.whole_node,
                    shared: share.is_shared(),
                    gres: crate::snapshot::build::gres_counts(cluster, share),
                    stays: held && (is_aside || mode == Some(PreemptMode::Suspend)),
                    leaves_at: crate::snapshot::build::leaves_at(cluster, job, share, now),
                    places: places(cluster, share),
                };
                match told || !held {
                    true => room.going.push(part),
                    false => parts.push(part),
                }
            }
            let runs = job.base == flurm_model::JobBase::Running || is_aside;
            // Who waits for a turn makes room only where it would stand aside for that.
            let makes_room = mode.is_some_and(|mode| !is_aside || mode == PreemptMode::Suspend);
            if !runs || told || !makes_room {
                continue;
            }
            let (Some(start), Some(from)) = (job.start, cluster.preemptable_from(job)) else {
                continue;
            };
            if from > now && !is_aside {
                room.again_at = Some(room.again_at.map_or(from, |at| at.min(from)));
                continue;
            }
            let rank = cluster.rank(&room.ranks, job, &job.partition);
            let qos = cluster.qos(&rank.qos).map_or(0, |qos| qos.priority);
            let worth = if room.ranks.are_tiers() { u32::from(rank.tier) } else { qos };
            let (job, attempt) = (job.id, job.attempt);
            room.victims.push(Victim { job, attempt, rank, worth, start, is_aside, parts });
        }
        room.sort();
        room
    }

    /// The first to go first.
    pub(crate) fn sort(&mut self) {
        let youngest_first = self.youngest_first;
        self.victims.sort_by_key(|one| {
            let worth = if youngest_first { 0 } else { one.worth };
            (worth, Reverse(one.start), Reverse(one.job))
        });
    }
}

/// The cores and devices of a share, of a node where it matters which they are.
fn places(cluster: &Cluster, share: &NodeAllocation) -> Option<Arc<Chosen>> {
    let matters = cluster.has_places(&share.node);
    let chosen = || Chosen { cores: share.cores.clone(), gres: share.gres.clone() };
    matters.then(|| Arc::new(chosen()))
}

/// Who makes room for whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preempt {
    /// The job that waits.
    pub job: JobId,
    /// Its attempt.
    pub attempt: AttemptId,
    /// Where it is to start.
    pub partition: PartitionName,
    /// Who makes room.
    pub victims: Vec<(JobId, AttemptId)>,
}

/// The nodes as they will be when everything that goes is gone, but for what is promised.
pub(crate) struct Later {
    nodes: Vec<NodeView>,
}

impl Later {
    pub(crate) fn new(nodes: &[NodeView], room: &Room) -> Self {
        let mut nodes = nodes.to_vec();
        room.going.iter().for_each(|part| part.give_back(&mut nodes));
        Self { nodes }
    }

    #[cfg(test)]
    pub(crate) fn into_nodes(self) -> Vec<NodeView> {
        self.nodes
    }

    /// Promises a place to a job.
    pub(crate) fn promise(&mut self, placed: &Placed) {
        for (at, part) in placed {
            self.nodes[*at].take(part);
        }
    }

    /// A place in what is being given up already.
    pub(crate) fn place(&self, demands: &[Demand], allowed: &[usize]) -> Option<Placed> {
        demands.iter().find_map(|demand| place(demand, &self.nodes, allowed))
    }

    /// A place in that, and in what these jobs have.
    pub(crate) fn place_without(
        &mut self,
        demands: &[Demand],
        allowed: &[usize],
        gone: &[&Victim],
    ) -> Option<Placed> {
        let mut kept: BTreeMap<usize, NodeView> = BTreeMap::new();
        for part in gone.iter().flat_map(|one| &one.parts) {
            kept.entry(part.node).or_insert_with(|| self.nodes[part.node].clone());
            part.give_back(&mut self.nodes);
        }
        let placed = self.place(demands, allowed);
        for (at, node) in kept {
            self.nodes[at] = node;
        }
        placed
    }

    /// Victims that have to go so that a job finds a place: none of them could stay.
    pub(crate) fn victims<'r>(
        &mut self,
        demands: &[Demand],
        allowed: &[usize],
        room: &'r Room,
        rank: &Rank,
    ) -> Option<Vec<&'r Victim>> {
        let places: BTreeSet<usize> = allowed.iter().copied().collect();
        let lower = |one: &&Victim| {
            let there = one.parts.iter().any(|part| places.contains(&part.node));
            there && room.ranks.yields(&one.rank, rank)
        };
        let lower: Vec<&Victim> = room.victims.iter().filter(lower).collect();
        // Who stands aside already is no loss.
        let (aside, lower): (Vec<&Victim>, Vec<&Victim>) =
            lower.into_iter().partition(|one| one.is_aside);
        let mut suffices = |gone: &[&Victim]| {
            let gone: Vec<&Victim> = aside.iter().chain(gone).copied().collect();
            self.place_without(demands, allowed, &gone).is_some()
        };
        if lower.is_empty() || !suffices(&lower) {
            return None;
        }
        if let Some(alone) = lower.iter().take(ALONE_MAX).find(|one| suffices(&[**one])) {
            return Some(vec![alone]);
        }
        // As many of the first ones as are needed.
        let (mut least, mut most) = (1, lower.len());
        while least < most {
            let middle = least + (most - least) / 2;
            match suffices(&lower[..middle]) {
                true => most = middle,
                false => least = middle + 1,
            }
        }
        let mut gone: Vec<&Victim> = lower[..most].to_vec();
        if !suffices(&gone) {
            gone = lower;
        }
        // Whoever can stay does, the most worthy first.
        for nth in (0..gone.len()).rev() {
            let mut fewer = gone.clone();
            fewer.remove(nth);
            if suffices(&fewer) {
                gone = fewer;
            }
        }
        Some(gone)
    }
}
