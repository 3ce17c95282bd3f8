//! One user sends waves of concurrent requests, each of which needs a commit.

use futures_util::stream::StreamExt;
use serde::Deserialize;

use super::{ClientContext, JobRequest, Response, Workload, pause};
use crate::spec::{CountRange, SpanRange};
use crate::workload::{FLOOD_ANSWERED, FLOODING};
use crate::world::TaskFuture;
use crate::world::history::{Effect, Order};
use crate::world::script::Plan;

/// Submits a held job, holds it again and again, and cancels it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FloodRequests {
    /// Number of waves.
    waves: CountRange,
    /// Concurrent requests in a wave.
    requests: CountRange,
    /// Pause before each wave.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl Workload for FloodRequests {
    fn clients(&self) -> u8 {
        1
    }

    /// A flood queues up only behind commits that wait for a disk.
    fn needs_full_world(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let key = format!("f{}", ctx.client);
            let plan = Plan { key: Some(key.clone()), ..Plan::default() };
            let wanted = JobRequest { key: key.clone(), plan, held: true, ..JobRequest::default() };
            let Some(job) = ctx.submit(&wanted).await else { return };
            let (order, lane) = (Order::Hold(job), ctx.lane.clone());
            let observe = |what: &str, value| {
                let effect = Effect::Observed { who: key.clone(), what: what.to_owned(), value };
                super::record(&lane, effect);
            };
            for _ in 0..ctx.share(what.waves) {
                ctx.pause(what.pause).await;
                let requests = what.requests.draw(&mut ctx.rng);
                observe(FLOODING, 1);
                let mut replies = ctx.api.flood(&order, requests);
                while let Some(reply) = replies.next().await {
                    if reply == Response::Answer(()) {
                        observe(FLOOD_ANSWERED, 1);
                    }
                }
                observe(FLOODING, 0);
            }
            ctx.cancel(job).await;
        })
    }
}
