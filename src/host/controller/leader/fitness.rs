//! Hands leadership over if this controller cannot send requests to nodes and another can.
//!
//! Raft's connections need munged and the resolver only when they open, so a leader that has lost
//! either would otherwise stay in office.

use std::time::Duration;

use flurm_model::Cluster;
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::Message;
use futures_util::future::join_all;

use super::error::LeaderError;
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::lookup::is_literal;

/// Interval between checks.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// Number of node names that a check tries to resolve.
const SAMPLE_MAX: usize = 8;

/// Checks this controller in the background until `term` ends.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let mut is_logged = false;
    loop {
        E::Rt::sleep(CHECK_PAUSE).await;
        if controller.leading() != Some(term) {
            return;
        }
        let hosts = scan(&controller, Cluster::nodes_count, sample).await.unwrap_or_default();
        let Err(reason) = check(&controller, &hosts).await else {
            is_logged = false;
            continue;
        };
        if !std::mem::replace(&mut is_logged, true) {
            tracing::error!("this controller cannot send requests to nodes: {reason}");
        }
        hand_over(&controller, term, hosts).await;
    }
}

/// Returns the host names of a few responding nodes.
fn sample(cluster: &Cluster) -> Vec<String> {
    let nodes = cluster.nodes().filter(|node| node.is_responding() && !node.is_away());
    let hosts = nodes.take(SAMPLE_MAX).map(|node| &node.conf.address);
    hosts.filter(|host| !is_literal(host)).cloned().collect()
}

/// Checks that this controller can sign a request, and has an address for one of `hosts`.
pub(crate) async fn check<E: Env>(
    controller: &Controller<E>,
    hosts: &[String],
) -> Result<(), LeaderError> {
    let setup = controller.setup();
    let signed = setup.rpc().sign(&Message::RequestPing, setup.slurmd_uid()).await;
    signed?;
    let lookups: Vec<_> = hosts.iter().map(|host| setup.resolver().resolve(host, 0)).collect();
    let found = join_all(lookups).await.into_iter().reduce(Result::or);
    Ok(found.transpose().map(drop)?)
}

/// Returns those of the controllers `ids` that can send requests to nodes.
pub(crate) async fn select<E: Env>(controller: &Controller<E>, ids: Vec<u64>) -> Vec<u64> {
    let hosts = scan(controller, Cluster::nodes_count, sample).await.unwrap_or_default();
    let answers = peer_query::query_each(controller, &ids, &PeerQuery::Fitness(hosts)).await;
    let fit = ids.into_iter().zip(answers).filter(|(_, it)| *it == Some(Answer::Fitness(true)));
    fit.map(|(id, _)| id).collect()
}

async fn hand_over<E: Env>(controller: &Controller<E>, term: u64, hosts: Vec<String>) {
    let status = controller.raft().status();
    let others: Vec<u64> = status.voters.into_iter().filter(|id| *id != status.id).collect();
    let query = PeerQuery::Fitness(hosts.clone());
    let answers = peer_query::query_each(controller, &others, &query).await;
    let fit = answers.iter().position(|answer| *answer == Some(Answer::Fitness(true)));
    let Some(successor) = fit.map(|at| others[at]) else { return };
    // A shared service may have come back for everybody meanwhile.
    if check(controller, &hosts).await.is_ok() || controller.leading() != Some(term) {
        return;
    }
    flurm_base::sometimes!("a leader that could not send requests handed over");
    tracing::warn!("transferring leadership to the controller with Id {successor}");
    controller.raft().transfer_leadership(successor).await;
}
