//! Polls the job queue.

use serde::Deserialize;

use super::{ClientContext, Response, Workload, one_client, pause};
use crate::spec::SpanRange;
use crate::world::history::Effect;
use crate::world::{self, TaskFuture};

/// The reader adds one pause for each multiple of this many listed jobs.
const LONG: u64 = 4_000;

/// Lists the jobs until the run ends.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadQueue {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Polling interval.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl ReadQueue {
    /// A single reader with a long polling interval.
    pub(super) fn observer() -> Self {
        Self { clients: 1, pause: SpanRange::secs(2, 4) }
    }

    /// A single reader for a short run, which cannot end until a listing shows that it may.
    pub(super) fn frequent_observer() -> Self {
        Self { clients: 1, pause: SpanRange::micros(600_000, 1_400_000) }
    }
}

impl Workload for ReadQueue {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn ends(&self) -> bool {
        false
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let pause = self.pause;
        Box::pin(async move {
            let mut times = 1;
            loop {
                for _ in 0..times {
                    ctx.pause(pause).await;
                }
                let requested = world::with(|w| w.now());
                let listing = match super::federation::sites() {
                    1 => ctx.api.list().await,
                    _ => ctx.list_sites().await,
                };
                if let Response::Answer(jobs) = listing {
                    times = 1 + jobs.len() as u64 / LONG;
                    ctx.tell(Effect::Listed { client: ctx.client, asked: requested, jobs });
                }
            }
        })
    }
}
