//! The extern step (`PrologFlags=Contain`), which contains a job's processes outside its steps,
//! such as ssh sessions adopted by pam_slurm_adopt.
//!
//! It lasts as long as the job. As in Slurm, a `sleep` process keeps it alive (source:
//! `_spawn_job_container`).

use flurm_node::step::{StepEnd, StepOrder};
use flurm_rt::{Callback, Child, Container, Env, ExitStatus, Fs, Proc, Spawn};

use super::error::StepError;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::report::report_step;
use crate::spool::{AttemptDir, RECORD_MAX, container_name, limits, step_container};
use crate::stepd::api::{self, Facts};
use crate::stepd::gather::{Gather, only_task};
use crate::stepd::io::x11;
use crate::stepd::job_user;
use crate::stepd::memory_watch::OUT_OF_MEMORY;
use crate::stepd::process::{kill_remaining, wait};
use crate::stepd::socket::{self, Handlers, Script, Termination};
use crate::stepd::spank::Spank;

const SLEEPER: [&str; 3] = ["/bin/sleep", "sleep", "100000000"];

/// Runs the extern step until its job ends, then reports its completion.
pub(crate) async fn run<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    wake: Notify,
) -> Result<(), StepError> {
    let env = setup.env();
    let end = match env.fs().read(&dir.end(), RECORD_MAX).await {
        Ok(bytes) => StepEnd::decode(&bytes).map_err(StepError::Undecodable)?,
        Err(_) => run_and_record(setup, dir, order, wake).await?,
    };
    report_step(setup, dir, order, &end).await;
    Ok(())
}

async fn run_and_record<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    wake: Notify,
) -> Result<StepEnd, StepError> {
    let env = setup.env();
    let scope = container_name(&setup.cluster_realm(), &order.node_name, order.job, order.attempt);
    let name = step_container(&scope, order.step);
    let container = env.proc().container(&name).await;
    let container = container.map_err(StepError::Container)?;
    let spank = Spank::new(setup, dir);
    if let Err(text) = prepare(setup, order, (&scope, &name), &spank).await {
        tracing::error!(job = order.job.0, "could not start the extern step: {text}");
        let end = StepEnd { status: ExitStatus::exited(1).0, user_us: 0, system_us: 0 };
        return Ok(record(env, dir, order, end).await);
    }
    let mut gather = Gather::new(setup, dir).await;
    let mut child = env.proc().spawn(sleeper(&name)).await?;
    if let Some(gather) = &mut gather {
        gather.start(&name, only_task(order.node_id, child.pid()), &[]);
    }
    let display = match &order.windows {
        None => None,
        Some(wanted) => match x11::open(setup, dir, order, wanted).await {
            Ok(display) => Some(display),
            Err(text) => {
                tracing::error!(job = order.job.0, "could not set up X11 forwarding: {text}");
                None
            }
        },
    };
    let api = api::start(setup, dir, Facts::of_step(order), None, display.clone());
    // Listening signals readiness to the node daemon.
    let presence = socket::listen(
        setup,
        dir,
        Handlers {
            reload: wake,
            links: None,
            termination: Termination::default(),
            writer: None,
            script: Script::default(),
        },
    )
    .await;
    if let Err(text) = &presence {
        // Without the socket the node daemon could not find this step to terminate it.
        tracing::error!(job = order.job.0, "{text}");
        kill_remaining::<E>(&container).await;
    }
    wait(&mut child).await?;
    // The signal that ends the sleeper is no failure of the step.
    let killed = container.killed_for_memory().await.unwrap_or(0);
    let status = if killed > 0 { OUT_OF_MEMORY } else { 0 };
    let used = container.usage().await.unwrap_or_default();
    kill_remaining::<E>(&container).await;
    if let Some(gather) = gather {
        gather.record(used).await;
    }
    api.close().await;
    if let Some(display) = &display {
        x11::close(env, dir, order, display).await;
    }
    spank.call(Callback::Exit).await;
    let end = StepEnd { status, user_us: used.user_us, system_us: used.system_us };
    Ok(record(env, dir, order, end).await)
}

/// Applies the cgroup limits, and calls the plugins as for a step without tasks.
async fn prepare<E: Env>(
    setup: &Setup<E>,
    order: &StepOrder,
    (scope, name): (&str, &str),
    spank: &Spank<E>,
) -> Result<(), StepError> {
    limits::apply(setup, scope, name, &order.holds).await?;
    if !spank.is_ordered().await {
        return Ok(());
    }
    let user = job_user::find(setup.env(), (order.uid, order.gid), &order.groups).await?;
    let mut outcome = spank.init(&user, &[], &[]).await;
    if outcome.failure.is_none() {
        outcome = spank.call(Callback::TaskPostFork(None)).await;
    }
    if outcome.failure.is_some() {
        spank.call(Callback::Exit).await;
    }
    outcome.failure.map_or(Ok(()), |failure| Err(StepError::Plugin(failure.text)))
}

async fn record<E: Env>(env: &E, dir: &AttemptDir, order: &StepOrder, end: StepEnd) -> StepEnd {
    if let Err(error) = env.fs().put(&dir.end(), &end.encode(), 0o600).await {
        tracing::error!(job = order.job.0, "could not record the step's exit status: {error}");
    }
    end
}

/// Returns the process that keeps the container alive.
fn sleeper(container: &str) -> Spawn {
    let [program, argv @ ..] = SLEEPER;
    Spawn {
        container: Some(container.to_owned()),
        ..Spawn::new(program, argv.map(str::to_owned).to_vec())
    }
}
