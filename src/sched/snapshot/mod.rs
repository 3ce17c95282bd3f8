//! The scheduler's input: an immutable copy of the relevant cluster state.

pub(crate) mod build;
pub(crate) mod view;

use flurm_base::{Span, Time};
use flurm_model::{JobSpec, Limit, PartitionConf, ReservedParts, Select};

use crate::select::demand::Demand;
use crate::{ExpectedRelease, JobView, NodeView, PartitionView};

/// What the planner sees of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The time to plan for.
    pub now: Time,
    /// What is handed out.
    pub select: Select,
    /// For how many waiting jobs a start is planned ahead; zero without backfill.
    pub planned_max: u32,
    /// Minutes that jobs may run over their limit, where their partition does not say.
    pub over_time_limit: Limit,
    /// When running jobs leave at the latest. Jobs without a limit are not among them.
    pub leaves: Vec<ExpectedRelease>,
    /// Nodes, in the configuration's order.
    pub nodes: Vec<NodeView>,
    /// Partitions, in the configuration's order.
    pub partitions: Vec<PartitionView>,
    /// Waiting jobs: higher priority first, then older, then smaller number.
    pub pending: Vec<JobView>,
    /// Licences that are free.
    pub licenses: crate::Licenses,
    /// Reservations.
    pub reservations: Vec<flurm_model::Reservation>,
    /// What they have of nodes that they do not have as a whole.
    pub parts: ReservedParts,
    /// Who may have to make room for others.
    pub room: crate::Room,
    /// Whether jobs get nodes that are near each other.
    pub near: TopologyPolicy,
}

/// Whether jobs get nodes that are near each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopologyPolicy {
    /// Nodes are connected by switches.
    pub connected: bool,
    /// Only jobs that ask for few switches go by them.
    pub optional: bool,
    /// The longest that a job waits for fewer switches.
    pub wait_max: Span,
    /// Nodes of a block; 0 where there are switches.
    pub block_size: u32,
}

impl TopologyPolicy {
    /// Until when a job waits for no more than so many switches (`--switches`), given when it came.
    pub(crate) fn wait_of(&self, spec: &JobSpec, submit: Time) -> Option<(u32, Time)> {
        let (count, seconds) = spec.requests.switches.filter(|_| self.connected)?;
        let wait = seconds.map_or(self.wait_max, |seconds| Span::secs(u64::from(seconds)));
        Some((count, submit + wait.min(self.wait_max)))
    }
}

impl Snapshot {
    /// What a job needs in a partition, wish by wish. `submit` is when it came; without that it is asked
    /// what could ever be.
    pub(crate) fn demands(
        &self,
        spec: &JobSpec,
        conf: &PartitionConf,
        submit: Option<Time>,
    ) -> Vec<Demand> {
        let mut demands = Demand::of(spec, conf, self.select);
        let asks = spec.requests.switches.is_some();
        let wait = submit.and_then(|submit| self.near.wait_of(spec, submit));
        let most = wait.filter(|(_, until)| self.now < *until).map(|(count, _)| count);
        for demand in &mut demands {
            demand.near = self.near.connected && (asks || !self.near.optional);
            demand.switches_max = most;
            let blocks = demand.nodes_min.div_ceil(self.near.block_size.max(1)).max(1);
            let in_blocks = self.near.block_size > 0;
            demand.segment = if in_blocks { u32::from(spec.requests.segment) } else { 0 };
            demand.blocks_max = Some(blocks).filter(|_| in_blocks && demand.segment == 0);
        }
        demands
    }

    /// When jobs that wait have waited long enough for fewer switches.
    pub(crate) fn switch_waits(&self) -> impl Iterator<Item = Time> {
        let waits = self.pending.iter().filter_map(|job| self.near.wait_of(&job.spec, job.submit));
        waits.map(|(_, until)| until).filter(|until| *until > self.now)
    }

    /// A partition by its name.
    pub fn partition(&self, name: &str) -> Option<&PartitionView> {
        self.partitions.iter().find(|partition| partition.conf.name.as_str() == name)
    }
}
