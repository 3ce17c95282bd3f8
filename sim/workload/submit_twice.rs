//! Sends each submission to two controllers at once, to model duplicated and reordered requests.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Response, Workload, one_client, pause, percent};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::{Answer, Effect};
use crate::world::script::Plan;

/// More memory than any simulated node has.
const INFEASIBLE_MIB: u64 = 1 << 30;

/// Submits every job twice at once, to different controllers, byte for byte.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitTwice {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Percent of jobs that fit no node.
    #[serde(default)]
    infeasible_percent: u8,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl Workload for SubmitTwice {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for number in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                let key = format!("d{}-{number}", ctx.client);
                let plan = Plan { key: Some(key.clone()), ..Plan::default() };
                let mut wanted = JobRequest { key: key.clone(), plan, ..JobRequest::default() };
                if percent(&mut ctx.rng, what.infeasible_percent) {
                    wanted.plan.memory_mib = INFEASIBLE_MIB;
                }
                let prepared = ctx.prepare(&wanted).await;
                ctx.tell(Effect::Submitting { key: key.clone(), tries: 0 });
                let received = ctx.api.submit_twice(&prepared).await;
                let both = received.iter().all(|received| matches!(received, Response::Answer(_)));
                flurm_base::sometimes!(both, "two controllers answered the same submission");
                let mut answered = false;
                for received in received {
                    if let Response::Answer(job) = received {
                        let answer = Answer::Accepted(job);
                        ctx.tell(Effect::Submitted { key: key.clone(), answer });
                        answered = true;
                    }
                }
                if !answered {
                    ctx.submit_until_answered(&key, &prepared, 1).await;
                }
            }
        })
    }
}
