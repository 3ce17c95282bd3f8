//! Polls the nodes' energy use every `AcctGatherNodeFreq` seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::Span;
use flurm_model::{Cluster, NodeBase, NodeName, Operation, PowerUse};
use flurm_rt::{Clock, Env};
use flurm_wire::Message;

use crate::controller::fan_out::fan_out;
use crate::controller::orders::call_node;
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::task::detach;

/// Width of the sliding window.
const FANOUT_MAX: usize = 64;
/// Maximum number of readings per command.
const READINGS_MAX: usize = 1024;

/// Time of the last poll, and whether it is still running.
#[derive(Default)]
pub(crate) struct EnergyPoller {
    polled_at: Option<Span>,
    busy: Arc<AtomicBool>,
}

impl EnergyPoller {
    /// Starts a poll of all nodes if one is due.
    pub(crate) fn poll<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let conf = controller.setup().conf();
        let every = conf.number("AcctGatherNodeFreq").filter(|seconds| *seconds > 0);
        let Some(every) = every.filter(|_| controller.setup().gathers_energy()) else { return };
        let now = controller.env().clock().monotonic();
        let due = self.polled_at.is_none_or(|requested| requested + Span::secs(every) <= now);
        if !due || self.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        self.polled_at = Some(now);
        let (controller, busy) = (controller.clone(), Arc::clone(&self.busy));
        detach::<E>(async move {
            poll_all(&controller, term).await;
            busy.store(false, Ordering::Release);
        });
    }
}

async fn poll_all<E: Env>(controller: &Controller<E>, term: u64) {
    let select = |cluster: &Cluster| {
        let there =
            cluster.nodes().filter(|node| node.base != NodeBase::Future && node.is_responding());
        there.filter(|node| !node.is_away()).map(|node| node.conf.name.clone()).collect::<Vec<_>>()
    };
    let nodes = scan(controller, Cluster::nodes_count, select).await.unwrap_or_default();
    let poll = |node| poll_node(controller.clone(), node);
    let all: Vec<_> =
        fan_out::<E, _, _>(FANOUT_MAX, nodes, poll).await.into_iter().flatten().collect();
    for readings in all.chunks(READINGS_MAX) {
        if controller.leading() != Some(term) {
            return;
        }
        let readings = readings.to_vec();
        let at = controller.env().clock().wall();
        if let Err(error) = controller.propose(&Operation::EnergyUsed { readings }.at(at)).await {
            tracing::debug!("could not commit node energy readings: {error}");
        }
    }
}

async fn poll_node<E: Env>(
    controller: Controller<E>,
    node: NodeName,
) -> Option<(NodeName, PowerUse)> {
    let reply = call_node(&controller, &node, &Message::RequestAcctGatherUpdate).await.ok()?;
    let Message::ResponseAcctGatherUpdate(update) = reply else { return None };
    Some((node, flurm_ctld::power_use(&update.energy)?))
}
