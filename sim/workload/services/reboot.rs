//! `scontrol reboot` of nodes that run jobs.

use std::collections::BTreeMap;

use flurm_model::NodeFlags;
use flurm_wire::{Message, messages};
use serde::Deserialize;

use super::{Client, Script, is_healed, observations, require};
use crate::cluster;
use crate::spec::CountRange;
use crate::world::history::{Effect, History, Order};
use crate::world::programs::NODE_REBOOT;
use crate::world::{self, Nanos};

/// `nextstate=RESUME` (slurm.h, `NODE_RESUME`).
const RESUME: u32 = 1 << 8;
/// `REBOOT_REQUESTED` and `REBOOT_ISSUED`.
const REBOOTING: u32 = 1 << 16 | 1 << 20;
const DOWN: u32 = 1;
const SLURMD_TIMEOUT: Nanos = 30 * world::SECOND;

/// Reboots random nodes, one at a time, and waits until each is in service again.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct RebootNodes {
    /// Number of reboots.
    reboots: CountRange,
}

impl Script for RebootNodes {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let nodes = cluster::current().expect("clients run within a cluster").nodes.len() as u64;
        for _ in 0..self.reboots.draw(&mut client.ctx.rng) {
            client.pause().await;
            let name = format!("n{}", client.ctx.rng.range(1..=nodes));
            let (is_strict, before) = (is_healed() && is_up(client, &name).await, count(&name));
            let requested = world::with(|w| w.now());
            let request = messages::RebootNodes {
                flags: client.ctx.rng.below(2) as u16,
                next_state: RESUME,
                node_list: Some(name.clone()),
                ..messages::RebootNodes::default()
            };
            client.session.change(&Message::RequestRebootNodes(request)).await?;
            while !is_up(client, &name).await {
                client.pause().await;
            }
            let times = count(&name) - before;
            let is_strict =
                is_strict && client.session.unanswered == 0 && !is_resumed(&name, requested);
            // A boot that was under way when the request arrived satisfies it.
            let is_right = times == 1 || (times == 0 && was_booting(&name, requested));
            require(is_right || !is_strict, || format!("{name} rebooted {times} times"))?;
        }
        Ok(())
    }

    fn check(&self, history: &History) -> Result<(), String> {
        check_nodes_are_idle(history)
    }
}

/// No job runs on a node when its `RebootProgram` starts.
pub(super) fn check_nodes_are_idle(history: &History) -> Result<(), String> {
    let mut live = BTreeMap::new();
    for (_, effect) in history.effects() {
        match effect {
            Effect::Started(process) => {
                live.insert((history.machine_name(process.machine), process.pid), process.job);
            }
            Effect::Gone(process, _) => {
                live.remove(&(history.machine_name(process.machine), process.pid));
            }
            Effect::Observed { who, what, .. } if what == NODE_REBOOT => {
                let job = live.iter().find_map(|((node, _), job)| job.filter(|_| node == who));
                require(job.is_none(), || format!("{who} reboots while it runs job {job:?}"))?;
            }
            _ => {}
        }
    }
    Ok(())
}

async fn is_up(client: &mut Client, name: &str) -> bool {
    let absent = REBOOTING | NodeFlags::DRAIN | NodeFlags::NO_RESPOND;
    client.node_state(name).await.is_some_and(|state| state & absent == 0 && state & 0xf > DOWN)
}

/// Whether an operator may have resumed the node since `requested`, which withdraws a reboot.
fn is_resumed(name: &str, requested: Nanos) -> bool {
    let (mut open, mut is_late) = (0, false);
    world::with(|w| {
        for (at, effect) in w.history.effects() {
            match effect {
                Effect::Ordering(Order::Resume(node)) if node == name => open += 1,
                Effect::Ordered(Order::Resume(node), _) if node == name => {
                    open -= 1;
                    is_late |= *at >= requested;
                }
                _ => {}
            }
        }
    });
    open > 0 || is_late
}

/// Whether the node lost power so shortly before `requested` that it could still be listed as up.
fn was_booting(name: &str, requested: Nanos) -> bool {
    world::with(|w| {
        w.history.effects().iter().any(|(at, effect)| {
            let is_loss = matches!(effect, Effect::PowerLost(it) if w.machine(*it).name == name);
            is_loss && at + SLURMD_TIMEOUT >= requested
        })
    })
}

fn count(name: &str) -> usize {
    world::with(|w| observations(&w.history, NODE_REBOOT).filter(|run| run.1 == name).count())
}
