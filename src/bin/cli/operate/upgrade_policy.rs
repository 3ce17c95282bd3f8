//! Tells the administrator which policies an upgrade from release 0.2.0 changes.

use std::path::Path;

use flurm_ctld::upgrade::{self, Change};
use flurm_host::admin::upgrade::{Versions, versions};
use flurm_host::admin::{Client, health};
use flurm_model::CLUSTER_VERSION_LIMITS;
use flurm_rt_tokio::Tokio;

use super::error::OperateError;
use crate::conf_files::{self, InvalidConf};

/// The version that the daemons of release 0.2.0 report.
const REPORTED_BY_0_2_0: &str = "0.1.0";

fn changes(path: &Path) -> Result<Vec<Change>, InvalidConf> {
    let conf = conf_files::slurm_conf(path)?;
    Ok(upgrade::changes(&conf, &conf_files::flurm_conf(path, &conf)?))
}

/// Refuses to replace daemons of 0.2.0 while the files at `path` are invalid for this release, or
/// have a change that needs a decision and is not `accepted`.
pub(super) async fn check(
    client: &Client<Tokio>,
    path: &Path,
    accepted: &[String],
) -> Result<(), OperateError> {
    if health::survey(client).await.cluster_version >= CLUSTER_VERSION_LIMITS {
        return Ok(());
    }
    let daemons = versions(client).await.map_err(OperateError::UpgradeStopped)?.daemons;
    if !daemons.iter().flat_map(|it| &it.build).any(|it| it.version == REPORTED_BY_0_2_0) {
        return Ok(());
    }
    let undecided = |Change { decision, text, .. }| {
        let name = decision.filter(|name| accepted.iter().all(|it| it != name))?;
        Some(format!("- {text} For the new behaviour, pass `--accept {name}`."))
    };
    let changes = changes(path).map_err(OperateError::UpgradeRefusesConf)?;
    let open: Vec<String> = changes.into_iter().filter_map(undecided).collect();
    if open.is_empty() { Ok(()) } else { Err(OperateError::UpgradeUndecided(open)) }
}

/// Prints the changes that concern the files at `path`, if the cluster has the rules of 0.2.0.
pub(super) fn print_notes(versions: &Versions, path: &Path) {
    if versions.cluster_version >= CLUSTER_VERSION_LIMITS {
        return;
    }
    super::say(
        "\nAfter an upgrade from 0.2.0, job shapes, limits and job control follow Slurm 26.05. \
         \"Upgrade\" in the operations guide lists what changes at `apply` and at `finalize`.\n",
    );
    match changes(path) {
        Ok(all) => all.iter().for_each(|change| super::say(&format!("- {}\n", change.text))),
        Err(error) => eprintln!("flurm: warning: could not check the configuration: {error}"),
    }
}
