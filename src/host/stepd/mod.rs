//! The step daemon: runs one batch script or step, survives node daemon restarts, and reports
//! completion to the controllers.
//!
//! It executes the launch record in its directory; the node daemon terminates a job by killing its
//! container. A Unix socket stays open while the step daemon lives, so that its exit can be
//! observed.

pub(crate) mod api;
pub(crate) mod batch;
pub(crate) mod directories;
pub(crate) mod error;
pub(crate) mod exec_error;
pub(crate) mod extern_step;
pub(crate) mod gather;
pub(crate) mod io;
pub(crate) mod job_user;
mod launcher;
mod lease;
pub(crate) mod login;
pub(crate) mod memory_binding;
pub(crate) mod memory_watch;
pub(crate) mod mpi;
pub(crate) mod namespace;
pub(crate) mod oci;
mod output_record;
pub(crate) mod pam_session;
pub(crate) mod process;
pub(crate) mod reconfigure;
pub(crate) mod socket;
pub(crate) mod spank;
pub mod spank_helper;
pub(crate) mod srun;
pub(crate) mod step;
pub(crate) mod task_programs;

use std::path::Path;

use flurm_node::batch::BatchOrder;
use flurm_node::step::StepOrder;
use flurm_rt::{Env, Fs};
use flurm_wire::EXTERN_STEP;

use self::error::StepError;
use crate::auth::settings::{ProcessIdentity, Role};
use crate::notify::Notify;
use crate::setup::{Setup, SetupError};
use crate::spool::{AttemptDir, RECORD_MAX, batch_container, container_name, step_container};
use crate::stepd::api::Facts;
use crate::stepd::io::hub::Hub;
use crate::stepd::mpi::pmi::Pmi;
use crate::stepd::mpi::pmix::Pmix;
use crate::stepd::socket::{Handlers, Script, Termination, TerminationWriter};
use crate::stepd::spank::Spank;
use crate::stepd::step::Links;
use crate::task::detach;

/// Loads the configuration and keys that all step daemons of a node share.
///
/// # Errors
/// A file is unreadable or invalid.
pub async fn load<E: Env>(
    env: E,
    conf: &Path,
    own: &ProcessIdentity,
) -> Result<Setup<E>, SetupError> {
    Setup::load(env, conf, own, Role::Node).await
}

/// Runs the batch script or step in `dir` and reports its completion. `spool` is the attempt's
/// directory in `SlurmdSpoolDir`.
pub async fn run<E: Env>(setup: Setup<E>, dir: &Path, spool: &Path) -> Result<(), StepError> {
    let env = setup.env().clone();
    let dir = AttemptDir::at(dir, spool);
    setup.controllers().follow(dir.controller());
    setup.controllers().share_preference(dir.last_controller());
    let record = env.fs().read(&dir.launch(), RECORD_MAX).await;
    let record = record.map_err(StepError::LaunchRecord)?;
    let wake = Notify::default();
    let step = match StepOrder::is_in(&record) {
        true => Some(StepOrder::decode(&record)?),
        false => None,
    };
    if let Some(order) = step.as_ref().filter(|order| order.step == EXTERN_STEP) {
        detach::<E>(reconfigure::run(setup.clone(), wake.clone()));
        let work = Box::pin(extern_step::run(&setup, &dir, order, wake));
        let container = container_of(&setup, order);
        return lease::enforce(&env, &dir, (&order.environment, &container), work).await;
    }
    let termination = Termination::default();
    let pmix = match &step {
        Some(order) => Box::pin(Pmix::of(&setup, order)).await,
        None => None,
    };
    let links = step.as_ref().map(|order| Links {
        hub: Hub::new(order),
        pmi: Pmi::of(&setup, order),
        pmix,
        spank: Spank::new(&setup, &dir),
        termination: termination.clone(),
    });
    let writer = step.as_ref().and_then(|order| TerminationWriter::of(&setup, order));
    let script = Script::default();
    let handlers = Handlers {
        reload: wake.clone(),
        links: links.clone(),
        termination: termination.clone(),
        writer,
        script: script.clone(),
    };
    let _presence = socket::listen(&setup, &dir, handlers).await?;
    detach::<E>(reconfigure::run(setup.clone(), wake));
    if let (Some(order), Some(links)) = (&step, &links) {
        let hub = Some(links.hub.clone());
        let api = api::start(&setup, &dir, Facts::of_step(order), hub, None);
        let work = Box::pin(step::run(&setup, &dir, order, links));
        let container = container_of(&setup, order);
        let ran = lease::enforce(&env, &dir, (&order.environment, &container), work).await;
        api.close().await;
        return ran;
    }
    let order = BatchOrder::decode(&record)?;
    let work = Box::pin(batch::run(&setup, &dir, &order, &termination, &script));
    let scope = container_name(&setup.cluster_realm(), &order.node_name, order.job, order.attempt);
    lease::enforce(&env, &dir, (&order.environment, &batch_container(&scope)), work).await
}

fn container_of<E: Env>(setup: &Setup<E>, order: &StepOrder) -> String {
    let scope = container_name(&setup.cluster_realm(), &order.node_name, order.job, order.attempt);
    step_container(&scope, order.step)
}
