//! Runs trigger programs on the leader, as the users who set them.
//!
//! A program starts after its event is committed, and the start is committed at once. It runs twice
//! only if the leader fails in between.

use std::time::Duration;

use flurm_model::{Operation, TriggerAct};
use flurm_rt::{AsyncRuntime, Child, Clock, Container, Env, Proc, Spawn, User};

use super::error::LeaderError;
use crate::controller::orders::{OrderError, commit};
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::TRIGGER;
use crate::task::detach;

/// How long a program may run (`MAX_PROG_TIME`).
const PROGRAM_MAX: Duration = Duration::from_secs(300);

/// Records this controller as the leader that triggers know. Only a change from a recorded leader
/// fires them.
pub(crate) async fn record_leader<E: Env>(
    controller: &Controller<E>,
) -> Result<(), ProposeFailure> {
    let leader = u32::try_from(controller.position()).unwrap_or(u32::MAX);
    if controller.locked().cluster().triggers_miss_leader(leader) {
        let (at, act) = (controller.env().clock().wall(), Box::new(TriggerAct::Leads(leader)));
        controller.propose(&Operation::OfTriggers { act }.at(at)).await?;
    }
    Ok(())
}

/// Starts a program that is due.
pub(crate) async fn run<E: Env>(controller: &Controller<E>, run: u32) -> Result<(), OrderError> {
    let call = controller.with_tables(|view| view.trigger_call(run));
    if let Some(call) = call
        && let Err(text) = start(controller, run, call).await
    {
        // As in Slurm, a failure is logged and not retried.
        tracing::error!(target: TRIGGER, "trigger: {text}");
    }
    let at = controller.env().clock().wall();
    let ran = Box::new(TriggerAct::Ran(run));
    commit(controller, &Operation::OfTriggers { act: ran }.at(at)).await
}

async fn start<E: Env>(
    controller: &Controller<E>,
    run: u32,
    call: flurm_ctld::TriggerCall,
) -> Result<(), LeaderError> {
    let flurm_ctld::TriggerCall { program, argv, uid, gid } = call;
    let user = controller.setup().users().current_user(uid).await;
    let user = user.map_err(|source| LeaderError::UserLookup { uid, source })?;
    let user = user.ok_or(LeaderError::UnknownUser(uid))?;
    let gid = if gid == flurm_model::OWN_GROUP { user.gid } else { gid };
    let user = User { gid, ..user };
    tracing::debug!(target: TRIGGER, uid, "trigger {run} runs {program}");
    let own = controller.setup().own_uid();
    if own != 0 && own != uid {
        return Err(LeaderError::Unprivileged { program, user: user.name });
    }
    let proc = controller.env().proc();
    let name = controller.container_name(format_args!("trigger_{run}"));
    let container = proc
        .container(&name)
        .await
        .map_err(|source| LeaderError::Container { program: program.clone(), source })?;
    let spawn = Spawn {
        environment: environment(controller, &user),
        user: (own != uid).then_some(user),
        container: Some(name),
        ..Spawn::new(&program, argv)
    };
    let mut child = proc
        .spawn(spawn)
        .await
        .map_err(|source| LeaderError::Spawn { program: program.clone(), source })?;
    tracing::info!(target: TRIGGER, uid, "trigger: started {program}");
    detach::<E>(async move {
        match E::Rt::timeout(PROGRAM_MAX, Box::pin(child.wait())).await {
            Ok(Ok(status)) if status.0 == 0 => {}
            Ok(Ok(status)) => {
                tracing::info!(target: TRIGGER, "trigger: {program} exited with wait status {}", status.0)
            }
            Ok(Err(error)) => tracing::error!(target: TRIGGER, "trigger: {program}: {error}"),
            Err(_) => {
                tracing::error!(target: TRIGGER, "trigger: {program} timed out after {PROGRAM_MAX:?}")
            }
        }
        // Kill any processes that the program left behind.
        for done in [container.kill().await.map(drop), container.remove().await] {
            if let Err(error) = done {
                tracing::warn!(target: TRIGGER, "trigger: could not clean up after {program}: {error}");
            }
        }
    });
    Ok(())
}

/// Builds an environment in which the program can run Slurm commands, e.g. to set its trigger
/// again.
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
