//! `scontrol shutdown`: clients ask every controller to end, the first one last, and unless only
//! controllers are meant, node daemons end too. Steps live on.
//!
//! Source of the rules: `slurm_shutdown` in Slurm's `api/reconfigure.c` and `_slurm_rpc_shutdown_controller`.

use std::time::Duration;

use flurm_ctld::Identity;
use flurm_model::{NodeBase, NodeName};
use flurm_rt::{AsyncRuntime, Env, Select2};
use flurm_wire::messages::{ReturnCode, Shutdown};
use flurm_wire::{Errno, Message};

use crate::controller::orders;
use crate::controller::state::Controller;

/// Controllers and node daemons (`SLURMCTLD_SHUTDOWN_ALL` in slurm.h).
const ALL: u16 = 0;
/// Nodes told at the same time.
const TOLD_MAX: usize = 64;
/// Whoever asked waits for the answer, and a node that is gone must not hold up the others.
const TELLING_MAX: Duration = Duration::from_secs(5);

/// Ends this controller once the answer is on its way, and the nodes' daemons before.
pub(crate) async fn obey<E: Env>(
    controller: &Controller<E>,
    asker: Identity,
    order: Shutdown,
) -> Message {
    let slurm_uid = controller.setup().slurm_uid();
    if !asker.may_shut_down(controller.replica().cluster().settings(), slurm_uid) {
        tracing::info!(uid = asker.uid, "refused REQUEST_SHUTDOWN");
        return code(Errno::ESLURM_USER_ID_MISSING);
    }
    tracing::info!(uid = asker.uid, "this controller is to end");
    // The one that leads, or the one that is told last: by then nobody may lead any more.
    let tells = controller.leading().is_some() || controller.position() == 0;
    if order.options == ALL && tells {
        let told = Box::pin(tell_nodes(controller));
        match E::Rt::select2(told, Box::pin(E::Rt::sleep(TELLING_MAX))).await {
            Select2::First(()) => {}
            Select2::Second(()) => tracing::warn!("some nodes were not told to end in time"),
        }
    }
    controller.end_after_answer();
    code(Errno::SLURM_SUCCESS)
}

async fn tell_nodes<E: Env>(controller: &Controller<E>) {
    let nodes: Vec<NodeName> = {
        let replica = controller.replica();
        let nodes = replica.cluster().nodes().filter(|node| node.base != NodeBase::Future);
        nodes.map(|node| node.conf.name.clone()).collect()
    };
    for group in nodes.chunks(TOLD_MAX) {
        let told = group.iter().map(|node| {
            let (controller, node) = (controller.clone(), node.clone());
            E::Rt::spawn(async move {
                let order = Message::RequestShutdown(Shutdown { options: ALL });
                if let Err(text) = orders::ask(&controller, &node, &order).await {
                    tracing::debug!("{node} was not told to end: {text}");
                }
            })
        });
        for task in told.collect::<Vec<_>>() {
            let _ = task.await;
        }
    }
}

fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
