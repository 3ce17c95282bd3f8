//! The CPUs that count for a job: all of a whole node or socket, even if it may use fewer, as with
//! `--core-spec`. Accounting, usage and limits count them from cluster version 22.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::{
    Amounts, Annotation, CLUSTER_VERSION_LIMITS, Cluster, CoreMap, Job, JobSpec, Node,
    NodeAllocation, NodeName, Placement, SelectUnit,
};

fn socket_cpus(map: &CoreMap) -> u32 {
    (u32::from(map.per_socket) * u32::from(map.cpus_per_core)).max(1)
}

impl Job {
    /// The CPUs that the job is charged for beyond those of its allocation.
    pub(crate) fn unused_cpus(&self) -> u64 {
        let Some(text) = self.spec.requests.annotation(Annotation::UnusedCpus) else { return 0 };
        let mut fields = text.split(',');
        let usual = fields.next();
        let others: BTreeMap<&str, &str> =
            fields.filter_map(|field| field.rsplit_once('=')).collect();
        let shares = self.allocation.iter().flat_map(|all| &all.shares);
        shares
            .filter_map(|share| {
                others.get(share.node.as_str()).copied().or(usual)?.parse::<u64>().ok()
            })
            .sum()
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
        amounts.add_alternative_licenses(spec);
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
        let job = &self.jobs[&id];
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let mut counts = shares.map(|share| (&share.node, self.charged_cpus(share) - share.cpus));
        let usual = counts.next().map_or(0, |(_, count)| count);
        let others = counts
            .filter(|(_, count)| *count != usual)
            .map(|(node, count)| format!(",{node}={count}"));
        let others = String::from_iter(others);
        let text = (usual > 0 || !others.is_empty()).then(|| format!("{usual}{others}"));
        if self.version() >= CLUSTER_VERSION_LIMITS
            && job.spec.requests.annotation(Annotation::UnusedCpus) != text.as_deref()
        {
            self.change_job(at, id, |job, _| {
                Arc::make_mut(&mut job.spec)
                    .requests
                    .annotate(Annotation::UnusedCpus, text.as_deref());
            });
        }
    }
}
