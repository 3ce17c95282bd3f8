//! Submits jobs that others make room for.

use serde::Deserialize;

use super::{ClientContext, Wanted, Workload, one_client, pause};
use crate::scenario::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::Effect;
use crate::world::script::Plan;

/// What the oracles are told of a submission: that others make room for it.
pub(crate) const URGENT: &str = "urgent";
/// How many seconds a job has that makes room.
pub(crate) const GRACE: &str = "seconds of grace";

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn one() -> CountRange {
    CountRange::new(1, 1)
}

/// Submits jobs to the partition `urgent`; a submission without an answer is sent again, byte for
/// byte. The scenario configures that partition with a higher `PriorityTier` than all others.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitUrgent {
    /// How many clients submit at the same time.
    #[serde(default = "one_client")]
    clients: u8,
    /// How many jobs they submit together.
    jobs: CountRange,
    /// The `GraceTime` of all other partitions, seconds.
    #[serde(default)]
    grace_s: u64,
    /// CPUs they ask for.
    #[serde(default = "one")]
    cpus: CountRange,
    /// Wait between two submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// How long the jobs run.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitUrgent {
    async fn submit(&self, seat: &mut ClientContext, nth: u64) {
        seat.pause(self.pause).await;
        let key = format!("c{}-urgent{nth}", seat.client);
        seat.tell(Effect::Observed { who: key.clone(), what: URGENT.to_owned(), value: 1 });
        let plan = Plan {
            run: self.run.draw(&mut seat.rng),
            cpus: self.cpus.draw(&mut seat.rng) as u32,
            key: Some(key.clone()),
            ..Plan::default()
        };
        let partition = Some(URGENT.to_owned());
        let wanted = Wanted { key, plan, partition, ..Wanted::default() };
        let prepared = seat.prepare(&wanted).await;
        let _judged_from_the_history = seat.insist(&wanted.key, &prepared, 0).await;
    }
}

impl Workload for SubmitUrgent {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let (who, text) = (String::new(), GRACE.to_owned());
            seat.tell(Effect::Observed { who, what: text, value: what.grace_s });
            for nth in 0..seat.share(what.jobs) {
                what.submit(&mut seat, nth).await;
            }
        })
    }
}
