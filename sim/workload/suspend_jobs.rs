//! An operator who suspends running jobs and resumes them much later.

use serde::Deserialize;

use super::{ClientContext, Response, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Order, SeenJob};
use crate::world::{Nanos, SECOND, TaskFuture};

/// Base states of Slurm's protocol.
const RUNNING: u32 = 1;
const SUSPENDED: u32 = 2;
/// Time for which an unanswered order may still be in flight.
const LATE_ORDER_MAX: Nanos = 30 * SECOND;

fn rest() -> SpanRange {
    SpanRange::secs(60, 90)
}

/// Suspends and resumes jobs.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SuspendJobs {
    /// Number of operators.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of suspensions.
    rounds: CountRange,
    /// Pause between jobs.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// How long a job is suspended.
    #[serde(default = "rest")]
    rest: SpanRange,
}

async fn jobs_in(ctx: &mut ClientContext, state: u32) -> Option<Vec<SeenJob>> {
    let Response::Answer(jobs) = ctx.api.list().await else { return None };
    Some(jobs.into_iter().filter(|job| job.state == state).collect())
}

/// Resumes a job, retrying until there is a reply.
async fn resume(ctx: &mut ClientContext, job: u32) {
    while ctx.order(Order::ResumeJob(job)).await == Answer::None {
        ctx.api.nap(SECOND).await;
    }
}

impl SuspendJobs {
    async fn round(&self, ctx: &mut ClientContext) {
        let running = jobs_in(ctx, RUNNING).await.unwrap_or_default();
        let Some(job) = ctx.rng.pick(&running).map(|job| job.job) else { return };
        match ctx.order(Order::SuspendJob(job)).await {
            Answer::Done => {
                flurm_base::sometimes!("a running job was suspended");
                ctx.pause(self.rest).await;
                resume(ctx, job).await;
            }
            // The job may be suspended nevertheless.
            Answer::None => resume(ctx, job).await,
            Answer::Accepted(_) | Answer::Refused(_) => {}
        }
    }

    /// Resumes all suspended jobs, including those hit by a delayed order.
    async fn tidy_up(&self, ctx: &mut ClientContext) {
        loop {
            ctx.api.nap(LATE_ORDER_MAX).await;
            let Some(left) = jobs_in(ctx, SUSPENDED).await else { continue };
            if left.is_empty() {
                return;
            }
            for job in left {
                resume(ctx, job.job).await;
            }
        }
    }
}

impl Workload for SuspendJobs {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for _ in 0..ctx.share(what.rounds) {
                ctx.pause(what.pause).await;
                what.round(&mut ctx).await;
            }
            what.tidy_up(&mut ctx).await;
        })
    }
}
