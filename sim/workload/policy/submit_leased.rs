//! Submits a job of several nodes with `--requeue=expedite`, and others that want its nodes.

use flurm_model::JobSpec;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::run_time;
use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, JobRequest, Response, StepRequest, Workload};
use crate::world::history::Effect;
use crate::world::job_state::is_finished;
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// The name of the observation whose value is the ID of a job with leases.
pub(crate) const LEASED: &str = "job with leases";
/// slurm.h, `JOB_RUNNING`.
const RUNNING: u32 = 1;

/// Needs one CPU per node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitLeased {
    /// The job's nodes.
    nodes: CountRange,
    /// The run time of each of its attempts.
    #[serde(default = "run_time")]
    run: SpanRange,
    /// Number of single-node jobs that are submitted after it.
    rivals: Option<CountRange>,
}

impl SubmitLeased {
    async fn run(self, mut ctx: ClientContext) {
        let (key, nodes) =
            (format!("c{}-leased", ctx.client), self.nodes.draw(&mut ctx.rng) as u32);
        let wanted = JobRequest { nodes, ..ctx.plain_job(key.clone(), 1, self.run) };
        let edit = |desc: &mut JobDesc| desc.bitflags |= JobSpec::EXPEDITED_REQUEUE;
        let Some(job) = ctx.submit_with(&wanted, &edit).await else { return };
        ctx.tell(Effect::Observed { who: key.clone(), what: LEASED.into(), value: job.into() });
        for nth in 0..self.rivals.map_or(0, |rivals| rivals.draw(&mut ctx.rng)) {
            let rival = ctx.plain_job(format!("c{}-{nth}", ctx.client), 1, SpanRange::secs(1, 3));
            let _checked_by_oracles = ctx.submit_with(&rival, &|_| ()).await;
        }
        // The tasks of a step put processes of an attempt on all its nodes.
        let step = StepRequest {
            job,
            name: key.clone(),
            nodes,
            tasks: nodes,
            plan: Plan { run: wanted.plan.run, cpus: 0, key: Some(key), ..Plan::default() },
            time_limit_min: None,
            launches: true,
            cancels_after: None,
            patience: wanted.plan.run + SECOND,
        };
        let mut launched = None;
        loop {
            if let Response::Answer(jobs) = ctx.api.list().await {
                let own = jobs.iter().find(|it| it.job == job && !is_finished(it.state));
                let Some(own) = own else { return };
                if own.state == RUNNING && launched.replace(own.restarts) != Some(own.restarts) {
                    ctx.api.run_steps(std::slice::from_ref(&step)).await;
                }
            }
            ctx.api.nap(SECOND).await;
        }
    }
}

impl Workload for SubmitLeased {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        Box::pin(self.clone().run(ctx))
    }
}
