//! Tokens with which a holder renews its lease, so that a running job does not depend on munged.
//!
//! A witness issues its token in reply to an authenticated request. A token allows only renewals,
//! which a revocation still ends.

use std::collections::BTreeMap;
use std::path::PathBuf;

use flurm_model::NodeName;
use flurm_rt::{Env, Fs, Mutex as _};
use serde::{Deserialize, Serialize};

use super::{Key, with};
use crate::admin::lease::Token;
use crate::node::job::attempts;
use crate::node::state::NodeDaemon;
use crate::task::detach;

/// Follows the name of the lease record in that of the file of tokens.
pub(super) const SUFFIX: &str = ".tokens";

/// The tokens of one attempt on this node.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tokens {
    /// The one that this node issues as a witness.
    pub(super) issued: Option<Token>,
    /// Those of its witnesses.
    pub(super) received: BTreeMap<NodeName, Token>,
}

pub(super) fn path<E: Env>(daemon: &NodeDaemon<E>, (job, attempt): Key) -> PathBuf {
    let mut path = daemon.spool().attempt(job, attempt).lease().into_os_string();
    path.push(SUFFIX);
    path.into()
}

/// Reads the tokens of an earlier run. Missing ones are issued again.
pub(super) async fn load<E: Env>(daemon: &NodeDaemon<E>, key: Key) -> Tokens {
    let bytes = attempts::record(daemon, &path(daemon, key)).await.unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Writes the tokens in the background.
pub(super) fn save<E: Env>(daemon: &NodeDaemon<E>, key: Key) {
    let daemon = daemon.clone();
    detach::<E>(async move {
        let _saving = daemon.leases().saving.lock().await;
        if let Some(Ok(bytes)) = with(&daemon, key, |it, _| serde_json::to_vec(&it.tokens))
            && let Err(error) = daemon.env().fs().put(&path(&daemon, key), &bytes, 0o600).await
        {
            tracing::debug!(job = key.0.0, "could not record the lease's tokens: {error}");
        }
    });
}

/// Returns this node's token as a witness; `None` if it is not enrolled.
pub(super) fn issue<E: Env>(daemon: &NodeDaemon<E>, key: Key) -> Option<Token> {
    let new = Token::random(daemon.env());
    let token = with(daemon, key, |it, _| *it.tokens.issued.get_or_insert(new))?;
    if token == new {
        save(daemon, key);
    }
    Some(token)
}
