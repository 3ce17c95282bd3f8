//! Creates one-minute reservations and submits too much or too little work for them.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Effect, History, Order};
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// Reservation length in minutes: the shortest possible.
const LASTS_MIN: u32 = 1;
/// Time after which a reservation has certainly ended.
const OVER_AFTER: SpanRange = SpanRange::secs(70, 80);
/// Maximum idle time before a reservation is purged, in seconds.
const IDLE_MAX_S: u64 = 20;
/// Allowed launch latency, without faults, for a job started just before its reservation ends.
const LAUNCH_MAX: u64 = 5 * SECOND;

/// Operators who use reservations of their own.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UseReservations {
    /// Number of operators; each reserves one node.
    #[serde(default = "one_client")]
    clients: u8,
    /// Jobs per reservation.
    jobs: CountRange,
    /// CPUs per job.
    cpus: CountRange,
    /// Job run time.
    run: SpanRange,
    /// Pause between requests.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl UseReservations {
    async fn fill(&self, ctx: &mut ClientContext, name: &str) -> Vec<u32> {
        let mut jobs = Vec::new();
        for number in 0..self.jobs.draw(&mut ctx.rng) {
            ctx.pause(self.pause).await;
            let key = format!("{name}-{number}");
            let (run, cpus) = (self.run.draw(&mut ctx.rng), self.cpus.draw(&mut ctx.rng) as u32);
            let plan = Plan { run, cpus, key: Some(key.clone()), ..Plan::default() };
            let reservation = Some(name.to_owned());
            jobs.extend(
                ctx.submit(&JobRequest { key, plan, reservation, ..JobRequest::default() }).await,
            );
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

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            ctx.pause(SpanRange::secs(3, 8)).await;
            let name = format!("r{}", ctx.client);
            let idle_max_s = ctx.rng.range(1..=IDLE_MAX_S) as u32;
            let book =
                Order::Book { name: name.clone(), nodes: 1, lasts_min: LASTS_MIN, idle_max_s };
            if ctx.order(book).await != Answer::Done {
                return;
            }
            let jobs = what.fill(&mut ctx, &name).await;
            ctx.pause(OVER_AFTER).await;
            // Jobs that did not fit are held at this point.
            for job in jobs {
                ctx.cancel(job).await;
            }
        })
    }

    /// In a healed cluster, no job first starts after its reservation has ended.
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
