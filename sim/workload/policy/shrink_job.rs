//! Shrinks a running job, and reads the usage before and after.

use flurm_wire::Message;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use crate::spec::SpanRange;
use crate::workload::{ClientContext, JobRequest, Workload};
use crate::world::{SECOND, TaskFuture};

/// Observation: the `RawUsage` of the root account.
pub(crate) const RAW_USAGE: &str = "sees a raw usage of";

/// How often the usage is read before and after the update.
const READS: u32 = 5;

/// Runs a job on two nodes, and gives one of them back.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct ShrinkJob {}

async fn read_usage(ctx: &mut ClientContext, key: &str) {
    for _ in 0..READS {
        ctx.api.nap(2 * SECOND).await;
        let reply = ctx.api.request(&Message::RequestShareInfo(Default::default())).await;
        if let Some(Message::ResponseShareInfo(shares)) = reply {
            let usage = shares.associations.iter().flatten().map(|it| it.usage_raw).max();
            ctx.declare(key, RAW_USAGE, usage.unwrap_or(0));
        }
    }
}

async fn run(mut ctx: ClientContext) -> Option<()> {
    let plain = ctx.plain_job(format!("c{}-shrinks", ctx.client), 2, SpanRange::secs(40, 40));
    let request = JobRequest { nodes: 2, ..plain };
    let job = ctx
        .submit_with(&request, &|desc: &mut JobDesc| super::set_owner(desc, super::USERS[0].1))
        .await?;
    read_usage(&mut ctx, &request.key).await;
    let update = JobDesc {
        job_id_str: Some(job.to_string().into()),
        min_nodes: 1,
        max_nodes: 1,
        ..JobDesc::default()
    };
    ctx.api.request(&Message::RequestUpdateJob(Box::new(update))).await;
    read_usage(&mut ctx, &request.key).await;
    Some(())
}

impl Workload for ShrinkJob {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        Box::pin(async { run(ctx).await.unwrap_or_default() })
    }
}
