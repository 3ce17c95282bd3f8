//! Requests about [leases](flurm_model::LeaseTerms), among node daemons and controllers.

use std::time::Duration;

use flurm_model::{LeaseHolder, NodeName, Witness};
use flurm_rt::{AsyncRuntime, Env};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::client::call_as;
use super::{CallError, Endpoint, Request};
use crate::setup::Setup;

/// A request to a witness, with the type of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LeaseAction {
    /// From the holder: whether the lease is granted.
    Renew,
    /// From the holder, once it has cleaned up: `()`.
    Release,
    /// From the leader: the microseconds since the last grant.
    Query,
    /// Like [`Self::Query`], and no further grant follows.
    Revoke,
}

/// The reason for which a node daemon turns to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LeaseReport {
    /// A witness has granted the holder nothing for the lease's duration.
    Overdue,
    /// The holder has lost its lease, and killed its processes.
    Lost,
}

/// Sends a request to a witness, and waits for at most `wait` in all.
pub(crate) async fn call_witness<E: Env, T: DeserializeOwned>(
    setup: &Setup<E>,
    witness: &Witness,
    (holder, action): (&LeaseHolder, LeaseAction),
    wait: Duration,
) -> Result<T, CallError> {
    let name: &NodeName = &witness.node;
    let to = Endpoint { name: name.to_string(), host: witness.address.clone(), port: witness.port };
    let request = Request::Lease { holder: holder.clone(), witness: name.clone(), action };
    let call = E::Rt::timeout(wait, Box::pin(call_as(setup, &to, &request, wait))).await;
    call.unwrap_or_else(|_| Err(CallError::NoReply(format!("{name} timed out"))))
}

/// Sends a report to one controller, counted round the list. Returns whether the matter is settled.
pub(crate) async fn report<E: Env>(
    setup: &Setup<E>,
    position: usize,
    (holder, report): (&LeaseHolder, LeaseReport),
    wait: Duration,
) -> Result<bool, CallError> {
    let controllers = super::controllers(&setup.conf(), None);
    let to = &controllers[position % controllers.len()];
    call_as(setup, to, &Request::ReportLease { holder: holder.clone(), report }, wait).await
}
