//! Pings nodes and marks those that do not respond. Only the time since this leader's election
//! counts towards `SlurmdTimeout`.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_ctld::NodeLiveness;
use flurm_model::{Command, NodeBase, NodeName};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::Message;
use flurm_wire::messages::PingSlurmd;

use crate::controller::orders::{call_node, clock_now};
use crate::controller::state::Controller;
use crate::log_target::NODE_PING;
use crate::task::detach;

/// Maximum number of concurrent pings.
static FANOUT_MAX: Knob<usize> = Knob::new("host.health.asked_max", 64, 1, 256);
/// Minimum interval between ping rounds.
static ROUND_MIN: Knob<Span> =
    Knob::new("host.health.round_min", Span::millis(500), Span::millis(50), Span::secs(2));
/// Every Nth round requests a full registration, which reconciles any missed state.
static REGISTER_EVERY: Knob<u64> = Knob::new("host.health.whole_every", 10, 1, 40);
/// Maximum interval between ping rounds.
static ROUND_MAX: Knob<Span> =
    Knob::new("host.health.round_max", Span::secs(100), Span::secs(2), Span::secs(300));

/// Monitors the nodes in the background until `term` ends.
pub(crate) fn begin<E: Env>(controller: &Controller<E>, term: u64) {
    *lock(controller.health()) = NodeLiveness::new(term, clock_now(controller));
    let controller = controller.clone();
    detach::<E>(async move { monitor(&controller, term).await });
}

async fn monitor<E: Env>(controller: &Controller<E>, term: u64) {
    let timeout = controller.setup().slurmd_timeout();
    let round = Span(timeout.0 / 3).clamp(ROUND_MIN.get(), ROUND_MAX.get());
    if flurm_base::planted::is("host_takes_nodes_of_a_new_leader_for_silent") {
        *lock(controller.health()) = NodeLiveness::new(term, Span(0));
        mark_unresponsive(controller, term, timeout).await;
        *lock(controller.health()) = NodeLiveness::new(term, clock_now(controller));
    }
    let mut rounds: u64 = 0;
    while controller.leading() == Some(term) {
        let nodes: Vec<(NodeName, bool)> = {
            let replica = controller.replica();
            let nodes = replica.cluster().nodes();
            let nodes = nodes.filter(|node| node.base != NodeBase::Future && !node.is_away());
            nodes.map(|node| (node.conf.name.clone(), node.is_responding())).collect()
        };
        for group in nodes.chunks(FANOUT_MAX.get()) {
            let asked: Vec<_> = group
                .iter()
                .map(|(node, responding)| {
                    let register = rounds.is_multiple_of(REGISTER_EVERY.get()) || !responding;
                    E::Rt::spawn(ping_node(controller.clone(), term, node.clone(), register))
                })
                .collect();
            for task in asked {
                let _ = task.await;
            }
        }
        mark_unresponsive(controller, term, timeout).await;
        rounds += 1;
        E::Rt::sleep(pause(round)).await;
    }
}

fn pause(round: Span) -> Duration {
    round.duration()
}

/// Pings a node. With `register`, as after an election or an outage, requests a full registration.
async fn ping_node<E: Env>(controller: Controller<E>, term: u64, node: NodeName, register: bool) {
    let request =
        if register { Message::RequestNodeRegistrationStatus } else { Message::RequestPing };
    let Ok(reply) = call_node(&controller, &node, &request).await else { return };
    let Message::ResponsePingSlurmd(ping) = reply else { return };
    if controller.leading() != Some(term) {
        return;
    }
    if !has_changed(&controller, &node, &ping) {
        return;
    }
    let at = controller.env().clock().wall();
    let (cpu_load, free_memory_mb) = (Some(ping.cpu_load), Some(ping.free_mem));
    let command = Command::NodeResponding { at, node, cpu_load, free_memory_mb };
    if let Err(error) = controller.propose(&command).await {
        tracing::debug!(target: NODE_PING, "could not commit a ping reply: {error}");
    }
}

/// Returns whether a ping reply differs from the replicated state. An unchanged node costs no
/// commit.
fn has_changed<E: Env>(controller: &Controller<E>, node: &NodeName, ping: &PingSlurmd) -> bool {
    let replica = controller.replica();
    let Some(known) = replica.cluster().node(node.as_str()) else { return false };
    let facts = known.facts.as_ref();
    let load = facts.and_then(|facts| facts.cpu_load);
    let memory = facts.and_then(|facts| facts.free_memory_mb);
    !known.is_responding() || load != Some(ping.cpu_load) || memory != Some(ping.free_mem)
}

/// Commits `NOT_RESPONDING` or `DOWN` for nodes that have timed out.
async fn mark_unresponsive<E: Env>(controller: &Controller<E>, term: u64, timeout: Span) {
    let now = clock_now(controller);
    let suspects: Vec<Command> = {
        let at = controller.env().clock().wall();
        let health = lock(controller.health());
        if health.term() != term {
            return;
        }
        health.judge(controller.replica().cluster(), now, timeout, at)
    };
    for command in suspects {
        flurm_base::sometimes!("a node was judged for its silence");
        if controller.leading() != Some(term) || controller.propose(&command).await.is_err() {
            return;
        }
    }
}

fn lock(health: &Mutex<NodeLiveness>) -> std::sync::MutexGuard<'_, NodeLiveness> {
    health.lock().unwrap_or_else(PoisonError::into_inner)
}
