//! The scheduler's input: an immutable copy of the relevant cluster state.

pub(crate) mod build;
pub(crate) mod incremental;
pub(crate) mod view;

use flurm_base::{Span, Time};
use flurm_model::shape::allocation::Rules;
use flurm_model::{JobSpec, Limit, PartitionConf, ReservedParts, Select};

use crate::select::demand::Demand;
use crate::select::switches::Near;
use crate::{ExpectedRelease, JobView, NodeView, PartitionView};

/// The cluster state that a scheduling pass reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The time to plan for.
    pub now: Time,
    /// Consumable resources (`SelectTypeParameters`).
    pub select: Select,
    /// Maximum number of backfill bookings; zero disables backfill.
    pub planned_max: u32,
    /// Cluster-wide `OverTimeLimit`, minutes; partitions may override it.
    pub over_time_limit: Limit,
    /// Latest release times of running jobs, excluding jobs without a time limit.
    pub leaves: Vec<ExpectedRelease>,
    /// Nodes, in the configuration's order.
    pub nodes: Vec<NodeView>,
    /// Partitions, in the configuration's order.
    pub partitions: Vec<PartitionView>,
    /// Pending jobs by descending priority, then submit time, then job ID.
    pub pending: Vec<JobView>,
    /// Free licenses.
    pub licenses: crate::Licenses,
    /// Reservations.
    pub reservations: Vec<flurm_model::Reservation>,
    /// Resources of partial-node reservations.
    pub parts: ReservedParts,
    /// Preemptable jobs.
    pub room: crate::PreemptCandidates,
    /// Topology-aware placement settings.
    pub near: TopologyPolicy,
}

/// Topology-aware placement settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopologyPolicy {
    /// Nodes are connected by switches.
    pub connected: bool,
    /// Topology applies only to jobs that request `--switches`.
    pub optional: bool,
    /// Maximum wait for `--switches` (`max_switch_wait`).
    pub wait_max: Span,
    /// Nodes per block; 0 for a tree topology.
    pub block_size: u32,
}

impl TopologyPolicy {
    /// Returns the job's `--switches` count and the time at which it stops applying.
    pub(crate) fn wait_of(&self, spec: &JobSpec, submit: Time) -> Option<(u32, Time)> {
        let (count, seconds) = spec.requests.switches.filter(|_| self.connected)?;
        let wait = seconds.map_or(self.wait_max, |seconds| Span::secs(u64::from(seconds)));
        Some((count, submit + wait.min(self.wait_max)))
    }
}

impl Snapshot {
    /// The cluster's settings of selection, which the first node's room has.
    pub(crate) fn rules(&self) -> Rules {
        let room = self.nodes.first().and_then(|node| node.room.as_ref());
        room.map(|room| room.rules()).unwrap_or_default()
    }

    /// Returns a job's alternative demands in a partition, most preferred first. Feasibility checks
    /// pass no `submit` time, which disables the `--switches` limit.
    pub(crate) fn demands(
        &self,
        spec: &JobSpec,
        conf: &PartitionConf,
        submit: Option<Time>,
    ) -> Vec<Demand> {
        let mut demands = Demand::of(spec, conf, self.select, self.rules());
        let requests_switches = spec.requests.switches.is_some();
        let wait = submit.and_then(|submit| self.near.wait_of(spec, submit));
        let most = wait.filter(|(_, until)| self.now < *until).map(|(count, _)| count);
        let near = self.fabrics().and_then(|fabrics| Near::of(&fabrics, spec, &conf.name));
        let near = near.filter(|near| near.is_strict() || requests_switches || !self.near.optional);
        for (demand, near) in demands.iter_mut().zip(near.iter().cycle()) {
            demand.follow(near.clone());
            demand.switches_max = most.filter(|_| demand.near.is_some() && !near.is_strict());
        }
        self.filter_nodes(spec, demands)
    }

    /// Future times at which `--switches` waits expire.
    pub(crate) fn switch_waits(&self) -> impl Iterator<Item = Time> {
        let waits = self.pending.iter().filter_map(|job| self.near.wait_of(&job.spec, job.submit));
        waits.map(|(_, until)| until).filter(|until| *until > self.now)
    }

    /// A partition by its name.
    pub fn partition(&self, name: &str) -> Option<&PartitionView> {
        self.partitions.iter().find(|partition| partition.conf.name.as_str() == name)
    }
}
