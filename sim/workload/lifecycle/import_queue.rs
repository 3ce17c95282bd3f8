//! Imports the queue of a former controller into empty data directories. The simulator has no
//! slurmctld, so a first FLURM cluster takes its place, and a stand-in file that of its job state.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use flurm_base::Time;
use flurm_host::controller::recovery::{Stopped, initial_config};
use flurm_model::{Cluster, Config, Import, Job, JobBase, JobKey};
use flurm_rt::{Clock, Env};
use serde::Deserialize;

use super::ownership::{self, slurm_user};
use super::{Admin, RETRY_PAUSE, expect_all, host_name, listed_jobs, local, text, until};
use crate::cluster::CONTROLLER;
use crate::spec::SpanRange;
use crate::system::CONF;
use crate::workload::{ClientContext, JobRequest, Response, Workload, percent};
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::history::{Effect, History, Order};
use crate::world::ident::SLURM;
use crate::world::job_state;
use crate::world::script::Plan;
use crate::world::{self, MachineId, Nanos, SECOND, TaskFuture, process};

/// Delay of a power loss; about the duration of an import.
const POWER_LOSS_AFTER: SpanRange = SpanRange::micros(0, 30_000);

/// Runs `flurm migrate import` once, and then tries to give the queue a second owner.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct ImportQueue {
    /// Delay before the workload submits its own jobs and stops the former controllers.
    after: SpanRange,
    /// Run time of its job that is running at that point.
    run: SpanRange,
    /// Percent of imports during which the power fails.
    #[serde(default)]
    power_loss_percent: u8,
}

/// The result of a tool, once it has ended.
type Exit<T> = Rc<RefCell<Option<Result<T, String>>>>;

/// Starts `tool` on the data directory of the stopped controller on `machine`.
fn start_tool<T: 'static>(
    machine: MachineId,
    tool: impl AsyncFnOnce(Stopped<SimEnv>, SimEnv) -> Result<T, String> + 'static,
) -> Exit<T> {
    let exit: Exit<T> = Rc::default();
    let shared = Rc::clone(&exit);
    process::start_component(machine, "flurm", SLURM, move |process| {
        local::task(async move {
            let env = SimEnv::new(ProcessRef { machine, process });
            let opened = Stopped::open(env.clone(), CONF.as_ref(), &slurm_user(), None).await;
            let result = match opened {
                Ok(stopped) => tool(stopped, env).await,
                Err(error) => Err(text(error)),
            };
            shared.replace(Some(result));
        })
    });
    exit
}

async fn wait_for_tool<T>(exit: Exit<T>) -> Result<T, String> {
    until("the tool must end", async || exit.take().ok_or_else(|| "it runs".to_owned())).await?
}

fn start_import(machine: MachineId, state: &Rc<Cluster>) -> Exit<()> {
    let state = Rc::clone(state);
    start_tool(machine, async move |stopped: Stopped<SimEnv>, _: SimEnv| {
        let digest = stopped.slurm_digest().await.map_err(text)?;
        let digest = digest.ok_or_else(|| "the job state is missing".to_owned())?;
        stopped.import(&state, &digest).await.map(drop).map_err(text)
    })
}

/// Converts `former` as `flurm migrate import` converts Slurm's files. Completed jobs count as
/// purged, and pending ones get new attempts.
fn convert(former: &Cluster, config: Config, at: Time) -> Result<Cluster, String> {
    let mut import = Import::new(at, config, Some(former.cluster_id())).map_err(|it| it.text)?;
    for node in former.nodes() {
        import.change_node(&node.conf.name, |new| new.base = node.base).map_err(|it| it.text)?;
    }
    for old in former.jobs().filter(|job| !(job.base == JobBase::Completed && job.is_finished())) {
        let new = import.new_job(old.id, (*old.spec).clone()).map_err(|it| it.text)?;
        let attempt = if old.is_startable() { new.attempt } else { old.attempt };
        let steps = former.steps_of(old.id).cloned().unwrap_or_default();
        let key = JobKey { job: old.id, index: attempt.0, submit_s: old.submit.secs() };
        let added = import.add_job(Job { attempt, ..old.clone() }, steps, key);
        added.map_err(|text| format!("job {} was not imported: {text}", old.id))?;
    }
    import.finish(former.job_id_next())
}

/// Converts the state of the controller with the longest log.
async fn convert_latest(admin: &Admin) -> Result<Cluster, String> {
    let mut states = Vec::new();
    for machine in &admin.cluster.controllers {
        let exit = start_tool(*machine, async |stopped: Stopped<SimEnv>, env: SimEnv| {
            let former = stopped.replay(&[]).await.map_err(text)?;
            let config =
                initial_config(env.clone(), CONF.as_ref(), &slurm_user()).await.map_err(text)?;
            let state = convert(&former.cluster, config, env.clock().wall());
            state.map(|state| (former.last_index, state))
        });
        states.push(wait_for_tool(exit).await?);
    }
    let latest = states.into_iter().max_by_key(|(index, _)| *index);
    Ok(latest.expect("a cluster has a controller").1)
}

/// Fails while a submission has no answer. An import carries no request keys, because slurmctld has
/// none, so a retry across it would be a second job.
fn check_answered(history: &History) -> Result<(), String> {
    let mut open = BTreeSet::new();
    for (_, effect) in history.effects() {
        match effect {
            Effect::Submitting { key, .. } => open.insert(key),
            Effect::Submitted { key, .. } => open.remove(key),
            _ => continue,
        };
    }
    open.first().map_or(Ok(()), |key| Err(format!("{key} has no answer")))
}

fn stop_controllers(admin: &Admin) {
    for machine in &admin.cluster.controllers {
        admin.cluster.hold(*machine, CONTROLLER);
    }
}

fn request(name: &str, run: Nanos) -> JobRequest {
    let key = format!("import-{name}");
    let plan = Plan { run, cpus: 1, key: Some(key.clone()), ..Plan::default() };
    JobRequest { key, plan, ..JobRequest::default() }
}

async fn submit(admin: &mut Admin, request: JobRequest) -> Result<u32, String> {
    let job = admin.ctx.submit_required(&request, &|_| ()).await;
    job.ok_or_else(|| format!("{} was not accepted", request.key))
}

/// Waits until job `id` is in `state`, without having been requeued.
async fn wait_for_job(admin: &mut Admin, id: u32, state: &str) -> Result<(), String> {
    loop {
        if let Response::Answer(jobs) = admin.ctx.api.list().await {
            let job = jobs.iter().find(|job| job.job == id);
            match job.map(|job| (job_state::name(job.state), job.restarts)) {
                Some((found, 0)) if found == state => return Ok(()),
                Some(("PENDING" | "RUNNING" | "COMPLETING", 0)) => {}
                _ => return Err(format!("job {id} must become {state}, and is {job:?}")),
            }
        }
        world::wait(RETRY_PAUSE).await;
    }
}

/// Checks that the controllers refuse to start, even together, with `text` in their errors.
async fn refuse_start(admin: &Admin, text: &str) -> Result<(), String> {
    let (cluster, since) = (&admin.cluster, world::with(|w| w.now()));
    for machine in &cluster.controllers {
        cluster.release(*machine, CONTROLLER);
    }
    for machine in &cluster.controllers {
        ownership::expect_refusal(admin, *machine, since, text).await?;
    }
    stop_controllers(admin);
    Ok(())
}

/// Checks that a served queue is not imported again, nor served once slurmctld has run again.
async fn refuse_second_owner(admin: &mut Admin, state: &Rc<Cluster>) -> Result<(), String> {
    stop_controllers(admin);
    let (_, machine) = admin.pick_controller();
    match wait_for_tool(start_import(machine, state)).await {
        Err(text) if text.contains("holds the state of a FLURM cluster") => {}
        other => return Err(format!("a second import on {}: {other:?}", host_name(machine))),
    }
    let cluster = &admin.cluster;
    ownership::save_job_state(cluster, 2);
    refuse_start(admin, ownership::RAN_AGAIN).await?;
    ownership::save_job_state(cluster, 1);
    for machine in &cluster.controllers {
        cluster.release(*machine, CONTROLLER);
    }
    Ok(())
}

impl ImportQueue {
    /// Imports `state` and starts the controller, until that serves. After a power loss it may
    /// refuse to start, unless the import had succeeded.
    async fn import(
        self,
        admin: &mut Admin,
        machine: MachineId,
        state: &Rc<Cluster>,
    ) -> Result<(), String> {
        loop {
            let exit = start_import(machine, state);
            let has_succeeded = if percent(&mut admin.ctx.rng, self.power_loss_percent.min(90)) {
                admin.ctx.pause(POWER_LOSS_AFTER).await;
                admin.cluster.power_off(machine);
                world::wait(RETRY_PAUSE).await;
                admin.cluster.power_on(machine);
                exit.take().transpose()?.is_some()
            } else {
                wait_for_tool(exit).await?;
                true
            };
            let since = world::with(|w| w.now());
            admin.cluster.release(machine, CONTROLLER);
            let Some(reason) = ownership::wait_for_start(admin, machine, since).await? else {
                return Ok(());
            };
            let remedies = [ownership::NOT_IMPORTED, ownership::INTERRUPTED];
            if has_succeeded || !remedies.iter().any(|text| reason.contains(text)) {
                return Err(format!("{} does not start: {reason}", host_name(machine)));
            }
            flurm_base::sometimes!("an interrupted import was repeated");
            admin.cluster.hold(machine, CONTROLLER);
        }
    }

    async fn run(self, admin: &mut Admin) -> Result<(), String> {
        admin.ctx.pause(self.after).await;
        admin.healthy().await?;
        // Its ID is free in the imported state, and must not be used again.
        let purged = submit(admin, request("purged", SECOND / 10)).await?;
        wait_for_job(admin, purged, "COMPLETED").await?;
        let run = self.run.draw(&mut admin.ctx.rng).max(5 * SECOND);
        let held = submit(admin, JobRequest { held: true, ..request("held", SECOND) }).await?;
        let running = submit(admin, request("running", run)).await?;
        let dependency = Some(format!("afterok:{running}"));
        let pending =
            submit(admin, JobRequest { dependency, ..request("pending", SECOND) }).await?;
        wait_for_job(admin, running, "RUNNING").await?;
        let answered = async || world::with(|w| check_answered(&w.history));
        until("every submission must be answered", answered).await?;
        stop_controllers(admin);

        let state = Rc::new(convert_latest(admin).await?);
        let cluster = Rc::clone(&admin.cluster);
        for machine in &cluster.controllers {
            admin.empty(*machine);
        }
        ownership::save_job_state(&cluster, 1);
        refuse_start(admin, ownership::NOT_IMPORTED).await?;
        let (_, importer) = admin.pick_controller();
        self.import(admin, importer, &state).await?;
        let imported = state.jobs().map(|job| job.id.0).collect();
        expect_all(&imported, &listed_jobs(admin).await, "the imported queue")?;
        for machine in cluster.controllers.iter().filter(|machine| **machine != importer) {
            cluster.release(*machine, CONTROLLER);
        }
        let new = submit(admin, request("new", SECOND)).await?;
        admin.healthy().await?;

        refuse_second_owner(admin, &state).await?;
        admin.verified().await?;
        admin.ctx.order(Order::Release(held)).await;
        for job in [held, running, pending, new] {
            wait_for_job(admin, job, "COMPLETED").await?;
        }
        Ok(())
    }
}

impl Workload for ImportQueue {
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
