//! Failed prologs below cluster version 27.

use flurm_base::JobId;

use crate::cluster::apply::Context;
use crate::job::lifecycle::Ending;
use crate::{Cluster, EndCause, JobBase, Reason};

pub(crate) fn fail_node_prolog(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    id: JobId,
    status: u32,
) {
    match cluster.requeues_after_prolog(id) {
        true => cluster.retry_launch(
            cx,
            id,
            Ending::requeue(Reason::Launch),
            cluster.hold_after_prolog(),
        ),
        false => cluster.fail_launch(cx, id, 0, status),
    }
}

pub(crate) fn cancel_for_controller_prolog(cluster: &mut Cluster, cx: &mut Context<'_>, id: JobId) {
    cluster.end_attempt(cx, id, Ending::new(JobBase::Cancelled, EndCause::Killed, Reason::None));
}
