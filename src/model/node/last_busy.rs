//! `LastBusyTime`: when a node last became idle. `SuspendTime` and idle triggers count from it.

use flurm_base::JobId;

use crate::cluster::apply::Context;
use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, JobBase, Node, NodeFlags, NodeName,
    legacy,
};

impl Cluster {
    /// Sets the time of a node that a job has left.
    pub(crate) fn stamp_freed_node(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::stamp_node(self, cx, name);
        }
        if !self.was_stamped_at_failure(name) {
            self.stamp_if_idle(cx, name);
        }
    }

    /// Whether a node is DOWN, and so idle since its jobs failed and not since their cleanup.
    fn was_stamped_at_failure(&self, name: &NodeName) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return false;
        }
        self.nodes.get(name).is_some_and(Node::is_down)
    }

    /// Sets the time of a node whose jobs have just failed.
    pub(super) fn stamp_failed_node(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        if self.was_stamped_at_failure(name) {
            self.stamp_if_idle(cx, name);
        }
    }

    /// Sets the time of a node that a job has left without a cleanup there.
    pub(crate) fn stamp_unconfirmed_node(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        self.stamp_if_idle(cx, name);
    }

    /// Sets the time of a node that is powered up, unless a job runs there.
    pub(crate) fn stamp_if_idle(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return;
        }
        let is_due =
            |node: &Node| !node.flags.has(NodeFlags::POWERED_DOWN) && node.last_busy != Some(cx.at);
        if self.nodes.get(name).is_some_and(is_due)
            && self.jobs_on(name).all(|job| job.base != JobBase::Running)
            && let Some(node) = self.nodes.get_mut(name)
        {
            // Unlike `change_node`, this neither copies nor compares the record.
            node.last_busy = Some(cx.at);
            self.touch_node(cx, name);
        }
    }

    /// Calls [`Self::stamp_if_idle`] for the nodes of a job that was suspended.
    pub(crate) fn stamp_idle_nodes_of(&mut self, cx: &mut Context<'_>, id: JobId) {
        let Some(allocation) = self.jobs[&id].allocation.clone() else { return };
        allocation.shares.iter().for_each(|share| self.stamp_if_idle(cx, &share.node));
    }
}
