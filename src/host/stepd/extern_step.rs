//! The step that holds what is started on a node for a job, but outside of its steps
//! (`PrologFlags=Contain`): a shell over ssh that pam_slurm_adopt puts there, say.
//!
//! It begins when the job does and ends with it. A process that only sleeps keeps it open, as in Slurm
//! (source: `_spawn_job_container`).

use flurm_node::step::{StepEnd, StepOrder};
use flurm_rt::{Container, Env, Fs, Proc, Spawn};

use crate::node::resources::cgroup;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::report::report_step;
use crate::spool::{AttemptFolder, RECORD_MAX, container_name, step_container};
use crate::stepd::api::{self, Facts};
use crate::stepd::io::x11;
use crate::stepd::socket::{self, Asked, Script, Told};
use crate::stepd::{empty, wait};

const SLEEPER: [&str; 3] = ["/bin/sleep", "sleep", "100000000"];

/// Runs the step in the folder until its job ends, and reports it.
pub(crate) async fn run<E: Env>(
    setup: &Setup<E>,
    folder: &AttemptFolder,
    order: &StepOrder,
    bell: Notify,
) -> Result<(), String> {
    let env = setup.env();
    let end = match env.fs().read(&folder.end(), RECORD_MAX).await {
        Ok(bytes) => StepEnd::decode(&bytes)?,
        Err(_) => run_and_record(setup, folder, order, bell).await?,
    };
    report_step(setup, folder, order, &end).await;
    Ok(())
}

async fn run_and_record<E: Env>(
    setup: &Setup<E>,
    folder: &AttemptFolder,
    order: &StepOrder,
    bell: Notify,
) -> Result<StepEnd, String> {
    let env = setup.env();
    let scope = container_name(&setup.cluster_realm(), &order.node_name, order.job, order.attempt);
    let name = step_container(&scope, order.step);
    let container = env.proc().container(&name).await;
    let container = container.map_err(|error| format!("could not make the container: {error}"))?;
    cgroup::hold(env, &scope, &name, &order.holds).await;
    let mut child = env.proc().spawn(sleeper(&name)).await.map_err(|error| error.to_string())?;
    let windows = match &order.windows {
        None => None,
        Some(wanted) => match x11::open(setup, folder, order, wanted).await {
            Ok(windows) => Some(windows),
            Err(text) => {
                tracing::error!(job = order.job.0, "no windows are shown: {text}");
                None
            }
        },
    };
    let api = api::hold(setup, folder, Facts::of_step(order), None, windows.clone());
    // Now the node daemon knows that the node is ready.
    let presence = socket::hold(
        env,
        folder,
        Asked {
            bell,
            links: None,
            told: Told::default(),
            speaker: None,
            script: Script::default(),
        },
    )
    .await;
    if let Err(text) = &presence {
        // Nobody else would find this step to end it.
        tracing::error!(job = order.job.0, "{text}");
        empty::<E>(&container).await;
    }
    let status = wait(&mut child).await?.0;
    let used = container.usage().await.unwrap_or_default();
    empty::<E>(&container).await;
    api.close().await;
    if let Some(windows) = &windows {
        x11::close(env, folder, order, windows).await;
    }
    let end = StepEnd { status, user_us: used.user_us, system_us: used.system_us };
    if let Err(error) = env.fs().put(&folder.end(), &end.encode(), 0o600).await {
        tracing::error!(job = order.job.0, "could not record a step's end: {error}");
    }
    Ok(end)
}

/// What keeps the container open.
fn sleeper(container: &str) -> Spawn {
    let [program, argv @ ..] = SLEEPER;
    Spawn {
        container: Some(container.to_owned()),
        ..Spawn::new(program, argv.map(str::to_owned).to_vec())
    }
}
