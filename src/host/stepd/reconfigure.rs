//! Reloads a step daemon's keys and controller addresses when the node daemon requests it.

use flurm_rt::Env;

use crate::notify::Notify;
use crate::setup::Setup;

/// Reloads on every notification. Never returns.
pub(crate) async fn run<E: Env>(setup: Setup<E>, wake: Notify) {
    loop {
        wake.notified().await;
        if let Err(text) = setup.reread_keys().await {
            tracing::error!("could not reload keys, keeping the old ones: {text}");
        }
        if let Err(text) = setup.find_controllers().await {
            tracing::error!("could not reload the controller addresses: {text}");
        }
    }
}
