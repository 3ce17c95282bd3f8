//! The leader asks nodes what energy they use, as often as the site says (`AcctGatherNodeFreq`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::Span;
use flurm_model::{Command, NodeBase, NodeName, PowerUse};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::Message;

use crate::controller::orders::ask;
use crate::controller::state::Controller;
use crate::task::detach;

/// Nodes asked at the same time.
const ASKED_MAX: usize = 64;

/// When nodes were asked last.
#[derive(Default)]
pub(crate) struct MeterReader {
    asked: Option<Span>,
    busy: Arc<AtomicBool>,
}

impl MeterReader {
    /// Asks all nodes, when it is time to.
    pub(crate) fn look<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let conf = controller.setup().conf();
        let every = conf.number("AcctGatherNodeFreq").filter(|seconds| *seconds > 0);
        let Some(every) = every.filter(|_| controller.setup().gathers_energy()) else { return };
        let now = controller.env().clock().monotonic();
        let due = self.asked.is_none_or(|asked| asked + Span::secs(every) <= now);
        if !due || self.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        self.asked = Some(now);
        let (controller, busy) = (controller.clone(), Arc::clone(&self.busy));
        detach::<E>(async move {
            ask_all(&controller, term).await;
            busy.store(false, Ordering::Release);
        });
    }
}

async fn ask_all<E: Env>(controller: &Controller<E>, term: u64) {
    let nodes: Vec<NodeName> = {
        let replica = controller.replica();
        let nodes = replica.cluster().nodes();
        let there = nodes.filter(|node| node.base != NodeBase::Future && node.is_responding());
        there.filter(|node| !node.is_away()).map(|node| node.conf.name.clone()).collect()
    };
    for group in nodes.chunks(ASKED_MAX) {
        let asked: Vec<_> = group
            .iter()
            .map(|node| E::Rt::spawn(of_node(controller.clone(), node.clone())))
            .collect();
        let mut readings = Vec::new();
        for task in asked {
            readings.extend(task.await.ok().flatten());
        }
        if controller.leading() != Some(term) || readings.is_empty() {
            return;
        }
        let at = controller.env().clock().wall();
        if let Err(error) = controller.propose(&Command::EnergyUsed { at, readings }).await {
            tracing::debug!("the energy of nodes was not committed: {error}");
        }
    }
}

async fn of_node<E: Env>(
    controller: Controller<E>,
    node: NodeName,
) -> Option<(NodeName, PowerUse)> {
    let reply = ask(&controller, &node, &Message::RequestAcctGatherUpdate).await.ok()?;
    let Message::ResponseAcctGatherUpdate(told) = reply else { return None };
    Some((node, flurm_ctld::power_use(&told.energy)?))
}
