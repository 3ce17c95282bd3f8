//! Submits throttled arrays, `afterok` pairs and jobs with feature constraints.

use flurm_wire::Release;
use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause, percent};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::{Answer, Effect};
use crate::world::script::Plan;

/// Observation: the number of tasks in an array.
pub(crate) const TASKS: &str = "tasks of its array";
/// Observation: an array's throttle.
pub(crate) const TASKS_AT_ONCE: &str = "tasks at once";
/// Observation: the job ID in an `afterok` dependency.
pub(crate) const AFTER_SUCCESS_OF: &str = "after success of";
/// Observation: the client is of 22.05, whose dependency on a purged job counts as met.
pub(crate) const ACCEPTS_PURGED: &str = "may depend on a purged job";
/// Observation: the required feature, `even` (1) or `odd` (0).
pub(crate) const ON_AN_EVEN_NODE: &str = "on an even node";

/// The feature of the node of this number.
pub(crate) fn feature_of(number: usize) -> &'static str {
    if number.is_multiple_of(2) { "even" } else { "odd" }
}

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn few() -> CountRange {
    CountRange::new(2, 6)
}

fn limit() -> CountRange {
    CountRange::new(1, 3)
}

/// Submits an array, a dependent pair and a constrained job per round, with retries.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitRelated {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of rounds.
    rounds: CountRange,
    /// Tasks of an array.
    #[serde(default = "few")]
    tasks: CountRange,
    /// The array throttle (`%`).
    #[serde(default = "limit")]
    at_once: CountRange,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
    /// Percent of pairs whose first job fails.
    #[serde(default)]
    failing_percent: u8,
}

impl SubmitRelated {
    fn job(&self, ctx: &mut ClientContext, key: String, fails: bool) -> JobRequest {
        let plan = Plan {
            run: self.run.draw(&mut ctx.rng),
            exit: u8::from(fails),
            cpus: 1,
            key: Some(key.clone()),
            ..Plan::default()
        };
        JobRequest { key, plan, ..JobRequest::default() }
    }

    async fn submit(&self, ctx: &mut ClientContext, wanted: &JobRequest) -> Answer {
        ctx.pause(self.pause).await;
        let prepared = ctx.prepare(wanted).await;
        ctx.submit_until_answered(&wanted.key, &prepared, 0).await
    }

    async fn array(&self, ctx: &mut ClientContext, round: u64) {
        let tasks = self.tasks.draw(&mut ctx.rng).max(1);
        let at_once = self.at_once.draw(&mut ctx.rng).max(1);
        let key = format!("c{}-array{round}", ctx.client);
        note(ctx, &key, TASKS, tasks);
        note(ctx, &key, TASKS_AT_ONCE, at_once);
        let array = Some(format!("0-{}%{at_once}", tasks - 1));
        let wanted = JobRequest { array, ..self.job(ctx, key, false) };
        let _checked_by_oracles = self.submit(ctx, &wanted).await;
    }

    async fn constrained(&self, ctx: &mut ClientContext, round: u64) {
        let even = ctx.rng.range(0..=1);
        let key = format!("c{}-picky{round}", ctx.client);
        note(ctx, &key, ON_AN_EVEN_NODE, even);
        let features = Some(feature_of(if even == 1 { 2 } else { 1 }).to_owned());
        let wanted = JobRequest { features, ..self.job(ctx, key, false) };
        let _checked_by_oracles = self.submit(ctx, &wanted).await;
    }

    async fn pair(&self, ctx: &mut ClientContext, round: u64) {
        let fails = percent(&mut ctx.rng, self.failing_percent);
        let first = self.job(ctx, format!("c{}-first{round}", ctx.client), fails);
        let Answer::Accepted(job) = self.submit(ctx, &first).await else { return };
        let key = format!("c{}-second{round}", ctx.client);
        note_dependency(ctx, &key, job);
        let dependency = Some(format!("afterok:{job}"));
        let second = JobRequest { dependency, ..self.job(ctx, key, false) };
        let _checked_by_oracles = self.submit(ctx, &second).await;
    }
}

/// Records that submission `key` has `afterok` on `job`.
pub(crate) fn note_dependency(ctx: &ClientContext, key: &str, job: u32) {
    note(ctx, key, AFTER_SUCCESS_OF, u64::from(job));
    if crate::system::release_of_client(ctx.client) == Release::V22_05 {
        note(ctx, key, ACCEPTS_PURGED, 1);
    }
}

fn note(ctx: &ClientContext, key: &str, what: &str, value: u64) {
    ctx.tell(Effect::Observed { who: key.to_owned(), what: what.to_owned(), value });
}

impl Workload for SubmitRelated {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for round in 0..ctx.share(what.rounds) {
                what.array(&mut ctx, round).await;
                what.pair(&mut ctx, round).await;
                what.constrained(&mut ctx, round).await;
            }
        })
    }
}
