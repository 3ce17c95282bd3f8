//! Decides which nodes are lost or need a fence, and shows that in job records.

use std::collections::BTreeSet;

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Command, Job, JobBase, JobFlags, Node, NodeName, Operation};
use flurm_wire::records::JobInfo;

use crate::view::context::ViewContext;
use crate::view::explain::Finding;

/// The reason that squeue shows for a job that waits for a fence.
pub const WAITING_FOR_FENCE: &str = "WaitingForFence";
/// Start of the `SystemComment` of a finished job that may be alive on the nodes that follow.
pub const END_UNCONFIRMED: &str = "end not confirmed on ";

/// Returns the [`Operation::NodeLost`] commands that are due. `silence` gives the time for which a
/// node has not responded, and `timeout` is `SlurmdTimeout` (zero: never).
pub fn losses_due(
    cluster: &Cluster,
    silence: impl Fn(&NodeName) -> Span,
    timeout: Span,
    at: Time,
) -> Vec<Command> {
    let timed_out = |node: &Node| timeout > Span(0) && silence(&node.conf.name) >= timeout;
    let due = cluster.nodes_unconfirmed().filter(|node| cluster.is_loss_due(node, timed_out(node)));
    due.map(|node| Operation::NodeLost { node: node.conf.name.clone() }.at(at)).collect()
}

/// Returns the lost nodes that may still run an attempt, with the start of their outage.
pub fn fences_needed(cluster: &Cluster) -> BTreeSet<(NodeName, Time)> {
    let unfenced = cluster.nodes_unconfirmed().filter(|node| !node.is_fenced());
    unfenced.filter_map(|node| Some((node.conf.name.clone(), node.loss?.since))).collect()
}

/// Returns the job state that clients see. A requeued job that waits only for fences is PENDING, as
/// in Slurm; squeue would hide the reason of a COMPLETING job.
pub fn shown_state(cluster: &Cluster, job: &Job) -> u32 {
    /// slurm.h, `JOB_RESV_DEL_HOLD`.
    const RESV_DEL_HOLD: u32 = 1 << 21;
    let awaited = cluster.fences_awaited(job).count();
    let shares = job.allocation.iter().flat_map(|all| all.all());
    let only_fences = awaited > 0 && awaited == shares.filter(|share| share.is_open()).count();
    match job.base {
        JobBase::Pending if only_fences => job.state_number() & !JobFlags::COMPLETING,
        JobBase::Pending if job.reason == flurm_model::Reason::ReservationDeleted => {
            job.state_number() | RESV_DEL_HOLD
        }
        _ => job.state_number(),
    }
}

impl ViewContext<'_> {
    /// Adds the effects of lost nodes to a job record.
    pub(crate) fn put_fences(&self, job: &Job, info: &mut JobInfo) {
        if let Some(nodes) = self.nodes_text(self.cluster.fences_awaited(job)) {
            info.job_state = shown_state(self.cluster, job);
            info.state_desc = Some(format!("{WAITING_FOR_FENCE}:{nodes}").into());
        }
        if let Some(nodes) = self.nodes_text(job.unfenced_nodes()) {
            info.system_comment = Some(format!("{END_UNCONFIRMED}{nodes}").into());
        }
    }

    /// Returns the finding of `flurm explain` for a job that waits for a fence.
    pub(crate) fn fence_finding(&self, job: &Job) -> Option<Finding> {
        let nodes = self.nodes_text(self.cluster.fences_awaited(job))?;
        let text = format!(
            "its last attempt may still run on {nodes} (not responding); if nothing runs there, an \
             administrator can fence it with: scontrol update NodeName={nodes} State=DOWN Reason=dead"
        );
        Some(Finding::new(WAITING_FOR_FENCE, "fence", text))
    }

    fn nodes_text<'n>(&self, nodes: impl Iterator<Item = &'n NodeName>) -> Option<String> {
        let nodes: Vec<&NodeName> = nodes.collect();
        (!nodes.is_empty()).then(|| self.host_list(nodes))
    }
}
