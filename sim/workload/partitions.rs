//! Creates partitions, runs jobs in them, and deletes them once the jobs finish.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Response, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Order};
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// Queue polls after which deletion is requested even if jobs remain.
const LOOKS_MAX: u32 = 60;
/// First finished base state (slurm.h, `enum job_states`).
const OVER_FROM: u32 = 3;
/// Slurm's base state mask and COMPLETING flag.
const STATE_BASE: u32 = 0xff;
const COMPLETING: u32 = 0x8000;

/// Operators who create, use and delete partitions.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PartitionsComeAndGo {
    /// Number of operators.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of partitions.
    partitions: CountRange,
    /// Jobs per partition.
    jobs: CountRange,
    /// Pause between requests.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl PartitionsComeAndGo {
    async fn use_one(&self, ctx: &mut ClientContext, name: &str) {
        let mut jobs = Vec::new();
        for number in 0..self.jobs.draw(&mut ctx.rng) {
            ctx.pause(self.pause).await;
            let key = format!("{name}-{number}");
            let plan = Plan { key: Some(key.clone()), ..Plan::default() };
            let partition = Some(name.to_owned());
            let wanted = JobRequest { key: key.clone(), plan, partition, ..JobRequest::default() };
            let prepared = ctx.prepare(&wanted).await;
            if let Answer::Accepted(job) = ctx.submit_until_answered(&key, &prepared, 0).await {
                jobs.push(job);
            }
        }
        for _ in 0..LOOKS_MAX {
            ctx.api.nap(SECOND).await;
            if all_over(ctx, &jobs).await {
                return;
            }
        }
    }
}

async fn all_over(ctx: &mut ClientContext, jobs: &[u32]) -> bool {
    let Response::Answer(listing) = ctx.api.list().await else { return false };
    let over = |state: u32| state & STATE_BASE >= OVER_FROM && state & COMPLETING == 0;
    let mine = listing.iter().filter(|job| jobs.contains(&job.job));
    mine.into_iter().all(|job| over(job.state))
}

impl Workload for PartitionsComeAndGo {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for number in 0..ctx.share(what.partitions) {
                let name = format!("p{}x{number}", ctx.client);
                if ctx.order(Order::CreatePartition(name.clone())).await == Answer::Done {
                    what.use_one(&mut ctx, &name).await;
                }
                let gone = ctx.order(Order::DeletePartition(name)).await;
                flurm_base::sometimes!(gone == Answer::Done, "a partition was used and deleted");
            }
        })
    }
}
