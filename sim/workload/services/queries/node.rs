//! The requests of `scontrol show slurmd`, `sstat` and Prometheus to node daemons.

use flurm_wire::{BATCH_STEP, Message, StepId};

use super::{Client, Jobs, require};
use crate::system::NODE_PORT;
use crate::world::history::Effect;
use crate::{cluster, world};

/// A node may be unreachable. Its replies must describe it, and the processes that ran on it.
pub(super) async fn run(client: &mut Client, jobs: &Jobs) -> Result<(), String> {
    let step = StepId::step(jobs.long, BATCH_STEP);
    for node in cluster::current().expect("clients run within a cluster").nodes.clone() {
        let (session, name) = (&client.session, world::with(|w| w.machine(node).name.clone()));
        if let Some(Message::ResponseSlurmdStatus(status)) =
            session.ask_node(node, &Message::RequestDaemonStatus).await
        {
            let status = format!("{status:?}");
            require(status.contains(&format!("\"{name}\"")), || format!("{name} has {status}"))?;
        }
        for query in [Message::RequestJobStepPids(step), Message::RequestJobStepStat(step)] {
            let Some(Message::ResponseJobStepPids(listed)) = session.ask_node(node, &query).await
            else {
                continue;
            };
            let is_start = |(_, effect): &(_, Effect)| matches!(effect, Effect::Started(it) if it.job == Some(jobs.long) && it.machine == node);
            let ran = world::with(|w| w.history.effects().iter().any(is_start));
            require(ran || listed.pids.is_empty(), || format!("{name} lists {listed:?}"))?;
        }
        if let Some((200, page)) =
            session.http("GET", (node, NODE_PORT), "/metrics/flurm", "").await
        {
            require(page.contains("flurm_ready"), || {
                format!("{name} has the metrics {page:.600}")
            })?;
        }
    }
    Ok(())
}
