//! `MaxCPUsPerSocket`: the limit on CPUs per socket for all jobs of a partition together
//! (slurm.conf(5)).
//!
//! Cores over the limit are excluded in the same way as those of a partial-node reservation.

use flurm_base::BitSet;

use crate::{
    AvailabilityMap, Cluster, CoreMap, Limit, Node, NodeAvailability, NodeName, PartitionName,
};

impl Cluster {
    /// Availability for the partition's next job, on nodes where the limit excludes free cores.
    pub fn socket_fences(&self, partition: &PartitionName) -> AvailabilityMap {
        self.limited(partition, |node| {
            let taken = self.index.cores_taken(&node.conf.name).cloned();
            (taken.unwrap_or_default(), self.partition_cores(partition, &node.conf.name))
        })
    }

    /// Like [`Self::socket_fences`], for an idle cluster.
    pub fn socket_fences_when_idle(&self, partition: &PartitionName) -> AvailabilityMap {
        self.limited(partition, |_| (BitSet::new(), BitSet::new()))
    }

    fn limited(
        &self,
        partition: &PartitionName,
        used: impl Fn(&Node) -> (BitSet, BitSet),
    ) -> AvailabilityMap {
        let conf = self.partitions.get(partition).map(|partition| &partition.conf);
        let Some(Limit::Max(cpus)) = conf.map(|conf| conf.cpus_per_socket_max) else {
            return AvailabilityMap::new();
        };
        let members = self.index.members.get(partition).into_iter().flatten();
        let nodes = members.filter_map(|name| self.nodes.get(name));
        let closed = nodes.filter_map(|node| {
            let (taken, own) = used(node);
            let mut free = node.conf.cores_beside(0);
            free.subtract(&taken);
            let over = over_limit(CoreMap::of(&node.conf), cpus, &free, &own);
            (!over.is_empty()).then(|| (node.conf.name.clone(), NodeAvailability::excluding(over)))
        });
        closed.collect()
    }

    /// Cores allocated on a node to the jobs of a partition.
    fn partition_cores(&self, partition: &PartitionName, node: &NodeName) -> BitSet {
        let mut cores = BitSet::new();
        let jobs = self.jobs_on(node).filter(|job| job.partition == *partition);
        let shares = jobs.filter_map(|job| job.allocation.as_ref()?.share(node));
        shares.filter(|share| share.is_open()).for_each(|share| cores.union_with(&share.cores));
        cores
    }
}

/// The highest-numbered free cores of each socket that, added to `own`, would exceed the limit.
fn over_limit(map: CoreMap, cpus: u32, free: &BitSet, own: &BitSet) -> BitSet {
    let most = (cpus / u32::from(map.cpus_per_core)) as usize;
    let per_socket = usize::from(map.per_socket);
    let mut over = BitSet::new();
    for socket in 0..usize::from(map.sockets) {
        let of_socket = |core: &usize| core / per_socket == socket;
        let left = most.saturating_sub(own.iter().filter(of_socket).count());
        free.iter().filter(of_socket).skip(left).for_each(|core| _ = over.insert(core));
    }
    over
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(cores: &[usize]) -> BitSet {
        let mut set = BitSet::new();
        cores.iter().for_each(|core| _ = set.insert(*core));
        set
    }

    #[test]
    fn each_socket_is_closed_beyond_the_limit() {
        let map = CoreMap { sockets: 2, per_socket: 4, cpus_per_core: 1 };
        let all = BitSet::full(8);
        assert_eq!(over_limit(map, 3, &all, &set(&[])), set(&[3, 7]));
        assert_eq!(over_limit(map, 3, &set(&[2, 3, 4, 5, 6, 7]), &set(&[0, 1])), set(&[3, 7]));
        assert_eq!(over_limit(map, 8, &all, &set(&[])), set(&[]));
        let threads = CoreMap { cpus_per_core: 2, ..map };
        assert_eq!(over_limit(threads, 5, &all, &set(&[])), set(&[2, 3, 6, 7]));
    }
}
