//! `flurm node`, on the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flurm_base::{Hostlist, Span, Time};
use flurm_ctld::NodeAction;
use flurm_model::{Cluster, Command, Node, NodeName, Reply};
use flurm_query::Inventory;
use flurm_rt::{AsyncRuntime, Clock, Env, Net};
use flurm_wire::{Errno, Message};

use super::error::AdminError;
use crate::admin::{Json, NODE_NAMES_MAX, json};
use crate::controller::bulk::propose_all;
use crate::controller::fan_out::fan_out;
use crate::controller::once::{Attempt, Plan};
use crate::controller::orders::{OrderError, call_node};
use crate::controller::rpc::decide;
use crate::controller::state::{Controller, ProposeFailure};
use crate::net::rpc::RpcError;

/// How long a node that is to be fenced has to answer.
const PING_WAIT: Duration = Duration::from_secs(3);
/// Width of the sliding window of those pings.
const PINGS_MAX: usize = 64;
/// Rounds of commits for a fence. The result of an earlier ping may commit between its commands.
const FENCE_ROUNDS: usize = 3;
/// Number of failures that a reply describes.
const FAILURES_SHOWN: usize = 20;

/// The cause of each node's failure.
type Failures = BTreeMap<String, String>;

/// The index in the receipt of each node that has no reply there.
type Indexes = BTreeMap<String, u32>;

/// The address and the start time of a node's daemon.
type Daemon = (String, u16, Option<Time>);

fn daemon_of(node: &Node) -> Daemon {
    (node.conf.address.clone(), node.conf.port, node.run())
}

pub(super) async fn list<E: Env>(controller: &Controller<E>) -> Json {
    let (cluster, now) = (controller.cluster(), controller.env().clock().wall());
    let listed = decide::run::<E, _>(true, move || json(Inventory::of(&cluster, now))).await;
    listed.map_err(|panic| format!("internal error: {panic}"))?
}

/// Applies `action` to the nodes of a host list; `None` if this replica no longer leads. A failure
/// for one node does not keep the others from being changed.
///
/// A retry skips the nodes that have been changed. It decides again for the others, because their
/// conditions held only under the lock of the earlier attempt.
pub(super) async fn change<E: Env>(
    attempt: &Attempt<'_, E>,
    nodes: &str,
    action: &NodeAction,
    uid: u32,
) -> Option<Json> {
    let controller = attempt.controller();
    let term = controller.leading()?;
    if let Err(obstacle) = action.validate() {
        return Some(Err(obstacle.to_string()));
    }
    let mut names = match expand(nodes) {
        Ok(names) => names,
        Err(error) => return Some(Err(error.to_string())),
    };
    let mut indexes: Indexes = names.iter().cloned().zip(0..).collect();
    names.retain(|name| attempt.earlier_reply(indexes[name]) != Some(&Reply::Done));
    indexes.retain(|_, index| attempt.earlier_reply(*index).is_none());
    let (mut failures, pinged) = (Failures::new(), controller.cluster());
    let is_fence = *action == NodeAction::Fence;
    if is_fence {
        failures = answering(controller, &pinged, &names).await;
    }
    let _counted = controller.local().leader_requests.try_enter()?;
    let _lock = controller.local().node_lock.exclude::<E>().await?;
    if is_fence {
        let cluster = controller.cluster();
        let daemon = |of: &Cluster, name: &str| of.node(name).map(daemon_of);
        let is_new = |name: &&String| {
            daemon(&cluster, name).is_some_and(|now| Some(now) != daemon(&pinged, name))
        };
        let cause = || "its daemon has just registered".to_owned();
        failures.extend(names.iter().filter(is_new).map(|name| (name.clone(), cause())));
    }
    for _ in 0..if is_fence { FENCE_ROUNDS } else { 1 } {
        names.retain(|name| !failures.contains_key(name));
        match commit(attempt, term, (&names, std::mem::take(&mut indexes)), (action, uid)).await {
            Ok(refused) => failures.extend(refused),
            Err(ProposeFailure::NotLeader | ProposeFailure::Unknown) => return None,
            Err(error) => return Some(Err(error.to_string())),
        }
    }
    if is_fence {
        let cluster = controller.cluster();
        let at = controller.env().clock().wall();
        let is_open = |name: &&String| action.commands(&cluster, name, uid, at) != Ok(Vec::new());
        for name in names.iter().filter(is_open) {
            failures.entry(name.clone()).or_insert_with(|| "its daemon responds".to_owned());
        }
    }
    Some(outcome(&failures))
}

fn expand(nodes: &str) -> Result<BTreeSet<String>, AdminError> {
    let list = Hostlist::parse(nodes).map_err(AdminError::NodeList)?;
    match list.len() {
        1..=NODE_NAMES_MAX => Ok(list.iter().collect()),
        count => Err(AdminError::NodeCount(count)),
    }
}

/// Decides on the current state, and commits the commands.
async fn commit<E: Env>(
    attempt: &Attempt<'_, E>,
    term: u64,
    (names, indexes): (&BTreeSet<String>, Indexes),
    (action, uid): (&NodeAction, u32),
) -> Result<Failures, ProposeFailure> {
    let controller = attempt.controller();
    let (cluster, at) = (controller.cluster(), controller.env().clock().wall());
    let mut failures = Failures::new();
    let (mut subjects, mut commands): (Vec<&String>, Vec<Command>) = (Vec::new(), Vec::new());
    for name in names {
        match action.commands(&cluster, name, uid, at) {
            Ok(mut more) => {
                // The last command for a node records it as changed.
                let last = indexes.get(name).and_then(|it| Some(attempt.part(*it, more.pop()?)));
                commands.extend(more.into_iter().chain(last));
            }
            Err(obstacle) => drop(failures.insert(name.clone(), obstacle.to_string())),
        }
        subjects.resize(commands.len(), name);
    }
    if attempt.earlier().is_none() && !indexes.is_empty() && !commands.is_empty() {
        attempt.open(&Plan::Nodes, None).await?;
    }
    let replies = propose_all(controller, term, commands).await?;
    for (name, reply) in subjects.iter().zip(replies) {
        let Reply::Refused(refusal) = reply else { continue };
        // A fence ends the jobs that kept a removed node.
        if controller.locked().cluster().node(name).is_some() {
            let code = || Errno(refusal.errno.0).to_string();
            let text = Some(refusal.text.clone()).filter(|text| !text.is_empty());
            failures.insert((*name).clone(), text.unwrap_or_else(code));
        }
    }
    subjects.dedup();
    subjects.retain(|name| !failures.contains_key(*name));
    if !subjects.is_empty() {
        let nodes = flurm_base::hostlist::compress(subjects.iter().map(|name| name.as_str()));
        tracing::info!(uid, "changed {nodes}: {action:?}");
    }
    Ok(failures)
}

/// Pings the nodes, and returns those that are not known to be silent.
async fn answering<E: Env>(
    controller: &Controller<E>,
    cluster: &Cluster,
    names: &BTreeSet<String>,
) -> Failures {
    let known = names.iter().filter_map(|name| cluster.node(name));
    let nodes: Vec<NodeName> = known.map(|node| node.conf.name.clone()).collect();
    let not_pinged = |node: &NodeName| (node.to_string(), "it could not be pinged".to_owned());
    let mut failures: Failures = nodes.iter().map(not_pinged).collect();
    let width = PINGS_MAX.min(controller.env().net().connections_max().div_ceil(4));
    let ping = |node| ping(controller.clone(), node);
    for (node, silence) in fan_out::<E, _, _>(width, nodes, ping).await {
        match silence {
            Ok(()) => failures.remove(node.as_str()),
            Err(error) => failures.insert(node.to_string(), error.to_string()),
        };
    }
    failures
}

/// Succeeds if the node's own daemon does not answer. Another node may have taken its address, so
/// the request is one whose reply names the node.
async fn ping<E: Env>(
    controller: Controller<E>,
    node: NodeName,
) -> (NodeName, Result<(), AdminError>) {
    let call = Box::pin(call_node(&controller, &node, &Message::RequestDaemonStatus));
    let wait = {
        let replica = controller.locked();
        // A node that has only leased jobs must answer quickly in any case.
        let leases = replica.cluster().jobs_on(&node).map(|job| job.lease());
        let wait = |lease: Option<Span>| lease.map_or(PING_WAIT, |it| it.duration() / 10);
        leases.map(wait).max().map_or(PING_WAIT, |wait| wait.min(PING_WAIT))
    };
    let reply = E::Rt::timeout(wait, call).await;
    let is_other = |name: &str| {
        let replica = controller.locked();
        // slurmd reports its host name instead.
        let is_slurmd = flurm_ctld::slurmd::release_on(replica.cluster(), &node).is_some();
        !is_slurmd && name != node.as_str()
    };
    let silence = match reply {
        Ok(Ok(Message::ResponseSlurmdStatus(status)))
            if status.hostname.as_deref().is_some_and(is_other) =>
        {
            Ok(())
        }
        Ok(Ok(_)) => Err(AdminError::NodeResponds),
        Ok(Err(OrderError::Rpc(RpcError::Local(text)))) => Err(AdminError::Ping(text)),
        Ok(Err(_)) | Err(_) => Ok(()),
    };
    (node, silence)
}

fn outcome(failures: &Failures) -> Json {
    let shown = failures.iter().take(FAILURES_SHOWN);
    let mut lines: Vec<String> = shown.map(|(name, text)| format!("{name}: {text}")).collect();
    if failures.len() > FAILURES_SHOWN {
        lines.push(format!("and {} more nodes", failures.len() - FAILURES_SHOWN));
    }
    if lines.is_empty() { json(()) } else { Err(lines.join("\n")) }
}
