//! `flurm conf apply`, `diff`, `history` and `rollback`, on the leader.

use std::sync::Arc;

use flurm_base::panics::contain;
use flurm_conf::{Conf, FlurmConf};
use flurm_ctld::conf_diff::{self, Preview, Rollback};
use flurm_model::{Config, Receipt, Reply};
use flurm_rt::{AsyncRuntime, Clock, Env};

use super::error::AdminError;
use crate::admin::{Json, json, json_of};
use crate::controller::members::ReloadCause;
use crate::controller::once::{Attempt, IN_DOUBT, Plan};
use crate::controller::reconfigure;
use crate::controller::state::{ConfigLock, Controller};
use crate::lookup::hosts::Families;
use crate::setup::Files;

pub(super) async fn apply<E: Env>(attempt: &Attempt<'_, E>) -> Json {
    let applied = reconfigure::reconfigure(attempt).await;
    let applied = applied.inspect_err(|error| tracing::error!("could not reconfigure: {error}"));
    json_of(applied.map(drop))
}

pub(super) async fn diff<E: Env>(controller: &Controller<E>) -> Result<Preview, AdminError> {
    let (loaded, prepared) = {
        let _lock = ConfigLock::take(controller).await;
        let prepared = reconfigure::prepare(controller, ReloadCause::Order).await;
        (keep_loaded_files(controller), prepared)
    };
    let (read, mut config) = prepared?;
    if let Some(rules) = &mut config.settings.burst {
        // Only the site's script knows the new pools, and a diff runs no script.
        let replica = controller.locked();
        let current = replica.cluster().settings().burst.as_ref();
        rules.pools = current.map(|it| it.pools.clone()).unwrap_or_default();
    }
    let mut preview = preview(controller, *config).await?;
    preview.add_file_changes(loaded.changes_in(&read));
    Ok(preview)
}

pub(super) async fn history<E: Env>(controller: &Controller<E>) -> Json {
    let cluster = controller.cluster();
    json_of(compute::<E, _>(move || conf_diff::history(cluster.config_history())).await)
}

/// Applies an earlier configuration. If that terminates jobs, `confirmed` must be the serial number
/// that was in force when the user saw their list.
pub(super) async fn rollback<E: Env>(
    attempt: &Attempt<'_, E>,
    number: Option<u64>,
    confirmed: Option<u64>,
    uid: u32,
) -> Json {
    if let Some(receipt) = attempt.earlier() {
        return first_rollback_reply(receipt);
    }
    let controller = attempt.controller();
    let _lock = ConfigLock::take(controller).await;
    let replaces = controller.locked().cluster().settings().files.serial;
    if confirmed.is_some_and(|serial| serial != replaces) {
        return Err("the configuration has changed meanwhile; run the command again".to_owned());
    }
    let earlier = conf_diff::rollback_config(&controller.cluster(), number);
    let (number, config) = earlier.map_err(|error| error.to_string())?;
    let warnings = check_files(controller, &config).await;
    let warnings = warnings.map_err(|text| format!("cannot roll back to {number}: {text}"))?;
    let preview = preview(controller, config.clone()).await.map_err(|error| error.to_string())?;
    let applies = confirmed.is_some() || !preview.terminates_jobs();
    let applied_as = applies.then_some(config.settings.files.serial);
    let reply = json(Rollback { number, replaces, applied_as, preview, warnings })?;
    if applies {
        let plan = Plan::Rollback(reply.to_string());
        let proposed = reconfigure::propose(attempt, &plan, Box::new(config)).await;
        proposed.map_err(|error| error.to_string())?;
        tracing::warn!(uid, "rolled back to configuration {number}; the files are unchanged");
        // Followers reload their files on every configuration, and the leader must not differ.
        controller.setup().reload_or_log().await;
    }
    Ok(reply)
}

fn first_rollback_reply(receipt: &Receipt) -> Json {
    match (receipt.reply(0), Plan::decode(receipt.plan())) {
        (Some(Reply::Refused(refusal)), _) => Err(refusal.text.clone()),
        (_, Some(Plan::Rollback(reply))) => {
            serde_json::from_str(&reply).map_err(|error| error.to_string())
        }
        _ => Err(IN_DOUBT.to_owned()),
    }
}

/// Checks `config` against the files that the controllers use after a rollback: those on disk, or
/// the loaded ones if those are invalid. Returns warnings.
async fn check_files<E: Env>(
    controller: &Controller<E>,
    config: &Config,
) -> Result<Vec<String>, AdminError> {
    let setup = controller.setup();
    let read = setup.read_again().await;
    let loaded = keep_loaded_files(controller);
    let check = |files| conf_diff::check_files(config, keys(files), setup.slurm_uid());
    let of_loaded = check(&loaded)?;
    let Ok(read) = &read else {
        let invalid = "the leader's files are invalid; see `flurm conf check`".to_owned();
        return Ok(of_loaded.into_iter().chain([invalid]).collect());
    };
    let mut warnings = Vec::from_iter(check(read)?);
    let edits = loaded.changes_in(read);
    if !edits.is_empty() {
        let edited: Vec<String> = edits.into_iter().map(|field| field.key).collect();
        warnings.push(format!(
            "the files have been edited ({}); the controllers load the keys that are not replicated",
            edited.join(", ")
        ));
    }
    Ok(warnings)
}

/// Returns the loaded files, and restores their address families, which reading others replaces.
fn keep_loaded_files<E: Env>(controller: &Controller<E>) -> Arc<Files> {
    let loaded = controller.setup().files();
    controller.setup().resolver().enable(Families::of(&loaded.conf));
    loaded
}

fn keys(files: &Files) -> (&Conf, &FlurmConf) {
    (&files.conf, &files.flurm)
}

async fn preview<E: Env>(
    controller: &Controller<E>,
    config: Config,
) -> Result<Preview, AdminError> {
    let cluster = controller.cluster();
    let at = controller.env().clock().wall();
    compute::<E, _>(move || Preview::of(&cluster, config, at))
        .await?
        .map_err(|refusal| AdminError::ConfRefused(refusal.text))
}

/// Runs `work` off the async threads. A panic fails only the request.
async fn compute<E: Env, T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, AdminError> {
    let done = E::Rt::spawn_blocking(move || contain(work)).await;
    done?.map_err(AdminError::Panic)
}
