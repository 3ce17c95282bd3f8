//! Messages that node daemons forward along a tree.

use flurm_wire::Message;
use flurm_wire::header::Forward;
use serde::Deserialize;

use super::{Client, Script, is_healed, require};
use crate::cluster::{self, NODE};
use crate::spec::CountRange;
use crate::world::history::Effect;
use crate::world::{self, SECOND};

/// Pings all nodes through the first, while one of the others is stopped. The last round begins
/// after healing.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct ForwardMessages {
    /// Number of messages.
    rounds: CountRange,
}

impl Script for ForwardMessages {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        for _ in 1..self.rounds.draw(&mut client.ctx.rng) {
            client.pause().await;
            round(client).await?;
        }
        while !is_healed() {
            client.ctx.api.nap(SECOND).await;
        }
        round(client).await
    }
}

/// Every node has one entry in the reply. Without other faults, only the stopped one has failed.
async fn round(client: &mut Client) -> Result<(), String> {
    let cluster = cluster::current().expect("clients run within a cluster");
    let (nodes, ping, losses) = (&cluster.nodes, Message::RequestPing, power_losses());
    let mut is_strict = is_healed();
    for node in nodes {
        is_strict = is_strict && client.session.forward(*node, &ping, None).await.is_some();
    }
    let stopped = client.ctx.rng.range(2..=nodes.len() as u64) as usize;
    let forward = Forward {
        count: nodes.len() as u16 - 1,
        nodelist: Some(format!("n[2-{}]", nodes.len())),
        timeout_ms: 2_000,
        tree_width: client.ctx.rng.range(1..=3) as u16,
        net_cred: None,
        tree_depth: nodes.len() as u16,
    };
    cluster.hold(nodes[stopped - 1], NODE);
    let replies = client.session.forward(nodes[0], &ping, Some(forward)).await;
    cluster.release(nodes[stopped - 1], NODE);
    let is_strict = is_strict && losses == power_losses();
    let Some(replies) = replies else { return require(!is_strict, || "n1 did not reply".into()) };
    for number in 2..=nodes.len() {
        let name = Some(format!("n{number}"));
        let own: Vec<_> = replies.iter().filter(|reply| reply.node_name == name).collect();
        let [reply] = own[..] else { return Err(format!("n{number} has the replies {own:?}")) };
        let has_replied = matches!(reply.message, Message::ResponsePingSlurmd(_));
        let is_right = if number == stopped { !has_replied } else { has_replied || !is_strict };
        require(is_right, || format!("n{stopped} is stopped, and the reply has {reply:?}"))?;
    }
    Ok(())
}

fn power_losses() -> usize {
    let is_loss = |(_, effect): &&(_, Effect)| matches!(effect, Effect::PowerLost(_));
    world::with(|w| w.history.effects().iter().filter(is_loss).count())
}
