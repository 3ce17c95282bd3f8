//! Cancels an exclusive job that the scheduler has tried, and reads its CPU count.

use flurm_wire::records::JobDesc;
use serde::Deserialize;

use crate::spec::SpanRange;
use crate::workload::{ClientContext, JobRequest, Workload};
use crate::world::{SECOND, TaskFuture};

/// Observation: the CPUs that a job would have been allocated.
pub(crate) const CPUS_PLACED: &str = "would be allocated CPUs";
/// Observation: the `NumCPUs` of that job once it is cancelled.
pub(crate) const CPUS_SHOWN: &str = "is cancelled with CPUs";

/// slurm.h, `JOB_PENDING` and `JOB_CANCELLED`.
const PENDING: u32 = 0;
const CANCELLED: u32 = 4;
/// How often the job is read before and after its cancellation, a second apart.
const READS: u32 = 8;

/// Occupies the cluster's only node, and queues a job with `--exclusive` behind.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct CancelWaiting {
    /// Number of CPUs of the node.
    cpus: u32,
}

impl CancelWaiting {
    async fn run(self, mut ctx: ClientContext) -> Option<()> {
        let mut request = |name: &str| JobRequest {
            time_limit_min: Some(5),
            ..ctx.plain_job(format!("c{}-{name}", ctx.client), 1, SpanRange::secs(60, 60))
        };
        let (first, second) = (request("first"), request("exclusive"));
        let running = ctx.submit(&first).await?;
        while ctx.job_info(running).await.is_none_or(|job| job.job_state == PENDING) {
            ctx.api.nap(SECOND).await;
        }
        let waiting = ctx.submit_with(&second, &|desc: &mut JobDesc| desc.shared = 0).await?;
        ctx.declare(&second.key, CPUS_PLACED, self.cpus.into());
        let mut reads = 0;
        while reads < 2 * READS {
            ctx.api.nap(SECOND).await;
            let Some(job) = ctx.job_info(waiting).await else { continue };
            reads += 1;
            if job.job_state == CANCELLED {
                ctx.declare(&second.key, CPUS_SHOWN, job.num_cpus.into());
            } else if reads == READS {
                ctx.cancel(waiting).await;
            }
        }
        ctx.cancel(running).await;
        Some(())
    }
}

impl Workload for CancelWaiting {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let run = self.clone().run(ctx);
        Box::pin(async { run.await.unwrap_or_default() })
    }
}
