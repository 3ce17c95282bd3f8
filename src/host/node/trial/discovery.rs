//! Tracks whether the controller is flurmctld or slurmctld, and records it for the step daemons.

use std::io::ErrorKind;

use flurm_node::trial::{Controller, served_release};
use flurm_rt::{Env, Fs};

use crate::net::controllers::Identified;
use crate::node::error::NodeError;
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;

/// Identifies the active controller and adopts it. Returns whether this node can register with it.
///
/// A slurmctld that flurmd does not work under ends the daemon.
pub(crate) async fn discover<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    let controllers = daemon.setup().controllers();
    let found = match controllers.identify().await {
        Identified::Flurmctld => None,
        Identified::Slurmctld(version) => match check(daemon, &version) {
            Ok(release) => Some(release),
            Err(error) => {
                daemon.fail(error.to_string());
                return false;
            }
        },
        Identified::Incompatible(addr) => {
            tracing::error!(
                "the controller at {addr} rejects every protocol version from 22.05 to 26.05: \
                 check its log for a different key, or a Slurm release that flurmd does not serve"
            );
            return false;
        }
        Identified::Nobody => return false,
    };
    if found != slurmctld(daemon) {
        controllers.set_controller(found.map_or_else(Controller::default, Controller::of_slurm));
    }
    if found.is_some() {
        // A later flurmctld starts from an import, with new terms.
        daemon.ledger().reset_term();
    }
    save(daemon).await
}

fn check<E: Env>(daemon: &NodeDaemon<E>, version: &str) -> Result<flurm_wire::Release, NodeError> {
    let release = served_release(version)?;
    if daemon.setup().conf().slurmctld_parameters.has("enable_stepmgr") {
        return Err(NodeError::StepManager);
    }
    Ok(release)
}

/// Loads the controller that the last run has recorded.
pub(crate) async fn load<E: Env>(daemon: &NodeDaemon<E>) {
    let controllers = daemon.setup().controllers();
    controllers.share_preference(daemon.spool().last_controller());
    controllers.load(&daemon.spool().controller()).await;
    *daemon.registrar().recorded() = controllers.controller();
    if let Some(release) = slurmctld(daemon) {
        tracing::info!("the controller was last slurmctld {release}");
    }
}

/// Records the controller if it has changed. Returns `false` on failure.
pub(crate) async fn save<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    let controller = daemon.setup().controllers().controller();
    let recorded = daemon.registrar().recorded().clone();
    if controller == recorded {
        return true;
    }
    match controller.slurmctld() {
        same if same == recorded.slurmctld() => {}
        Some(release) => tracing::info!("the controller is slurmctld {release}"),
        None => tracing::info!("the controller is flurmctld"),
    }
    let (fs, path) = (daemon.env().fs(), daemon.spool().controller());
    let written = match controller == Controller::default() {
        true => fs.remove(&path).await.or_else(|error| match error.kind() {
            ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        }),
        false => fs.replace(&path, &controller.encode(), 0o644).await,
    };
    let written = written.map_err(|error| format!("could not write {}: {error}", path.display()));
    if let Err(text) = written.and(daemon.save_ledger().await.map_err(|error| error.to_string())) {
        tracing::error!("{text}");
        return false;
    }
    *daemon.registrar().recorded() = controller;
    true
}
