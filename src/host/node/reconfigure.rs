//! Reloads the node daemon's configuration on `scontrol reconfigure` or SIGHUP.

use flurm_rt::Env;

use crate::configless::cache;
use crate::node::job::attempts;
use crate::node::spank;
use crate::node::state::NodeDaemon;

/// Reloads the configuration and notifies the step daemons on every notification. Never returns.
pub(crate) async fn run<E: Env>(daemon: NodeDaemon<E>) {
    loop {
        daemon.bell().heard().await;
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
            continue;
        }
        daemon.reset_log_levels();
        if let Err(text) = daemon.copy_keys().await {
            tracing::error!("{text}");
        }
        if let Err(text) = daemon.reload_gres().await {
            tracing::error!("could not reload node resources, keeping the old ones: {text}");
        }
        daemon.begin_edition();
        attempts::reload_stepd_keys(&daemon).await;
        if let Err(text) = spank::start(&daemon).await {
            tracing::error!("{text}");
        }
    }
}
