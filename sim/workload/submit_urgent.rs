//! Submits jobs that preempt others.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::Effect;
use crate::world::script::Plan;

/// Observation: a submission is a preemptor.
pub(crate) const URGENT: &str = "urgent";
/// Observation: `GraceTime` in seconds.
pub(crate) const GRACE: &str = "seconds of grace";

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn one() -> CountRange {
    CountRange::new(1, 1)
}

/// Submits jobs to the partition `urgent`, with retries. The scenario must give that partition the
/// highest `PriorityTier`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitUrgent {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// The `GraceTime` of all other partitions, seconds.
    #[serde(default)]
    grace_s: u64,
    /// CPUs per job.
    #[serde(default = "one")]
    cpus: CountRange,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitUrgent {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64) {
        ctx.pause(self.pause).await;
        let key = format!("c{}-urgent{nth}", ctx.client);
        ctx.tell(Effect::Observed { who: key.clone(), what: URGENT.to_owned(), value: 1 });
        let plan = Plan {
            run: self.run.draw(&mut ctx.rng),
            cpus: self.cpus.draw(&mut ctx.rng) as u32,
            key: Some(key.clone()),
            ..Plan::default()
        };
        let partition = Some(URGENT.to_owned());
        let wanted = JobRequest { key, plan, partition, ..JobRequest::default() };
        let prepared = ctx.prepare(&wanted).await;
        let _checked_by_oracles = ctx.submit_until_answered(&wanted.key, &prepared, 0).await;
    }
}

impl Workload for SubmitUrgent {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let (who, text) = (String::new(), GRACE.to_owned());
            ctx.tell(Effect::Observed { who, what: text, value: what.grace_s });
            for nth in 0..ctx.share(what.jobs) {
                what.submit(&mut ctx, nth).await;
            }
        })
    }
}
