//! An administrator who imports, upgrades, repairs and recovers the cluster with the code of
//! `flurm`. Each procedure checks its own results; the first that is wrong fails the run.

mod convert_store;
mod corrupt_replica;
mod import_queue;
pub(super) mod local;
mod ownership;
mod panic_in_apply;
mod recover_cluster;
mod upgrade_cluster;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use flurm_ctld::Identity;
use flurm_host::Caller;
use flurm_host::admin::health::{self, Health};
use flurm_host::admin::{Client, Request, Verification};

pub(super) use convert_store::ConvertStore;
pub(super) use corrupt_replica::CorruptReplica;
pub(super) use import_queue::ImportQueue;
pub(crate) use ownership::{check_ownership, note_refusal};
pub(super) use panic_in_apply::PanicInApply;
pub(super) use recover_cluster::RecoverCluster;
pub(crate) use recover_cluster::{RECOVERED, UNFINISHED};
pub(super) use upgrade_cluster::UpgradeCluster;

use super::{ClientContext, Response};
use crate::cluster::{self, CONTROLLER, Cluster};
use crate::replicas::{self, Stop};
use crate::system::CONF;
use crate::world::env::SimEnv;
use crate::world::history::{Effect, History};
use crate::world::{self, MILLI, MachineId, Nanos, SECOND, TaskFuture};

/// Observation that a procedure went wrong; its subject is the reason.
const FAILED: &str = "procedure failed";
/// Time after healing, or after its start if that is later, within which a step must succeed.
const STEP_MAX: Nanos = 70 * SECOND;
const RETRY_PAUSE: Nanos = 500 * MILLI;
/// Timeout of one request.
const REPLY_MAX: Duration = Duration::from_secs(30);

/// root on a login host, with access to every machine.
struct Admin {
    ctx: ClientContext,
    client: Client<SimEnv>,
    cluster: Rc<Cluster>,
}

/// Returns the task that runs `procedure` and records its failure.
fn start(
    ctx: ClientContext,
    procedure: impl AsyncFnOnce(&mut Admin) -> Result<(), String> + 'static,
) -> TaskFuture {
    local::task(async move {
        let env = SimEnv::new(world::current().expect("a task belongs to a process"));
        let own = Identity { uid: 0, gid: 0 }.into();
        let caller = Caller { own, jwt: None, sockets: Vec::new() };
        let client = Client::new(env, CONF.as_ref(), caller).await.expect("slurm.conf is valid");
        let cluster = cluster::current().expect("clients run within a cluster");
        let mut admin = Admin { ctx, client, cluster };
        if let Err(text) = procedure(&mut admin).await {
            admin.observe(&text, FAILED, 0);
        }
    })
}

/// Fails if a controller stopped without cause or failed to stop, or a procedure went wrong.
fn check(history: &History) -> Result<(), String> {
    if let Some(violation) = replicas::stop_without_cause(history) {
        return Err(violation.text);
    }
    history.effects().iter().try_for_each(|(_, effect)| match effect {
        Effect::Observed { who, what, .. } if what == FAILED => Err(who.clone()),
        _ => Ok(()),
    })?;
    Stop::ALL.into_iter().find_map(|stop| replicas::missed_stop(history, stop)).map_or(Ok(()), Err)
}

/// Returns the message of a tool's error, with which a run fails.
fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Repeats `attempt` until it succeeds, for at most [`STEP_MAX`] without faults. An attempt that
/// began during the faults is always repeated: a lost reply takes longer than that to time out.
async fn until<T>(goal: &str, attempt: impl AsyncFn() -> Result<T, String>) -> Result<T, String> {
    let began = world::with(|w| w.now());
    let is_late = || {
        world::with(|w| w.history.healed_at().is_some_and(|at| at.max(began) + STEP_MAX < w.now()))
    };
    loop {
        let is_healed = world::with(|w| w.history.healed_at().is_some());
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(text) if is_healed && is_late() => return Err(format!("{goal}: {text}")),
            Err(_) => world::wait(RETRY_PAUSE).await,
        }
    }
}

fn host_name(machine: MachineId) -> String {
    world::with(|w| w.machine(machine).name.clone())
}

/// Waits until the controller on `machine` has stopped, and has then refused to start again.
async fn wait_for_stop(machine: MachineId, stop: Stop) -> Result<(), String> {
    let goal = format!("{} must stop and stay down as {stop:?}", host_name(machine));
    until(&goal, async || match stop.count_on(machine) {
        count @ 0..2 => Err(format!("it has stopped {count} times")),
        _ => Ok(()),
    })
    .await
}

async fn listed_jobs(admin: &mut Admin) -> BTreeSet<u32> {
    loop {
        match admin.ctx.api.list().await {
            Response::Answer(jobs) => return jobs.iter().map(|job| job.job).collect(),
            Response::Refused(_) | Response::Nothing => world::wait(RETRY_PAUSE).await,
        }
    }
}

fn expect_all(wanted: &BTreeSet<u32>, found: &BTreeSet<u32>, place: &str) -> Result<(), String> {
    let missing = wanted.difference(found).next();
    missing.map_or(Ok(()), |job| Err(format!("job {job} is missing in {place}")))
}

impl Admin {
    fn observe(&self, who: &str, what: &str, value: u64) {
        self.ctx.tell(Effect::Observed { who: who.to_owned(), what: what.to_owned(), value });
    }

    /// Draws a controller, and returns its index and its machine.
    fn pick_controller(&mut self) -> (usize, MachineId) {
        let index = self.ctx.rng.below(self.cluster.controllers.len() as u64) as usize;
        (index, self.cluster.controllers[index])
    }

    /// Waits until `flurm status` finds no problem, which implies that all controllers are voters.
    async fn healthy(&self) -> Result<Health, String> {
        until("the cluster must become healthy", async || {
            let health = health::survey(&self.client).await;
            let is_configured = health.healthy && health.epoch > 0;
            if is_configured { Ok(health) } else { Err(health.problems.join("; ")) }
        })
        .await
    }

    /// Waits until all voters report the same digest, and the cluster is healthy.
    async fn verified(&self) -> Result<Health, String> {
        let all = self.cluster.controllers.len();
        until("the replicas must agree", async || {
            let found: Verification =
                self.client.ask(&Request::Verify, REPLY_MAX).await.map_err(text)?;
            let agree = found == Verification::default();
            if agree { Ok(()) } else { Err(format!("of {all} controllers: {found:?}")) }
        })
        .await?;
        self.healthy().await
    }

    /// Restarts a controller's machine with an empty data directory.
    fn empty(&self, machine: MachineId) {
        self.cluster.power_off(machine);
        world::with(|w| w.machine_mut(machine).disk.wipe_below("/var".as_ref()));
        self.cluster.power_on(machine);
    }

    fn restart(&self, machine: MachineId) {
        self.cluster.hold(machine, CONTROLLER);
        self.cluster.release(machine, CONTROLLER);
    }
}
