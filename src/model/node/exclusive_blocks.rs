//! `--exclusive=topo` and a partition's `Exclusive=TOPO`: a job shares its base blocks with no other.

use std::sync::Arc;

use crate::{Cluster, Fabric, Job, JobBase, Node, Start};

impl Cluster {
    /// The running jobs that have base blocks to themselves, each with the indexes of all their nodes.
    pub fn closed_blocks(&self) -> impl Iterator<Item = (&Job, Vec<u32>)> {
        let has_blocks = self.fabrics().all().any(|fabric| fabric.has_blocks());
        has_blocks.then(|| self.holding()).into_iter().flatten().filter_map(|job| {
            let fabric = self.closed_fabric(job)?;
            let shares = job.allocation.iter().flat_map(|all| &all.shares);
            let nodes = shares.filter(|it| it.is_open()).filter_map(|it| self.node(&it.node));
            Some((job, fabric.whole_leaves(nodes.map(|node| node.index))))
        })
    }

    /// Whether a job on another node of its base block keeps all jobs off a node.
    pub fn is_blocked(&self, node: &Node) -> bool {
        let closes = |fabric: &Arc<Fabric>| {
            let mut jobs = self.jobs_in_blocks(fabric, [node.index]);
            jobs.any(|job| self.closed_fabric(job).is_some_and(|own| Arc::ptr_eq(own, fabric)))
        };
        self.fabrics().all().filter(|fabric| fabric.has_blocks()).any(closes)
            && self.is_vacant(&node.conf.name)
    }

    /// Whether a start would put a job into a base block with another, against the wish of either.
    pub(crate) fn shares_closed_block(&self, job: &Job, start: &Start) -> bool {
        let own = self.fabrics().exclusive_for(&job.spec, &start.partition);
        let conflicts = |fabric: &Arc<Fabric>| {
            let is_this =
                |other: Option<&Arc<Fabric>>| other.is_some_and(|it| Arc::ptr_eq(it, fabric));
            let nodes = start.placements.iter().filter_map(|part| self.node(&part.node));
            self.jobs_in_blocks(fabric, nodes.map(|node| node.index))
                .filter(|other| other.base == JobBase::Running)
                .any(|other| is_this(own) || is_this(self.closed_fabric(other)))
        };
        self.version() >= crate::CLUSTER_VERSION_FABRIC
            && self.fabrics().all().filter(|fabric| fabric.has_blocks()).any(conflicts)
    }

    fn closed_fabric(&self, job: &Job) -> Option<&Arc<Fabric>> {
        let fabric = self.fabrics().exclusive_for(&job.spec, &job.partition);
        fabric.filter(|_| job.base != JobBase::Suspended)
    }

    /// The jobs in the base blocks of `nodes`, once for each of their nodes there.
    fn jobs_in_blocks(
        &self,
        fabric: &Fabric,
        nodes: impl IntoIterator<Item = u32>,
    ) -> impl Iterator<Item = &Job> {
        let order = &self.index.node_order;
        let name = move |index: u32| {
            let at = order.binary_search_by_key(&index, |name| self.nodes[name].index).ok()?;
            Some(&order[at])
        };
        fabric.whole_leaves(nodes).into_iter().filter_map(name).flat_map(|name| self.jobs_on(name))
    }
}
