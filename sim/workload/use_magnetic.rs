//! Reserves every node with `MAGNETIC`, submits jobs that name no reservation, and then shortens it.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Effect, History, Order};
use crate::world::script::Plan;
use crate::world::{Nanos, SECOND, TaskFuture};

/// Time limit of the jobs, which fit in the reservation until it is shortened.
const LIMIT_MIN: u32 = 2;
/// Duration of the reservation after [`Order::Shorten`].
const LASTS: Nanos = 60 * SECOND;
/// Allowance for detection, the termination request and `KillWait`.
const END_MAX: Nanos = 20 * SECOND;

/// One operator.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UseMagnetic {
    /// Number of jobs.
    jobs: CountRange,
    /// CPUs per job.
    cpus: CountRange,
    /// Job run time.
    run: SpanRange,
    /// Pause between requests.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl Workload for UseMagnetic {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            ctx.pause(SpanRange::secs(3, 8)).await;
            if ctx.order(Order::Attract).await != Answer::Done {
                return;
            }
            for number in 0..what.jobs.draw(&mut ctx.rng) {
                ctx.pause(what.pause).await;
                let key = format!("attracted-{number}");
                let (run, cpus) =
                    (what.run.draw(&mut ctx.rng), what.cpus.draw(&mut ctx.rng) as u32);
                let plan = Plan { run, cpus, key: Some(key.clone()), ..Plan::default() };
                let time_limit_min = Some(LIMIT_MIN);
                ctx.submit(&JobRequest { key, plan, time_limit_min, ..JobRequest::default() })
                    .await;
            }
            ctx.pause(SpanRange::secs(5, 20)).await;
            ctx.order(Order::Shorten).await;
        })
    }

    /// A job that starts during the reservation belongs to it, and so ends with it.
    fn check(&self, history: &History) -> Result<(), String> {
        let healed = history.healed_at().unwrap_or(Nanos::MAX);
        let (mut created, mut is_whole, mut ends_by) = (0, false, Nanos::MAX);
        let mut attracted = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Ordered(Order::Attract, Answer::Done) => (created, is_whole) = (*at, true),
                Effect::Ordering(Order::Shorten) => is_whole = false,
                Effect::Ordered(Order::Shorten, Answer::Done) => {
                    let end = healed.max(*at).max(created + LASTS);
                    ends_by = end.saturating_add(END_MAX + history.clocks_wrong);
                }
                Effect::Started(process) => {
                    let is_own =
                        process.key.as_ref().is_some_and(|key| key.starts_with("attracted-"));
                    attracted.insert(process.job, is_own && is_whole);
                }
                Effect::Gone(process, _)
                    if attracted.get(&process.job) == Some(&true) && *at > ends_by =>
                {
                    let key = process.key.as_deref().unwrap_or("");
                    return Err(format!("{key} outlives the reservation that attracted it"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
