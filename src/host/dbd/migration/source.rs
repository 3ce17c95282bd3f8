//! A read-only connection to slurmdbd.

use std::net::SocketAddr;

use flurm_rt::Env;
use flurm_wire::dbd::{Fini, Listing};
use flurm_wire::{DbdMessage, Errno, Registry, Release};

use crate::auth::Auth;
use crate::dbd::client::{Client, OpenError};

/// The failure of a query.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    #[error("slurmdbd refused {request} with {errno}: {comment}")]
    Refused { request: &'static str, errno: Errno, comment: String },
    #[error("{request} to slurmdbd failed: {cause}")]
    Failed { request: &'static str, cause: String },
}

impl QueryError {
    pub(super) fn errno(&self) -> Option<Errno> {
        match self {
            Self::Refused { errno, .. } => Some(*errno),
            Self::Failed { .. } => None,
        }
    }
}

/// Sends a query and returns the records of its reply, which is the message `$reply`.
macro_rules! list {
    ($source:expr, $query:ident($cond:expr) => $reply:ident) => {
        $source.list(flurm_wire::DbdMessage::$query(Box::new($cond)), |reply| match reply {
            flurm_wire::DbdMessage::$reply(listing) => Some(listing),
            _ => None,
        })
    };
}
pub(super) use list;

/// The connection. Its queries see one snapshot of the database until [`Self::refresh`].
pub(super) struct Source<E: Env>(Client<E>);

impl<E: Env> Source<E> {
    /// Connects in the newest release that the server accepts.
    pub(super) async fn open(
        env: &E,
        auth: &Auth<E>,
        addr: SocketAddr,
        cluster: &str,
    ) -> Result<Self, OpenError> {
        let mut refusal = String::new();
        for release in Release::ALL.into_iter().rev() {
            // With a port, slurmdbd would take this for the cluster's controller.
            match Client::open(env, auth, addr, release, (cluster, 0)).await {
                Ok(client) => return Ok(Self(client)),
                Err(OpenError::Refused(text)) => refusal = text,
                Err(error) => return Err(error),
            }
        }
        Err(OpenError::Refused(refusal))
    }

    pub(super) const fn release(&self) -> Release {
        self.0.release
    }

    pub(super) const fn is_flurmdbd(&self) -> bool {
        self.0.is_flurmdbd
    }

    /// Sends a request and returns what `pick` takes from the reply.
    pub(super) async fn call<T>(
        &mut self,
        message: DbdMessage,
        pick: impl FnOnce(DbdMessage) -> Option<T>,
    ) -> Result<T, QueryError> {
        let request = message.name();
        let failed = |cause| QueryError::Failed { request, cause };
        match self.0.call(&message).await.map_err(|error| failed(error.to_string()))? {
            DbdMessage::PersistRc(reply) if reply.rc != 0 => {
                let comment = reply.comment.unwrap_or_default();
                Err(QueryError::Refused { request, errno: Errno(reply.rc), comment })
            }
            reply => {
                let name = reply.name();
                pick(reply).ok_or_else(|| failed(format!("unexpected reply {name}")))
            }
        }
    }

    /// See [`list!`].
    pub(super) async fn list<T>(
        &mut self,
        message: DbdMessage,
        pick: impl FnOnce(DbdMessage) -> Option<Listing<T>>,
    ) -> Result<Vec<T>, QueryError> {
        let request = message.name();
        match self.call(message, pick).await? {
            Listing { records, return_code: 0 } => Ok(records.unwrap_or_default()),
            Listing { return_code, .. } => {
                let comment = "the list is incomplete".into();
                Err(QueryError::Refused { request, errno: Errno(return_code), comment })
            }
        }
    }

    /// Rolls back the connection's transaction, so that the next query sees the present.
    pub(super) async fn refresh(&mut self) -> Result<(), QueryError> {
        self.call(DbdMessage::DbdFini(Fini { close_conn: 0, commit: 0 }), |_| Some(())).await
    }
}
