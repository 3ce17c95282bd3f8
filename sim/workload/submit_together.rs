//! Submits heterogeneous jobs: several components that start together or not at all.

use serde::Deserialize;

use super::{ClientContext, Wanted, Workload, one_client, pause, percent};
use crate::scenario::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::{Answer, Effect};
use crate::world::script::Plan;

/// What the oracles are told of a submission: how many components it has.
pub(crate) const COMPONENTS: &str = "components";

/// What a later component is called: every listed name is one job's.
pub(crate) fn component_name(key: &str, offset: usize) -> String {
    format!("{key}+{offset}")
}

/// Whether a listed job is a later component, which has no script of its own.
pub(crate) fn is_led(name: &str) -> bool {
    name.contains('+')
}

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn few() -> CountRange {
    CountRange::new(1, 3)
}

/// Submits jobs of two or more components, and cancels some of them; a submission without an answer is
/// sent again, byte for byte.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitTogether {
    /// How many clients submit at the same time.
    #[serde(default = "one_client")]
    clients: u8,
    /// How many jobs they submit together.
    jobs: CountRange,
    /// Components of a job besides the first.
    #[serde(default = "few")]
    more: CountRange,
    /// CPUs of a component.
    cpus: CountRange,
    /// Percent of jobs that are cancelled as a whole.
    #[serde(default)]
    cancel_percent: u8,
    /// Wait between two submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// How long the jobs run.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitTogether {
    async fn submit(&self, seat: &mut ClientContext, nth: u64) {
        seat.pause(self.pause).await;
        let key = format!("c{}-het{nth}", seat.client);
        let more = self.more.draw(&mut seat.rng).max(1);
        let what = COMPONENTS.to_owned();
        seat.tell(Effect::Observed { who: key.clone(), what, value: more + 1 });
        let run = self.run.draw(&mut seat.rng);
        let mut cpus = || self.cpus.draw(&mut seat.rng).max(1) as u32;
        let first = cpus();
        let components = (0..more).map(|_| cpus()).collect();
        let plan = Plan { run, cpus: first, key: Some(key.clone()), ..Plan::default() };
        let wanted = Wanted { key, plan, components, ..Wanted::default() };
        let prepared = seat.prepare(&wanted).await;
        let answer = seat.insist(&wanted.key, &prepared, 0).await;
        if let Answer::Accepted(job) = answer
            && percent(&mut seat.rng, self.cancel_percent)
        {
            seat.pause(self.pause).await;
            seat.cancel(job).await;
        }
    }
}

impl Workload for SubmitTogether {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for nth in 0..seat.share(what.jobs) {
                what.submit(&mut seat, nth).await;
            }
        })
    }
}
