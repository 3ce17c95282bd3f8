//! Requests about [leases](flurm_model::LeaseTerms), among node daemons and controllers.

use std::time::Duration;

use flurm_model::{LeaseHolder, Witness};
use flurm_rt::{AsyncRuntime, Env};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::client::{call_as, call_unsigned};
use super::{CallError, Endpoint, Request};
use crate::setup::Setup;

/// A request to a witness, with the type of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseAction {
    /// From the holder: whether the lease is granted.
    Renew,
    /// From the holder, once it has cleaned up: `()`.
    Release,
    /// From the leader: the microseconds since the last grant.
    Query,
    /// Like [`Self::Query`], and no further grant follows.
    Revoke,
    /// From the holder: a token for renewals without a credential, if the witness is enrolled.
    IssueToken,
}

/// A witness's secret for one attempt.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Token([u8; 16]);

impl Token {
    pub(crate) fn random(env: &impl Env) -> Self {
        let mut bytes = [0; 16];
        env.random(&mut bytes);
        Self(bytes)
    }
}

impl PartialEq for Token {
    /// Takes the same time wherever the tokens differ.
    fn eq(&self, other: &Self) -> bool {
        u128::from_ne_bytes(self.0) ^ u128::from_ne_bytes(other.0) == 0
    }
}

/// [`LeaseAction::Renew`] with a token. It is the only request that has no credential.
#[derive(Serialize, Deserialize)]
pub(crate) struct Renewal {
    pub(crate) holder: LeaseHolder,
    pub(crate) token: Token,
}

/// The reason for which a node daemon turns to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    let request = Request::Lease { holder: holder.clone(), witness: witness.node.clone(), action };
    within::<E, T>(wait, call_as(setup, &endpoint(witness), &request, wait)).await
}

/// Like [`call_witness`], for a renewal with a token.
pub(crate) async fn renew_with_token<E: Env>(
    setup: &Setup<E>,
    witness: &Witness,
    renewal: &Renewal,
    wait: Duration,
) -> Result<bool, CallError> {
    within::<E, bool>(wait, call_unsigned(setup, &endpoint(witness), renewal, wait)).await
}

fn endpoint(witness: &Witness) -> Endpoint {
    Endpoint { name: witness.node.to_string(), host: witness.address.clone(), port: witness.port }
}

async fn within<E: Env, T>(
    wait: Duration,
    call: impl Future<Output = Result<T, CallError>> + Send,
) -> Result<T, CallError> {
    let reply = E::Rt::timeout(wait, Box::pin(call)).await;
    reply.unwrap_or_else(|_| Err(CallError::NoReply("the witness timed out".to_owned())))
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
