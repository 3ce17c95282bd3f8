//! Works out why a job does not fit in a partition, for [`crate::Diagnoser`].

use flurm_model::{NodeBounds, NodeName, PartitionName};

use crate::pass::placement::{VACANT, within};
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::shortage::{Shortage, Supply};
use crate::{JobView, NodeView, PartitionView, Policy, Snapshot};

/// The resources that a job lacks in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The partition.
    pub partition: PartitionName,
    /// The resources that were counted as available.
    pub supply: Supply,
    /// The scarce resources; never empty.
    pub shortages: Vec<Shortage>,
    /// The number of nodes that satisfy the job's constraints, and of all in the partition.
    pub matching: (usize, usize),
    /// Nodes that the job could use, but that are out of service.
    pub out_of_service: Vec<NodeName>,
    /// Nodes that the job could use, but that are reserved within its time limit.
    pub reserved: Vec<NodeName>,
}

/// Returns what the only pending job of `alone` lacks in its first partition, if anything.
pub(crate) fn shortfall(alone: &Snapshot) -> Option<Shortfall> {
    let job = alone.pending.first()?;
    let partition = alone.partition(job.partitions.first()?.as_str())?;
    let policy = Policy::default();
    Pass::new(alone, None, &policy).shortfall(job, partition)
}

impl<'a> Pass<'a> {
    /// Tries the configured nodes, then the available ones, then their free resources.
    fn shortfall(&self, job: &'a JobView, partition: &'a PartitionView) -> Option<Shortfall> {
        let demand = self.demands(job, partition).pop()?;
        let bounds = self.bounds(job, partition).unwrap_or_default();
        let confined = job.spec.requests.reservation.is_some();
        let open = NodeBounds::default();
        let members = within(&self.nodes, if confined { &bounds } else { &open }, &partition.nodes);
        let is_open = |at: &usize| self.nodes[*at].usable && bounds.allow(&self.nodes[*at].name);
        let available: Vec<usize> = members.iter().copied().filter(is_open).collect();
        let demands = std::slice::from_ref(&demand);
        let when_idle = self.fenced(demands, partition, &bounds, Some(VACANT));
        let now = self.quotas.beside(partition, self.fenced(demands, partition, &bounds, None));
        let stages: [(Supply, &Demand, &[NodeView], &[usize]); 3] = [
            (Supply::Configured, &demand, self.vacant.of(self.snapshot), &members),
            (Supply::Available, &when_idle[0], self.vacant.of(self.snapshot), &available),
            (Supply::Free, &now[0], &self.nodes, &available),
        ];
        let (supply, shortages) = stages
            .into_iter()
            .map(|(supply, demand, nodes, some)| (supply, demand.shortages(nodes, some)))
            .find(|(_, shortages)| !shortages.is_empty())?;
        let matching = || {
            members
                .iter()
                .map(|at| &self.vacant.of(self.snapshot)[*at])
                .filter(|it| demand.suits(it))
        };
        let useful = |lost: &dyn Fn(&NodeView) -> bool| -> Vec<NodeName> {
            let useful = matching().filter(|node| lost(node) && demand.is_helped_by(node));
            useful.filter(|_| supply != Supply::Configured).map(|node| node.name.clone()).collect()
        };
        let parts = bounds.availability(&self.snapshot.parts, Some(VACANT));
        let is_reserved = |node: &NodeView| {
            node.usable
                && (!bounds.allow(&node.name) || !confined && parts.contains_key(&node.name))
        };
        Some(Shortfall {
            partition: partition.conf.name.clone(),
            supply,
            shortages,
            matching: (matching().count(), members.len()),
            out_of_service: useful(&|node| !node.usable),
            reserved: useful(&is_reserved),
        })
    }
}
