//! Submits heterogeneous jobs: several components that start together or not at all.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause, percent};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::{Answer, Effect};
use crate::world::script::Plan;

/// Observation: the number of components of a submission.
pub(crate) const COMPONENTS: &str = "components";

/// Whether a job is a component after the first, which has no script.
pub(crate) fn is_het_follower(name: &str) -> bool {
    name.contains('+')
}

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn few() -> CountRange {
    CountRange::new(1, 3)
}

/// Submits heterogeneous jobs with retries, and cancels some of them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitTogether {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Components of a job besides the first.
    #[serde(default = "few")]
    more: CountRange,
    /// CPUs of a component.
    cpus: CountRange,
    /// Percent of jobs that are cancelled as a whole.
    #[serde(default)]
    cancel_percent: u8,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitTogether {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64) {
        ctx.pause(self.pause).await;
        let key = format!("c{}-het{nth}", ctx.client);
        let more = self.more.draw(&mut ctx.rng).max(1);
        let what = COMPONENTS.to_owned();
        ctx.tell(Effect::Observed { who: key.clone(), what, value: more + 1 });
        let run = self.run.draw(&mut ctx.rng);
        let mut cpus = || self.cpus.draw(&mut ctx.rng).max(1) as u32;
        let first = cpus();
        let components = (0..more).map(|_| cpus()).collect();
        let plan = Plan { run, cpus: first, key: Some(key.clone()), ..Plan::default() };
        let wanted = JobRequest { key, plan, components, ..JobRequest::default() };
        let prepared = ctx.prepare(&wanted).await;
        let answer = ctx.submit_until_answered(&wanted.key, &prepared, 0).await;
        if let Answer::Accepted(job) = answer
            && percent(&mut ctx.rng, self.cancel_percent)
        {
            ctx.pause(self.pause).await;
            ctx.cancel(job).await;
        }
    }
}

impl Workload for SubmitTogether {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for nth in 0..ctx.share(what.jobs) {
                what.submit(&mut ctx, nth).await;
            }
        })
    }
}
