//! One user submits jobs that are costly to plan, and another a small job.

use flurm_wire::records::JobDesc;
use serde::Deserialize;

use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, JobRequest, Response, Workload};
use crate::world::history::{Effect, History};
use crate::world::job_state::is_finished;
use crate::world::work::OPERATIONS;
use crate::world::{SECOND, TaskFuture};

/// Two allowances for one user, and the job that exceeds each. Source: docs/decisions/scheduler.md.
const OPERATIONS_MAX: u64 = 3_000_000;
/// How long the costly jobs stay in the queue.
const STAY: u64 = 5 * SECOND;
const STALLED: &str = "stalled beside costly jobs";

/// Needs a partition `cloud` of nodes that never boot.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitCostly {
    /// Number of costly job arrays.
    jobs: CountRange,
    /// The nodes of each of their tasks.
    nodes: CountRange,
}

impl SubmitCostly {
    async fn submit_arrays(self, mut ctx: ClientContext) {
        let mut jobs = Vec::new();
        for nth in 0..self.jobs.draw(&mut ctx.rng) {
            let wanted = JobRequest {
                partition: Some("cloud".into()),
                array: Some("1-20".into()),
                nodes: self.nodes.draw(&mut ctx.rng) as u32,
                time_limit_min: Some(10 + nth as u32),
                ..ctx.plain_job(format!("c{}-{nth}", ctx.client), 1, SpanRange::secs(1, 1))
            };
            let edit = |desc: &mut JobDesc| desc.segment_size = 1;
            jobs.extend(ctx.submit_with(&wanted, &edit).await);
        }
        ctx.api.nap(STAY).await;
        for job in jobs.into_iter().rev() {
            ctx.cancel(job).await;
        }
    }

    /// A job of one second must be over after four.
    async fn probe(mut ctx: ClientContext) {
        ctx.api.nap(STAY / 2).await;
        let who = format!("c{}-small", ctx.client);
        let small = ctx.plain_job(who.clone(), 1, SpanRange::secs(1, 1));
        let Some(job) = ctx.submit(&small).await else { return };
        ctx.api.nap(4 * SECOND).await;
        if let Response::Answer(jobs) = ctx.api.list().await
            && jobs.iter().any(|it| it.job == job && !is_finished(it.state))
        {
            ctx.tell(Effect::Observed { who, what: STALLED.into(), value: job.into() });
        }
    }
}

impl Workload for SubmitCostly {
    fn clients(&self) -> u8 {
        2
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        match ctx.nth {
            0 => Box::pin(self.clone().submit_arrays(ctx)),
            _ => Box::pin(Self::probe(ctx)),
        }
    }

    fn check(&self, history: &History) -> Result<(), String> {
        history.effects().iter().try_for_each(|(_, effect)| match effect {
            Effect::Observed { what, value, .. }
                if what == OPERATIONS && *value > OPERATIONS_MAX =>
            {
                Err(format!("a pass took {value} operations"))
            }
            Effect::Observed { what, value, .. } if what == STALLED => {
                Err(format!("job {value} waited for an idle node"))
            }
            _ => Ok(()),
        })
    }
}
