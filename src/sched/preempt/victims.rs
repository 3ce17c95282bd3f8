//! The jobs that can be preempted, and the state of the nodes without them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    Chosen, Cluster, NodeAllocationState, NodeName, PartitionName, PreemptMode, Rank, Ranks,
};

use crate::backfill::timeline::Placed;
use crate::preempt::suspended::Claims;
use crate::preempt::suspended::cpus_blocked;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::{ExpectedRelease, NodeView};

/// Resources that a preemptable or ending job holds on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VictimAllocation {
    /// The job.
    pub job: JobId,
    /// Position in `Snapshot::nodes`.
    pub node: usize,
    /// CPUs.
    pub cpus: u32,
    /// Memory, MB.
    pub memory_mb: u64,
    /// Whether the allocation is exclusive.
    pub whole_node: bool,
    /// Whether the CPUs can be oversubscribed.
    pub shared: bool,
    /// Counts, indexed like the node's GRES entries.
    pub gres: Vec<u64>,
    /// The job is or would be suspended, so it releases only its CPUs.
    pub stays: bool,
    /// Expected release time, as in `Snapshot::leaves`.
    pub leaves_at: Option<Time>,
    /// The specific cores and devices, if placement depends on them.
    pub places: Option<Arc<Chosen>>,
}

impl VictimAllocation {
    /// Releases these resources in `nodes`.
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
        // An exclusive job is the only job on its node.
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

    /// Removes the released resources from the expected releases.
    pub(crate) fn forget(&self, leaves: &mut Vec<ExpectedRelease>) {
        let same = |leave: &ExpectedRelease| (leave.job, leave.node) == (self.job, self.node);
        let Some(at) = leaves.iter().position(same) else { return };
        match self.stays {
            true => (leaves[at].cpus, leaves[at].whole_node) = (0, false),
            false => _ = leaves.swap_remove(at),
        }
    }
}

/// A preemptable job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victim {
    /// The job.
    pub job: JobId,
    /// Its attempt.
    pub attempt: AttemptId,
    /// Preemption rank.
    pub rank: Rank,
    /// `PriorityTier` or QOS priority; lower values are preempted first.
    pub worth: u32,
    /// When it started.
    pub start: Time,
    /// The job is already suspended and needs no command.
    pub is_aside: bool,
    /// Its resources per node.
    pub parts: Vec<VictimAllocation>,
}

/// Preemptable jobs and pending releases. Empty if preemption is off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreemptCandidates {
    /// Preemption order.
    pub ranks: Ranks,
    /// `youngest_first`.
    pub youngest_first: bool,
    /// Jobs that can be preempted now, in order of preference.
    pub victims: Vec<Victim>,
    /// Resources of jobs that are ending or already being preempted.
    pub going: Vec<VictimAllocation>,
    /// Next expiry of a job's `PreemptExemptTime`.
    pub again_at: Option<Time>,
}

impl PreemptCandidates {
    /// Collects the cluster's preemption candidates.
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
            let summary = job.preempt_grace.is_some() || is_aside && !job.is_told();
            let mut parts = Vec::new();
            for share in allocation.shares.iter().filter(|share| share.is_open()) {
                let Some(node) = positions.get(&share.node) else { continue };
                let held = share.state == NodeAllocationState::Held;
                let part = VictimAllocation {
                    job: job.id,
                    node: *node,
                    cpus: if is_aside {
                        claims.unused_by(job, share)
                    } else {
                        cpus_blocked(cluster, share)
                    },
                    memory_mb: share.memory_mb,
                    whole_node: crate::snapshot::build::closes_node(cluster, share),
                    shared: share.is_shared(),
                    gres: crate::snapshot::build::gres_counts(cluster, share),
                    stays: held && (is_aside || mode == Some(PreemptMode::Suspend)),
                    leaves_at: crate::snapshot::build::leaves_at(cluster, job, share, now),
                    places: Some(Arc::new(Chosen {
                        cores: share.cores.clone(),
                        gres: share.gres.clone(),
                    })),
                };
                match summary || !held {
                    true => room.going.push(part),
                    false => parts.push(part),
                }
            }
            let runs = job.base == flurm_model::JobBase::Running || is_aside;
            // A gang-suspended job is a candidate only if its preempt mode is suspend.
            let is_preemptable = mode.is_some_and(|mode| !is_aside || mode == PreemptMode::Suspend);
            if !runs || summary || !is_preemptable {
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
        // An array's last task has its lowest job ID.
        room.victims.sort_by_cached_key(|one| {
            let array = cluster.job(one.job).and_then(|job| job.array.as_ref());
            array.map_or((one.job, None), |array| (array.job, array.task))
        });
        room.sort();
        room
    }

    /// Sorts the victims as Slurm does: by tier or QOS priority, of which 16 bits count, and node
    /// count; or by the second of their start. Ties keep their order.
    pub(crate) fn sort(&mut self) {
        match self.youngest_first {
            true => self.victims.sort_by_key(|one| Reverse(one.start.secs())),
            false => self.victims.sort_by_key(|one| (one.worth.min(0xffff), one.parts.len())),
        }
    }
}

/// A preemption decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preempt {
    /// The pending preemptor.
    pub job: JobId,
    /// Its attempt.
    pub attempt: AttemptId,
    /// Partition in which it will start.
    pub partition: PartitionName,
    /// Jobs to preempt.
    pub victims: Vec<(JobId, AttemptId)>,
}

/// Node state after all pending releases, minus the resources promised to pending jobs.
pub(crate) struct ProjectedNodes {
    nodes: Vec<NodeView>,
}

impl ProjectedNodes {
    pub(crate) fn new(nodes: &[NodeView], room: &PreemptCandidates) -> Self {
        let mut nodes = nodes.to_vec();
        room.going.iter().for_each(|part| part.give_back(&mut nodes));
        Self { nodes }
    }

    #[cfg(test)]
    pub(crate) fn into_nodes(self) -> Vec<NodeView> {
        self.nodes
    }

    /// Sets a placement aside for a job.
    pub(crate) fn promise(&mut self, placed: &Placed) {
        for (at, part) in placed {
            self.nodes[*at].take(part);
        }
    }

    /// Finds a placement that needs no further preemption.
    pub(crate) fn place(&self, demands: &[Demand], allowed: &[usize]) -> Option<Placed> {
        demands.iter().find_map(|demand| place(demand, &self.nodes, allowed))
    }

    /// Finds a placement as if the jobs in `gone` were also preempted.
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
}
