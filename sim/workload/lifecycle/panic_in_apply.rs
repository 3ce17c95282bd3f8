//! Runs a build whose `apply` panics on some jobs, and then replaces it with one that does not.

use flurm_host::PlantedPanics;
use serde::Deserialize;

use super::{Admin, RETRY_PAUSE, listed_jobs};
use crate::cluster::CONTROLLER;
use crate::replicas;
use crate::workload::{ClientContext, JobRequest, Workload, percent};
use crate::world::history::{History, Order};
use crate::world::script::Plan;
use crate::world::{self, MachineId, Nanos, SECOND, TaskFuture};

/// Number of submissions on which the faulty build panics.
const SUBMISSIONS: u32 = 4;
/// The later transitions on which it panics, each for the job of that name.
const TRANSITIONS: [&str; 3] = ["purge", "start", "end"];
/// A time without faults, and the most discards in it: three tries of six commands.
const QUIET: (Nanos, u64) = (20 * SECOND, 18);
/// Listings after that time until the other jobs must be purged.
const POLLS_MAX: u32 = 240;

/// Needs a short `MinJobAge`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct PanicInApply {
    /// Number of controllers with the faulty build.
    faulty: usize,
    /// Percent of the submissions after whose reply the leader stops for five seconds.
    #[serde(default)]
    stop_leader_percent: u8,
}

async fn submit(admin: &mut Admin, key: &str) -> Option<u32> {
    let plan = Plan { run: SECOND, cpus: 1, key: Some(key.to_owned()), ..Plan::default() };
    admin.ctx.submit(&JobRequest { key: key.to_owned(), plan, ..JobRequest::default() }).await
}

fn faulty_build() -> PlantedPanics {
    let mut items = Vec::from(TRANSITIONS.map(|name| format!("{name}:{name}")));
    items.extend((0..SUBMISSIONS).map(|round| format!("submit:submit{round}")));
    items.join(",").parse().expect("the transitions exist")
}

async fn install(admin: &Admin, machines: &[MachineId], build: &PlantedPanics) {
    for machine in machines {
        admin.cluster.plant_panics(*machine, build.clone());
        admin.restart(*machine);
        world::wait(SECOND).await;
    }
}

/// Checks that the leader does not keep proposing what panics, and that `others` end and are purged.
async fn check_progress(admin: &mut Admin, others: &[u32]) -> Result<(), String> {
    while world::with(|w| w.history.healed_at().is_none()) {
        world::wait(RETRY_PAUSE).await;
    }
    let before = replicas::discards();
    world::wait(QUIET.0).await;
    let discards = replicas::discards() - before;
    if discards > QUIET.1 {
        return Err(format!("the leader spins: it has discarded {discards} more entries"));
    }
    for _ in 0..POLLS_MAX {
        if !listed_jobs(admin).await.iter().any(|job| others.contains(job)) {
            return Ok(());
        }
        world::wait(RETRY_PAUSE).await;
    }
    Err(format!("one of the jobs {others:?} is blocked by another job's panic"))
}

impl PanicInApply {
    async fn run(self, admin: &mut Admin) -> Result<(), String> {
        let mut faulty = admin.cluster.controllers.clone();
        let is_everywhere = faulty.len() <= self.faulty;
        faulty.rotate_left(admin.pick_controller().0);
        faulty.truncate(self.faulty);
        install(admin, &faulty, &faulty_build()).await;
        for round in 0..SUBMISSIONS {
            if submit(admin, &format!("submit{round}")).await.is_some() && is_everywhere {
                return Err("a submission on which every controller panics was accepted".into());
            }
            let stops = percent(&mut admin.ctx.rng, self.stop_leader_percent);
            if let Some(leader) = admin.cluster.leader().filter(|_| stops) {
                admin.cluster.hold(leader, CONTROLLER);
                world::wait(5 * SECOND).await;
                admin.cluster.release(leader, CONTROLLER);
            }
        }
        let (mut held, mut others) = (None, Vec::new());
        for name in TRANSITIONS {
            let refused = "a submission on which nothing panics was refused";
            let job = submit(admin, name).await.ok_or(refused)?;
            held = held.or((name == "start").then_some(job));
            others.push(submit(admin, &format!("after-{name}")).await.ok_or(refused)?);
        }
        // A failure is reported last, so that the run still settles.
        let progress = check_progress(admin, &others).await;
        admin.verified().await?;
        install(admin, &faulty, &PlantedPanics::default()).await;
        if let Some(job) = held {
            admin.ctx.order(Order::Release(job)).await;
        }
        progress.and(admin.verified().await.map(drop))
    }
}

impl Workload for PanicInApply {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn needs_full_world(&self) -> bool {
        true
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let what = *self;
        super::start(ctx, async move |admin: &mut Admin| what.run(admin).await)
    }

    fn check(&self, history: &History) -> Result<(), String> {
        super::check(history)
    }
}
