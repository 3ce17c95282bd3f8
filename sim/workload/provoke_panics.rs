//! Injects panics into the leader's views and scheduler, and checks that they are contained.

use std::collections::BTreeSet;

use flurm_base::panics::{ANY_JOB, Place, inject, withdraw};
use serde::Deserialize;

use super::{ClientContext, JobRequest, Response, Workload};
use crate::world::history::{Effect, History, Order, SeenJob};
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// The pending reason of a job on which the scheduler panicked.
const HELD: &str = "scheduler failure held";
/// Observation: the named job makes the scheduler panic (1), or no longer does (0).
const POISONED: &str = "makes the scheduler panic";
/// Observation: the described expectation was not met.
const MISSED: &str = "missed";
/// Listings, one per second, before an expectation counts as missed.
const POLLS_MAX: u32 = 120;
/// Slurm's state `COMPLETED`.
const COMPLETED: u32 = 3;

/// An operator who provokes each kind of panic `rounds` times.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProvokePanics {
    /// Number of rounds.
    rounds: u32,
}

fn observe(ctx: &ClientContext, who: &str, what: &str, value: u64) {
    ctx.tell(Effect::Observed { who: who.to_owned(), what: what.to_owned(), value });
}

async fn submit(ctx: &mut ClientContext, key: &str) -> Option<u32> {
    let plan = Plan { run: SECOND, cpus: 1, key: Some(key.to_owned()), ..Plan::default() };
    ctx.submit(&JobRequest { key: key.to_owned(), plan, ..JobRequest::default() }).await
}

/// Lists the queue until the reply is as `expected`.
async fn expect(
    ctx: &mut ClientContext,
    description: String,
    expected: impl Fn(&Response<Vec<SeenJob>>) -> bool,
) {
    for _ in 0..POLLS_MAX {
        if expected(&ctx.api.list().await) {
            return;
        }
        ctx.api.nap(SECOND).await;
    }
    observe(ctx, &description, MISSED, 0);
}

fn shows(reply: &Response<Vec<SeenJob>>, wanted: impl Fn(&SeenJob) -> bool) -> bool {
    matches!(reply, Response::Answer(jobs) if jobs.iter().any(wanted))
}

/// One job panics in the scheduler: it is held, a later job runs, and a release lets it run too.
async fn poison_one_job(ctx: &mut ClientContext, place: Place, key: &str) {
    crate::world::evidence::note_alteration();
    inject(place, key);
    observe(ctx, key, POISONED, 1);
    let job = submit(ctx, key).await;
    let later = submit(ctx, &format!("{key}-later")).await;
    expect(ctx, format!("{key} is held and a later job completes"), |reply| {
        shows(reply, |seen| Some(seen.job) == job && seen.reason == HELD)
            && shows(reply, |seen| Some(seen.job) == later && seen.state == COMPLETED)
    })
    .await;
    withdraw(place, key);
    observe(ctx, key, POISONED, 0);
    if let Some(job) = job {
        ctx.order(Order::Release(job)).await;
    }
}

/// Every job panics in the scheduler for a while: the leader keeps serving.
async fn poison_all_jobs(ctx: &mut ClientContext, place: Place, key: &str) {
    crate::world::evidence::note_alteration();
    inject(place, ANY_JOB);
    let job = submit(ctx, key).await;
    ctx.api.nap(2 * SECOND).await;
    let listed = |reply: &Response<Vec<SeenJob>>| shows(reply, |seen| Some(seen.job) == job);
    expect(ctx, format!("{key} is listed while no pass succeeds"), listed).await;
    withdraw(place, ANY_JOB);
}

/// One job panics in the listing, which fails, while other requests succeed.
async fn poison_listing(ctx: &mut ClientContext, key: &str) {
    inject(Place::Listing, key);
    submit(ctx, key).await;
    let fails = |reply: &Response<Vec<SeenJob>>| *reply == Response::Refused(u32::MAX);
    expect(ctx, format!("listing {key} fails with SLURM_ERROR"), fails).await;
    if submit(ctx, &format!("{key}-later")).await.is_none() {
        observe(ctx, "a submission is accepted after a listing has failed", MISSED, 0);
    }
    withdraw(Place::Listing, key);
}

impl Workload for ProvokePanics {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let rounds = self.rounds;
        Box::pin(async move {
            for round in 0..rounds {
                for place in [Place::Snapshot, Place::Queue, Place::Placement] {
                    poison_one_job(&mut ctx, place, &format!("one{place:?}{round}")).await;
                    poison_all_jobs(&mut ctx, place, &format!("all{place:?}{round}")).await;
                }
                poison_listing(&mut ctx, &format!("listing{round}")).await;
            }
        })
    }

    /// Only poisoned jobs are held for a panic, they do not start, and every expectation is met.
    fn check(&self, history: &History) -> Result<(), String> {
        let (mut ever, mut now) = (BTreeSet::new(), BTreeSet::new());
        for (_, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, .. } if what == MISSED => {
                    return Err(format!("expected in vain: {who}"));
                }
                Effect::Observed { who, what, value: 0 } if what == POISONED => _ = now.remove(who),
                Effect::Observed { who, what, .. } if what == POISONED => {
                    ever.insert(who);
                    now.insert(who);
                }
                Effect::Listed { jobs, .. } => {
                    let innocent = |job: &&SeenJob| job.reason == HELD && !ever.contains(&job.name);
                    if let Some(job) = jobs.iter().find(innocent) {
                        return Err(format!(
                            "job {} is held for a panic it did not cause",
                            job.job
                        ));
                    }
                }
                Effect::Started(process) => {
                    if let Some(key) = process.key.as_ref().filter(|key| now.contains(key)) {
                        return Err(format!("{key} starts although the scheduler panics on it"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
