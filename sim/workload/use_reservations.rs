//! Reserves nodes for a minute, and submits more or less work than fits into it.

use serde::Deserialize;

use super::{ClientContext, Wanted, Workload, one_client, pause};
use crate::scenario::{CountRange, SpanRange};
use crate::world::history::{Answer, Effect, History, Order};
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// How long a reservation lasts: the least that can be said.
const LASTS_MIN: u32 = 1;
/// After this long a reservation is over for certain.
const OVER_AFTER: SpanRange = SpanRange::secs(70, 80);
/// Longest time for which a reservation may be without jobs, seconds.
const IDLE_MAX_S: u64 = 20;
/// A job that was started in its reservation's last moment has its process within this time, unless
/// faults are in the way.
const LAUNCH_MAX: u64 = 5 * SECOND;

/// Operators who use reservations of their own.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UseReservations {
    /// How many operators; each has one reservation of one node.
    #[serde(default = "one_client")]
    clients: u8,
    /// Jobs in each.
    jobs: CountRange,
    /// CPUs they ask for.
    cpus: CountRange,
    /// How long they run.
    run: SpanRange,
    /// Wait between two requests.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl UseReservations {
    async fn fill(&self, seat: &mut ClientContext, name: &str) -> Vec<u32> {
        let mut jobs = Vec::new();
        for number in 0..self.jobs.draw(&mut seat.rng) {
            seat.pause(self.pause).await;
            let key = format!("{name}-{number}");
            let (run, cpus) = (self.run.draw(&mut seat.rng), self.cpus.draw(&mut seat.rng) as u32);
            let plan = Plan { run, cpus, key: Some(key.clone()), ..Plan::default() };
            let reservation = Some(name.to_owned());
            jobs.extend(seat.submit(&Wanted { key, plan, reservation, ..Wanted::default() }).await);
        }
        jobs
    }
}

impl Workload for UseReservations {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            seat.pause(SpanRange::secs(3, 8)).await;
            let name = format!("r{}", seat.client);
            let idle_max_s = seat.rng.range(1..=IDLE_MAX_S) as u32;
            let book =
                Order::Book { name: name.clone(), nodes: 1, lasts_min: LASTS_MIN, idle_max_s };
            if seat.order(book).await != Answer::Done {
                return;
            }
            let jobs = what.fill(&mut seat, &name).await;
            seat.pause(OVER_AFTER).await;
            // What found no room is held by now.
            for job in jobs {
                seat.cancel(job).await;
            }
        })
    }

    /// In a healed cluster no job of a reservation starts for the first time when that is over.
    fn check(&self, history: &History) -> Result<(), String> {
        let healed = history.healed_at().unwrap_or(u64::MAX);
        let mut ends = std::collections::BTreeMap::new();
        let mut started = std::collections::BTreeSet::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Ordered(Order::Book { name, lasts_min, .. }, Answer::Done) => {
                    ends.insert(name.as_str(), at + u64::from(*lasts_min) * 60 * SECOND);
                }
                Effect::Started(process) if started.insert(process.job) => {
                    let key = process.key.as_deref().unwrap_or("");
                    let end = key.split_once('-').and_then(|(name, _)| ends.get(name));
                    let latest = |end: &u64| {
                        healed.max(*end).saturating_add(LAUNCH_MAX + history.clocks_wrong)
                    };
                    if end.is_some_and(|end| latest(end) < *at) {
                        return Err(format!("{key} starts when its reservation is over"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
