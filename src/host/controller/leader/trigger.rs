//! Runs the programs of event triggers on the leading controller, as the users who set them.
//!
//! A program is started once its event is committed, and that it was started is committed at once: it
//! is started twice only if the leader is lost between the two.

use std::time::Duration;

use flurm_model::{Command, TriggerAct};
use flurm_rt::{AsyncRuntime, Child, Clock, Container, Env, Ident, Proc, Spawn, User};

use crate::controller::orders::{OrderError, commit};
use crate::controller::state::Controller;
use crate::log_target::TRIGGER;
use crate::task::detach;

/// How long a program may run (`MAX_PROG_TIME`).
const PROGRAM_MAX: Duration = Duration::from_secs(300);

/// Starts a program that is due.
pub(crate) async fn run<E: Env>(
    controller: &Controller<E>,
    term: u64,
    run: u32,
) -> Result<(), OrderError> {
    if controller.leading() != Some(term) {
        return Err(OrderError::NotLeader);
    }
    let call = controller.with_tables(|tables| tables.trigger_call(run));
    if let Some(call) = call
        && let Err(text) = start(controller, run, call).await
    {
        // As with Slurm a program that fails is told in the log, and not tried again.
        tracing::error!(target: TRIGGER, "trigger: {text}");
    }
    let at = controller.env().clock().wall();
    let ran = Box::new(TriggerAct::Ran(run));
    commit(controller, &Command::OfTriggers { at, act: ran }).await
}

async fn start<E: Env>(
    controller: &Controller<E>,
    run: u32,
    call: flurm_ctld::TriggerCall,
) -> Result<(), String> {
    let flurm_ctld::TriggerCall { program, argv, uid, gid } = call;
    let user = controller.env().ident().user_by_id(uid).await;
    let user = user.map_err(|error| format!("could not look up uid {uid}: {error}"))?;
    let user = user.ok_or_else(|| format!("there is no user {uid}"))?;
    let gid = if gid == flurm_model::OWN_GROUP { user.gid } else { gid };
    let user = User { gid, ..user };
    tracing::debug!(target: TRIGGER, uid, "trigger {run} runs {program}");
    let own = controller.setup().own_uid();
    if own != 0 && own != uid {
        return Err(format!("{program} cannot be run as {}", user.name));
    }
    let proc = controller.env().proc();
    let name = controller.container_name(format_args!("trigger_{run}"));
    let container = proc.container(&name).await.map_err(|error| format!("{program}: {error}"))?;
    let spawn = Spawn {
        environment: environment(controller, &user),
        user: (own != uid).then_some(user),
        container: Some(name),
        ..Spawn::new(&program, argv)
    };
    let mut child = proc.spawn(spawn).await.map_err(|error| format!("{program}: {error}"))?;
    tracing::info!(target: TRIGGER, uid, "trigger: started {program}");
    detach::<E>(async move {
        match E::Rt::timeout(PROGRAM_MAX, Box::pin(child.wait())).await {
            Ok(Ok(status)) if status.0 == 0 => {}
            Ok(Ok(status)) => {
                tracing::info!(target: TRIGGER, "trigger: {program} ended with {}", status.0)
            }
            Ok(Err(error)) => tracing::error!(target: TRIGGER, "trigger: {program}: {error}"),
            Err(_) => {
                tracing::error!(target: TRIGGER, "trigger: {program} ran longer than {PROGRAM_MAX:?}")
            }
        }
        // What it left running ends with it.
        for done in [container.kill().await.map(drop), container.remove().await] {
            if let Err(error) = done {
                tracing::warn!(target: TRIGGER, "trigger: could not tidy up after {program}: {error}");
            }
        }
    });
    Ok(())
}

/// What lets the program use Slurm's commands, to set its trigger anew.
fn environment<E: Env>(controller: &Controller<E>, user: &User) -> Vec<String> {
    let conf = controller.setup().conf_path().display();
    vec![
        format!("SLURM_CONF={conf}"),
        "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into(),
        format!("HOME={}", user.home.display()),
        format!("SHELL={}", user.shell.display()),
        format!("USER={}", user.name),
        format!("LOGNAME={}", user.name),
    ]
}
