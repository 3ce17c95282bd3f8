//! The active authentication state, replaced atomically on reconfiguration.
//!
//! Each exchange takes one reference and keeps it, so it never mixes old and new keys.

use std::sync::{Arc, PoisonError, RwLock};

use flurm_rt::Env;

use super::error::KeyError;
use crate::auth::Auth;
use crate::auth::settings::AuthSettings;

/// Holder of the active [`Auth`]. Clones share it.
#[derive(Clone)]
pub(crate) struct AuthCell<E: Env> {
    held: Arc<RwLock<Arc<Auth<E>>>>,
}

impl<E: Env> AuthCell<E> {
    /// Creates a cell that holds `auth`.
    pub(crate) fn new(auth: Auth<E>) -> Self {
        Self { held: Arc::new(RwLock::new(Arc::new(auth))) }
    }

    /// Returns the active state.
    pub(crate) fn now(&self) -> Arc<Auth<E>> {
        self.held.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a copy unaffected by reloads, for peers that still have the old keys.
    pub(crate) fn frozen(&self) -> Self {
        Self { held: Arc::new(RwLock::new(self.now())) }
    }

    /// Reloads the keys named in `settings`. Credential types stay as at startup, because sockets
    /// and peers depend on them.
    ///
    /// # Errors
    /// A key file is unreadable or invalid. The active state is then unchanged.
    pub(crate) async fn reload(&self, env: &E, mut settings: AuthSettings) -> Result<(), KeyError> {
        let before = self.now();
        if settings.keep_kinds_of(before.settings()) {
            tracing::warn!(
                "a changed AuthType, AuthAltTypes or CredType takes effect after a restart"
            );
        }
        let mut auth = Auth::load(env.clone(), settings).await?;
        auth.users = before.users.clone();
        if !auth.has_keys_of(&before) {
            flurm_base::sometimes!("a daemon took other keys");
            tracing::info!("loaded new authentication keys: {auth:?}");
        }
        *self.held.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(auth);
        Ok(())
    }
}
