//! Submits a job that needs every node, and a stream of short jobs behind it.

use serde::Deserialize;

use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, JobRequest, Response, Workload};
use crate::world::TaskFuture;

/// Observation: a submission needs the whole cluster.
pub(crate) const WIDE: &str = "needs every node";
/// Observation: a later submission whose time limit exceeds the wide job's wait.
pub(crate) const BEHIND_WIDE: &str = "does not fit before the wide job";

/// Starts one job, then submits one for all `nodes` and `jobs` more for one node. All have a time
/// limit of one minute. Each node must have one CPU.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitWide {
    /// Number of nodes of the cluster.
    nodes: u32,
    /// Number of jobs behind the wide one.
    jobs: CountRange,
}

impl SubmitWide {
    async fn run(self, mut ctx: ClientContext) {
        let first = one_minute_job(&mut ctx, "first", SpanRange::micros(8_000_000, 15_000_000));
        let Some(first) = ctx.submit(&first).await else { return };
        let second = SpanRange::micros(1_000_000, 1_000_000);
        while !has_started(&mut ctx, first).await {
            ctx.pause(second).await;
        }
        ctx.pause(second).await;
        let wide = JobRequest { nodes: self.nodes, ..one_minute_job(&mut ctx, "wide", second) };
        ctx.declare(&wide.key, WIDE, 1);
        if ctx.submit(&wide).await.is_none() {
            return;
        }
        for nth in 0..ctx.share(self.jobs) {
            let short = one_minute_job(&mut ctx, &format!("short{nth}"), super::run_time());
            ctx.declare(&short.key, BEHIND_WIDE, 1);
            let _checked_by_oracles = ctx.submit(&short).await;
        }
    }
}

fn one_minute_job(ctx: &mut ClientContext, name: &str, run: SpanRange) -> JobRequest {
    let key = format!("c{}-{name}", ctx.client);
    JobRequest { time_limit_min: Some(1), ..ctx.plain_job(key, 1, run) }
}

async fn has_started(ctx: &mut ClientContext, id: u32) -> bool {
    /// slurm.h, `JOB_PENDING`.
    const PENDING: u32 = 0;
    let Response::Answer(jobs) = ctx.api.list().await else { return false };
    !jobs.iter().any(|job| job.job == id && job.state == PENDING)
}

impl Workload for SubmitWide {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        Box::pin(self.clone().run(ctx))
    }
}
