//! Polls the node table.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{ClientContext, Response, Workload, one_client, pause};
use crate::spec::SpanRange;
use crate::world::TaskFuture;
use crate::world::history::{Effect, History};

/// Lists the nodes until the run ends.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadNodes {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Polling interval.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl Workload for ReadNodes {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn ends(&self) -> bool {
        false
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let pause = self.pause;
        Box::pin(async move {
            loop {
                ctx.pause(pause).await;
                if let Response::Answer(nodes) = ctx.api.nodes().await {
                    ctx.tell(Effect::NodesListed { client: ctx.client, nodes });
                }
            }
        })
    }

    /// Every listing names every node, once.
    fn check(&self, history: &History) -> Result<(), String> {
        for (_, effect) in history.effects() {
            let Effect::NodesListed { client, nodes } = effect else { continue };
            let names: BTreeSet<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            let expected = history.machines.len();
            if names.len() != expected || nodes.len() != expected {
                let count = nodes.len();
                return Err(format!("client {client} saw {count} of {expected} nodes"));
            }
        }
        Ok(())
    }
}
