//! Reloads the node daemon's configuration on `scontrol reconfigure` or SIGHUP.

use flurm_rt::Env;

use crate::configless::cache;
use crate::node::job::attempts;
use crate::node::resources::{device_monitor, usage_sampler};
use crate::node::state::NodeDaemon;
use crate::node::{register, spank, trial};
use crate::task::detach;

/// Reloads the configuration and notifies the step daemons on every notification. Never returns.
pub(crate) async fn run<E: Env>(daemon: NodeDaemon<E>) {
    loop {
        daemon.reload().notified().await;
        tracing::info!("reading configuration and keys again");
        if cache::refresh(daemon.setup()).await.is_err() {
            // After a key rotation the controllers accept only the new keys.
            let again = async {
                daemon.setup().reread_keys().await?;
                cache::refresh(daemon.setup()).await
            };
            if let Err(text) = again.await {
                tracing::error!("could not fetch the configuration; keeping the old copy: {text}");
            }
        }
        if !daemon.setup().reload_or_log().await {
            register_again(&daemon);
            continue;
        }
        daemon.reset_log_levels();
        if let Err(text) = daemon.copy_keys().await {
            tracing::error!("{text}");
        }
        if let Err(text) = daemon.reload_gres().await {
            tracing::error!("could not reload node resources, keeping the old ones: {text}");
        }
        daemon.advance_generation();
        device_monitor::start(&daemon);
        usage_sampler::start(&daemon);
        register_again(&daemon);
        attempts::reload_stepd_keys(&daemon).await;
        if let Err(text) = spank::start(&daemon).await {
            tracing::error!("{text}");
        }
    }
}

/// Registers, so that the controllers check this node against its new definition. slurmctld's TRES
/// may have changed too.
fn register_again<E: Env>(daemon: &NodeDaemon<E>) {
    if daemon.registrar().is_registered() || trial::slurmctld(daemon).is_some() {
        let daemon = daemon.clone();
        detach::<E>(async move {
            register::register(&daemon).await;
        });
    }
}
