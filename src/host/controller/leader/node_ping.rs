//! Pings nodes and marks those that do not respond.
//!
//! Only pings that were sent and went unanswered count towards `SlurmdTimeout`. Nodes that answer,
//! nodes that have stopped answering and nodes that are out of service are pinged independently, so
//! that none wait for the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_base::{Span, planted};
use flurm_ctld::NodeLiveness;
use flurm_model::{Cluster, Command, Node, NodeBase, NodeName, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env, Net};
use flurm_wire::Message;
use flurm_wire::messages::PingSlurmd;

use crate::controller::fan_out::fan_out;
use crate::controller::orders::{OrderError, call_node, clock_now};
use crate::controller::scan::scan;
use crate::controller::slurmd::probe_if_dropped;
use crate::controller::state::Controller;
use crate::log_target::NODE_PING;
use crate::lookup::is_literal;
use crate::net::rpc::RpcError;
use crate::task::detach;

/// Width of the sliding window of each [`Lane`].
static FANOUT_MAX: Knob<usize> = Knob::new("host.health.asked_max", 64, 1, 256);
/// Minimum interval between ping rounds.
static ROUND_MIN: Knob<Span> =
    Knob::new("host.health.round_min", Span::millis(500), Span::millis(50), Span::secs(2));
/// Every Nth round requests a full registration, which reconciles any missed state.
static REGISTER_EVERY: Knob<u64> = Knob::new("host.health.whole_every", 10, 1, 40);
/// Maximum interval between ping rounds.
static ROUND_MAX: Knob<Span> =
    Knob::new("host.health.round_max", Span::secs(100), Span::secs(2), Span::secs(300));
/// Pings per round of a node in [`Lane::Suspect`].
const SUSPECT_PINGS: u64 = 4;
/// Longest sleep before `SlurmdTimeout` is read again.
const SLEEP_MAX: Span = Span::secs(5);
/// Interval between the ticks that reveal a stall of this controller.
const TICK: Span = Span::secs(1);

/// A group of nodes with its own window and pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lane {
    /// The node answered the last request.
    Responsive,
    /// It is in service and did not answer.
    Suspect,
    /// It is out of service and does not answer.
    Absent,
}

impl Lane {
    fn of(node: &Node, liveness: &NodeLiveness) -> Self {
        match node.base {
            _ if node.is_responding() && !liveness.is_silent(&node.conf.name) => Self::Responsive,
            NodeBase::Up => Self::Suspect,
            _ => Self::Absent,
        }
    }
}

/// The state of one term's pings. Clones share it.
#[derive(Clone)]
struct Pinger<E: Env> {
    controller: Controller<E>,
    term: u64,
    resolutions: Arc<Mutex<Resolutions>>,
}

/// The nodes that are addressed by name, by whether the name resolved for their last ping.
#[derive(Default)]
struct Resolutions {
    resolved: BTreeSet<NodeName>,
    unresolved: BTreeSet<NodeName>,
}

/// Monitors the nodes in the background until `term` ends.
pub(crate) fn begin<E: Env>(controller: &Controller<E>, term: u64) {
    *controller.health().lock() = NodeLiveness::new(term, clock_now(controller));
    let pinger = Pinger { controller: controller.clone(), term, resolutions: Arc::default() };
    for lane in [Lane::Responsive, Lane::Suspect, Lane::Absent] {
        detach::<E>(pinger.clone().monitor(lane));
    }
    detach::<E>(async move {
        while pinger.leads() {
            pinger.controller.health().lock().tick(clock_now(&pinger.controller));
            E::Rt::sleep(TICK.duration()).await;
        }
    });
}

impl<E: Env> Pinger<E> {
    fn leads(&self) -> bool {
        self.controller.leading() == Some(self.term)
    }

    async fn monitor(self, lane: Lane) {
        let (controller, term) = (&self.controller, self.term);
        if lane == Lane::Responsive && planted::is("host_takes_nodes_of_a_new_leader_for_silent") {
            *controller.health().lock() = NodeLiveness::new(term, Span(0));
            self.planted_timeouts().await;
            *controller.health().lock() = NodeLiveness::new(term, clock_now(controller));
        }
        let in_batches = planted::is("host_pings_in_batches");
        let mut rounds: u64 = 0;
        while self.leads() {
            let is_whole = rounds.is_multiple_of(REGISTER_EVERY.get());
            let ping = |(node, responding): (NodeName, bool)| {
                self.clone().ping(node, is_whole || !responding)
            };
            if !in_batches {
                // The lanes divide one pool of file descriptors.
                let share = self.controller.env().net().connections_max().div_ceil(4);
                let nodes = self.nodes(Some(lane)).await;
                fan_out::<E, _, _>(FANOUT_MAX.get().min(share), nodes, ping).await;
            } else if lane == Lane::Responsive {
                for batch in self.nodes(None).await.chunks(FANOUT_MAX.get()) {
                    fan_out::<E, _, _>(batch.len(), batch.to_vec(), ping).await;
                }
            }
            let by_last_reply = in_batches || planted::is("host_judges_silence_by_the_wall_clock");
            if lane == Lane::Responsive && by_last_reply {
                self.planted_timeouts().await;
            }
            rounds += 1;
            self.pause(lane).await;
        }
    }

    /// Returns the nodes of one lane or of all, and whether each responds and has registered in this
    /// epoch.
    async fn nodes(&self, lane: Option<Lane>) -> Vec<(NodeName, bool)> {
        let controller = self.controller.clone();
        let select = move |cluster: &Cluster| {
            let lane_of = |node: &Node| Lane::of(node, &controller.health().lock());
            let nodes = cluster.nodes().filter(|node| {
                node.base != NodeBase::Future && !node.is_away() && !node.is_external()
            });
            let nodes = nodes.filter(|node| lane.is_none_or(|lane| lane == lane_of(node)));
            let is_known = |node: &Node| !cluster.awaits_registration(&node.conf.name);
            let entry =
                |node: &Node| (node.conf.name.clone(), node.is_responding() && is_known(node));
            nodes.map(entry).collect::<Vec<_>>()
        };
        scan(&self.controller, Cluster::nodes_count, select).await.unwrap_or_default()
    }

    /// Sleeps until the lane's next round. A reconfiguration may change its time meanwhile.
    async fn pause(&self, lane: Lane) {
        let mut slept = Span(0);
        while self.leads() {
            let timeout = self.controller.setup().slurmd_timeout();
            let round = Span(timeout.0 / 3).clamp(ROUND_MIN.get(), ROUND_MAX.get());
            let interval =
                if lane == Lane::Suspect { Span(round.0 / SUSPECT_PINGS) } else { round };
            let is_waiting = self.controller.locked().cluster().awaited_nodes().len() > 0;
            if interval <= slept || is_waiting && SLEEP_MAX <= slept {
                return;
            }
            let step = (interval - slept).min(SLEEP_MAX);
            E::Rt::sleep(step.duration()).await;
            slept = slept + step;
        }
    }

    /// Pings a node. With `register`, as after an election or an outage, requests a full
    /// registration.
    async fn ping(self, node: NodeName, register: bool) {
        if !self.leads() {
            return;
        }
        let request =
            if register { Message::RequestNodeRegistrationStatus } else { Message::RequestPing };
        let began = clock_now(&self.controller);
        let sent = self.controller.env().clock().monotonic();
        let result = call_node(&self.controller, &node, &request).await;
        let result = probe_if_dropped(&self.controller, &node, sent, result).await;
        self.note_resolution(&node, !matches!(result, Err(OrderError::Unresolved(_))));
        let command = match result {
            Ok(Message::ResponsePingSlurmd(ping)) => self.change(node, &ping),
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(target: NODE_PING, "could not ping {node}: {error}");
                self.timeout_command(&node, &error, began)
            }
        };
        let Some(command) = command.filter(|_| self.leads()) else { return };
        if let Err(error) = self.controller.propose(&command).await {
            tracing::debug!(target: NODE_PING, "could not commit the result of a ping: {error}");
        }
    }

    fn note_resolution(&self, name: &NodeName, is_resolved: bool) {
        let replica = self.controller.locked();
        if replica.cluster().node(name).is_some_and(|node| !is_literal(&node.conf.address)) {
            let mut resolutions = self.resolutions.lock();
            let Resolutions { resolved, unresolved } = &mut *resolutions;
            let (to, from) =
                if is_resolved { (resolved, unresolved) } else { (unresolved, resolved) };
            from.remove(name);
            to.insert(name.clone());
        }
    }

    /// Whether most node names resolve here. A name that does not exist is then the node's fault,
    /// and not that of this controller's resolver.
    fn resolver_works(&self) -> bool {
        let resolutions = self.resolutions.lock();
        resolutions.unresolved.len() < resolutions.resolved.len()
    }

    /// Returns the command that records a ping reply. An unchanged node costs no commit.
    fn change(&self, node: NodeName, ping: &PingSlurmd) -> Option<Command> {
        let replica = self.controller.locked();
        let known = replica.cluster().node(&node)?;
        let before = known.facts.as_ref().map(|facts| (facts.cpu_load, facts.free_memory_mb));
        let (cpu_load, free_memory_mb) = (Some(ping.cpu_load), Some(ping.free_mem));
        let has_changed = !known.is_responding() || before != Some((cpu_load, free_memory_mb));
        let at = self.controller.env().clock().wall();
        has_changed.then_some(Operation::NodeResponding { node, cpu_load, free_memory_mb }.at(at))
    }

    /// Records a failed ping that started at `began`. Returns the command that marks the node
    /// `NOT_RESPONDING` or `DOWN` if it has timed out.
    fn timeout_command(&self, name: &NodeName, error: &OrderError, began: Span) -> Option<Command> {
        let counts = match error {
            OrderError::Unresolved(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.resolver_works()
            }
            OrderError::Rpc(RpcError::Local(_)) | OrderError::Unresolved(_) => false,
            OrderError::Rpc(_) => true,
            _ => false,
        };
        let controller = &self.controller;
        let (now, at) = (clock_now(controller), controller.env().clock().wall());
        let timeout = controller.setup().slurmd_timeout();
        let replica = controller.locked();
        let mut liveness = controller.health().lock();
        if liveness.term() != self.term {
            return None;
        }
        if !counts && !planted::is("host_blames_nodes_for_local_failures") {
            flurm_base::sometimes!("a ping could not be sent and did not count");
            liveness.not_sent(name);
            return None;
        }
        liveness.tick(now);
        liveness.unanswered(began, now, name);
        let timeout_command = liveness.verdict(replica.cluster().node(name)?, now, timeout, at);
        flurm_base::sometimes!(timeout_command.is_some(), "a node was judged for its silence");
        timeout_command
    }

    /// Planted bugs: judges all nodes by the time since their last reply.
    async fn planted_timeouts(&self) {
        let controller = &self.controller;
        let (now, at) = (clock_now(controller), controller.env().clock().wall());
        let timeout = controller.setup().slurmd_timeout();
        let timeouts = {
            let replica = controller.locked();
            controller.health().lock().judge(replica.cluster(), now, timeout, at)
        };
        for command in timeouts {
            if !self.leads() || controller.propose(&command).await.is_err() {
                return;
            }
        }
    }
}
