//! Submits a wide job, and a stream of overlapping jobs that use little of their time limits.

use serde::Deserialize;

use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, JobRequest, Workload};
use crate::world::TaskFuture;

/// Each node must have one CPU.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitStream {
    /// Number of nodes of the cluster.
    nodes: u32,
    /// The wait of an earlier job, at most five minutes.
    longest_wait: SpanRange,
    /// Number of jobs in the stream.
    jobs: CountRange,
}

impl SubmitStream {
    async fn run(self, mut ctx: ClientContext) {
        let (wait, brief) = (self.longest_wait.draw(&mut ctx.rng), SpanRange::secs(1, 2));
        let mut blocker = request(&mut ctx, "blocker", self.nodes, 6, brief);
        blocker.plan.run = wait;
        let _checked_by_oracles = ctx.submit(&blocker).await;
        let sample = request(&mut ctx, "sample", 1, 2, brief);
        let _checked_by_oracles = ctx.submit(&sample).await;
        ctx.api.nap(wait).await;
        ctx.pause(SpanRange::secs(5, 6)).await;
        let first = request(&mut ctx, "first", 1, 1, SpanRange::secs(20, 30));
        let _checked_by_oracles = ctx.submit(&first).await;
        let wide = request(&mut ctx, "wide", self.nodes, 1, brief);
        let _checked_by_oracles = ctx.submit(&wide).await;
        for nth in 0..ctx.share(self.jobs) {
            let short = request(&mut ctx, &format!("short{nth}"), 1, 2, SpanRange::secs(12, 20));
            let _checked_by_oracles = ctx.submit(&short).await;
            ctx.pause(SpanRange::secs(6, 10)).await;
        }
    }
}

fn request(
    ctx: &mut ClientContext,
    name: &str,
    nodes: u32,
    minutes: u32,
    run: SpanRange,
) -> JobRequest {
    let key = format!("c{}-{name}", ctx.client);
    JobRequest { nodes, time_limit_min: Some(minutes), ..ctx.plain_job(key, 1, run) }
}

impl Workload for SubmitStream {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        Box::pin(self.clone().run(ctx))
    }
}
