//! Submits jobs, disconnects before the reply, and retries later.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::Effect;
use crate::world::script::Plan;

fn soon() -> SpanRange {
    SpanRange::micros(0, 20_000)
}

/// Sends each submission, disconnects, then retries until it is answered.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HangUp {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Pause between submissions, and before the second try.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Time until the disconnect.
    #[serde(default = "soon")]
    after: SpanRange,
}

impl Workload for HangUp {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for number in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                let key = format!("h{}-{number}", ctx.client);
                let plan = Plan { key: Some(key.clone()), ..Plan::default() };
                let wanted = JobRequest { key: key.clone(), plan, ..JobRequest::default() };
                let prepared = ctx.prepare(&wanted).await;
                ctx.tell(Effect::Submitting { key: key.clone(), tries: 0 });
                let after = what.after.draw(&mut ctx.rng);
                ctx.api.hang_up(&prepared, after).await;
                ctx.pause(what.pause).await;
                ctx.submit_until_answered(&key, &prepared, 1).await;
            }
        })
    }
}
