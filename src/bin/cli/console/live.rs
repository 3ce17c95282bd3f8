//! Sends queries to a running cluster.

use std::path::Path;
use std::time::Duration;

use flurm_host::admin::health::{self, Health};
use flurm_host::admin::{CallError, Client, DaemonInfo, RefusalCode, Request};
use flurm_query::inspect::{ErrorKind, Query, QueryError, Reply};
use flurm_rt_tokio::Tokio;
use serde::de::DeserializeOwned;

use super::error::ConsoleError;

/// How long a controller may take to show that it is not frozen.
const PROBE_WAIT: Duration = Duration::from_secs(5);
/// How long a query may take, including an election.
const QUERY_WAIT: Duration = Duration::from_secs(60);

/// The reason that a query has no reply.
pub(in crate::cli) enum LiveError {
    /// The controller or its leader predates the query.
    TooOld(String),
    Query(QueryError),
}

impl From<LiveError> for QueryError {
    fn from(error: LiveError) -> Self {
        match error {
            LiveError::TooOld(text) => Self::new(ErrorKind::Unavailable, text),
            LiveError::Query(error) => error,
        }
    }
}

/// The controllers of a cluster. No connection outlives a query, so a failover needs no handling.
pub(in crate::cli) struct Live {
    client: Client<Tokio>,
    /// The controller to try first: the last one that answered.
    preferred: usize,
}

impl Live {
    pub(in crate::cli) async fn new(conf: &Path) -> Result<Self, ConsoleError> {
        let client = Client::new(Tokio::new(), conf, crate::cli::explain::caller())
            .await
            .map_err(|error| ConsoleError::Client(error.into()))?;
        Ok(Self { client, preferred: 0 })
    }

    pub(in crate::cli) async fn query(&mut self, query: &Query) -> Result<Reply, LiveError> {
        self.ask(Request::Inspect(query.clone())).await
    }

    /// Asks the controllers in turn. The request must change nothing, so that it can be repeated.
    pub(in crate::cli) async fn ask<T: DeserializeOwned>(
        &mut self,
        request: Request,
    ) -> Result<T, LiveError> {
        let controllers = self.client.controllers();
        let needs_upgrade =
            |refusal: &str| RefusalCode::decode(refusal).is_some_and(RefusalCode::needs_upgrade);
        let (mut failures, mut too_old, first) = (Vec::new(), None, self.preferred);
        for at in (0..controllers.len()).map(|nth| (first + nth) % controllers.len()) {
            let to = &controllers[at];
            let result =
                match self.client.call::<DaemonInfo>(to, &Request::Daemon, PROBE_WAIT).await {
                    Ok(_) => {
                        self.client.call::<Result<T, QueryError>>(to, &request, QUERY_WAIT).await
                    }
                    Err(error) => Err(error),
                };
            match result {
                Ok(Err(error)) if error.kind == ErrorKind::Unavailable => {
                    // This controller may be the only one that is cut off from the quorum.
                    self.preferred = at + 1;
                    let is_old = needs_upgrade(&error.message);
                    return Err(if is_old {
                        LiveError::TooOld(error.message)
                    } else {
                        LiveError::Query(error)
                    });
                }
                Ok(result) => {
                    self.preferred = at;
                    return result.map_err(LiveError::Query);
                }
                Err(CallError::Refused(text)) if !needs_upgrade(&text) => {
                    return Err(LiveError::Query(QueryError::new(ErrorKind::Denied, text)));
                }
                Err(error @ (CallError::Foreign | CallError::Refused(_))) => {
                    too_old = Some(format!("{}: {error}; see `flurm upgrade status`", to.name));
                }
                Err(error) => failures.push(format!("{}: {error}", to.name)),
            }
        }
        let text = format!("no controller can be reached: {}", failures.join("; "));
        let unreachable = LiveError::Query(QueryError::new(ErrorKind::Unavailable, text));
        Err(too_old.map_or(unreachable, LiveError::TooOld))
    }

    /// Asks every controller for its Raft state. Needs no quorum.
    pub(super) async fn health(&self) -> Health {
        health::survey(&self.client).await.with_terms_in_epoch()
    }
}
