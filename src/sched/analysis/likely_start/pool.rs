//! The nodes that a job could use, as one amount of resources.

use std::collections::BTreeMap;

use flurm_model::shape::allocation::MemoryNeed;
use flurm_model::{Job, JobSpec, NodeAllocation, NodeBounds, NodeName};

use crate::{JobView, NodeView, PartitionView, Snapshot};

/// CPUs, memory in MB, and units of one GRES.
pub(super) type Amount = [f64; 3];

pub(super) fn sum(amounts: impl Iterator<Item = Amount>) -> Amount {
    amounts.fold([0.0; 3], |sum, more| std::array::from_fn(|nth| sum[nth] + more[nth]))
}

pub(super) struct Pool<'s> {
    snapshot: &'s Snapshot,
    /// The size of each node.
    nodes: BTreeMap<&'s str, Amount>,
    pub(super) capacity: Amount,
    /// The name of the GRES that is counted.
    gres: String,
    job: &'s JobView,
    /// The part of each partition's nodes that are in the pool.
    overlaps: BTreeMap<&'s str, f64>,
}

impl<'s> Pool<'s> {
    /// Returns `None` if no node suits the job.
    pub(super) fn of(
        snapshot: &'s Snapshot,
        job: &'s JobView,
        partition: &PartitionView,
        bounds: &NodeBounds,
    ) -> Option<Self> {
        let demand = snapshot.demands(&job.spec, &partition.conf, None).pop()?;
        let wanted = demand.needs.gres.first().map(|request| request.name.clone());
        let gres = wanted.clone().unwrap_or_else(|| String::from("gpu"));
        let size = |node: &NodeView| {
            let parts = node.gres_parts().iter().filter(|part| part.name == gres);
            let memory_mb = if snapshot.select.memory { node.memory_mb } else { 0 };
            [node.cpus.into(), memory_mb as f64, parts.map(|part| part.count as f64).sum()]
        };
        let names_all = demand.required.len() >= demand.nodes_min as usize;
        let members = partition.nodes.iter().map(|at| &snapshot.nodes[*at]).filter(|node| {
            node.usable
                && bounds.allow(&node.name)
                && demand.suits(node)
                && (!names_all || demand.required.contains(&node.name))
                && (wanted.is_none() || size(node)[2] > 0.0)
        });
        let nodes = BTreeMap::from_iter(members.map(|node| (node.name.as_str(), size(node))));
        let capacity = sum(nodes.values().copied());
        let pool = Self { snapshot, nodes, capacity, gres, job, overlaps: BTreeMap::new() };
        Some(pool).filter(|pool| !pool.nodes.is_empty())
    }

    /// The size of those of `nodes` that are in the pool.
    pub(super) fn size_of(&self, nodes: &[NodeName]) -> Amount {
        sum(nodes.iter().filter_map(|name| self.nodes.get(name.as_str()).copied()))
    }

    /// Whether a job takes from the pool. Another reservation is withheld as a whole instead.
    fn is_used_by(&self, spec: &JobSpec) -> bool {
        spec.requests.reservation.is_none()
            || spec.requests.reservation == self.job.spec.requests.reservation
    }

    /// A job's allocated resources in the pool, if it has any.
    pub(super) fn held_by(&self, job: &Job) -> Option<Amount> {
        let amount = |share: &NodeAllocation| {
            let size = self.nodes.get(share.node.as_str())?;
            let devices = share.gres.iter().filter(|held| held.name == self.gres);
            let own: Amount = [
                share.cpus.into(),
                share.memory_mb as f64,
                devices.map(|it| it.count as f64).sum(),
            ];
            Some(if share.whole_node {
                *size
            } else {
                [0, 1, 2].map(|nth| own[nth].min(size[nth]))
            })
        };
        let shares = job.allocation.iter().flat_map(|all| &all.shares).filter(|it| it.is_open());
        Some(sum(shares.filter_map(amount)))
            .filter(|amount| amount[0] > 0.0 && self.is_used_by(&job.spec))
    }

    /// A pending job's request within the pool, if it has any. Jobs other than the one being
    /// forecast count in proportion to their partition's overlap with the pool.
    pub(super) fn share_of(
        &mut self,
        job: &JobView,
        partition: &'s PartitionView,
    ) -> Option<Amount> {
        let overlap = *self.overlaps.entry(partition.conf.name.as_str()).or_insert_with(|| {
            let nodes = partition.nodes.iter().map(|at| &self.snapshot.nodes[*at]);
            let usable = Vec::from_iter(nodes.filter(|node| node.usable));
            let common = usable.iter().filter(|node| self.nodes.contains_key(node.name.as_str()));
            common.count() as f64 / usable.len().max(1) as f64
        });
        let part = Some(if job.id == self.job.id { 1.0 } else { overlap })
            .filter(|it| *it > 0.0 && self.is_used_by(&job.spec))?;
        let demand = self.snapshot.demands(&job.spec, &partition.conf, None).pop()?;
        let (needs, node) = (&demand.needs, self.capacity.map(|it| it / self.nodes.len() as f64));
        let cpus = needs.cpus.max(needs.cpus_per_node * u64::from(demand.nodes_min)) as f64;
        let nodes = (cpus / node[0].max(1.0)).ceil().max(demand.nodes_min.into());
        let memory_mb = match needs.memory {
            MemoryNeed::All => nodes * node[1],
            MemoryNeed::PerNode(mb) => nodes * mb as f64,
            MemoryNeed::PerCpu(mb) => cpus * mb as f64,
            _ => 0.0,
        };
        let requests = needs.gres.iter().filter(|request| request.name == self.gres);
        let units = requests.map(|it| (it.per_job as f64).max(it.on_node(0) as f64 * nodes)).sum();
        let amount =
            if needs.whole_node { node.map(|it| it * nodes) } else { [cpus, memory_mb, units] };
        Some([0, 1, 2].map(|nth| (amount[nth] * part).min(self.capacity[nth])))
    }
}
