//! The CPUs that count for a job: all of a whole node or socket, even if it may use fewer, as with
//! `--core-spec`. Accounting, usage and limits count them from cluster version 22.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::job::details::UnusedCpus;
use crate::{
    Amounts, CLUSTER_VERSION_LIMITS, Cluster, CoreMap, Job, JobSpec, Node, NodeAllocation,
    NodeName, Placement, SelectUnit,
};

fn socket_cpus(map: &CoreMap) -> u32 {
    (u32::from(map.per_socket) * u32::from(map.cpus_per_core)).max(1)
}

impl Job {
    /// The CPUs that the job is charged for beyond those of its allocation.
    pub(crate) fn unused_cpus(&self) -> u64 {
        let Some(unused) = &self.details().unused_cpus else { return 0 };
        let others = BTreeMap::from_iter(unused.others.iter().map(|(name, count)| (name, *count)));
        let shares = self.allocation.iter().flat_map(|all| &all.shares);
        shares.map(|share| others.get(&share.node).unwrap_or(&unused.usual)).sum()
    }
}

impl Cluster {
    /// The CPUs of a node that count for a job.
    pub fn charged_cpus(&self, share: &NodeAllocation) -> u32 {
        let Some(node) = self.rounding_node(&share.node, share.whole_node) else {
            return share.cpus;
        };
        if share.whole_node {
            return node.conf.usable_cpus().max(share.cpus);
        }
        let map = CoreMap::of(&node.conf);
        let sockets: BTreeSet<usize> =
            share.cores.iter().map(|core| core / usize::from(map.per_socket.max(1))).collect();
        u32::try_from(sockets.len())
            .unwrap_or(u32::MAX)
            .saturating_mul(socket_cpus(&map))
            .max(share.cpus)
    }

    /// The TRES that count for a job whose cores are not selected yet.
    pub fn charged_tres<'p>(
        &self,
        spec: &JobSpec,
        parts: impl IntoIterator<Item = &'p Placement> + Clone,
    ) -> Amounts {
        let mut amounts = Amounts::placed(spec, parts.clone());
        if self.version() < CLUSTER_VERSION_LIMITS {
            return amounts;
        }
        self.add_alternative_licenses(&mut amounts, spec);
        for part in parts {
            let Some(node) = self.rounding_node(&part.node, part.whole_node) else { continue };
            let sockets = part.cpus.checked_next_multiple_of(socket_cpus(&CoreMap::of(&node.conf)));
            let charged =
                sockets.filter(|_| !part.whole_node).unwrap_or_else(|| node.conf.usable_cpus());
            amounts.cpus += u64::from(charged.saturating_sub(part.cpus));
        }
        amounts
    }

    /// The node, if it is allocated whole or by socket.
    fn rounding_node(&self, name: &NodeName, is_whole: bool) -> Option<&Node> {
        (is_whole || self.settings.select.unit == SelectUnit::Socket).then(|| self.node(name))?
    }

    /// Keeps the counts of a job that has just started, because its nodes may be reconfigured.
    pub(crate) fn store_unused_cpus(&mut self, at: Time, id: JobId) {
        let job = Arc::clone(self.job_record(id).expect("the job exists"));
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let mut counts =
            shares.map(|it| (it.node.clone(), u64::from(self.charged_cpus(it) - it.cpus)));
        let usual = counts.next().map_or(0, |(_, count)| count);
        let unused = UnusedCpus { usual, others: counts.filter(|it| it.1 != usual).collect() };
        let unused = (usual != 0 || !unused.others.is_empty()).then(|| Box::new(unused));
        if job.details().unused_cpus != unused {
            self.change_details(at, id, |it| it.set_unused_cpus(unused));
        }
    }
}
