//! Messages between controllers outside Raft: the authentication handshake and forwarded requests.

use flurm_base::{BoxError, RequestKey, Span, codec};
use flurm_ctld::Identity;
use flurm_raft::Handshake;
use flurm_rt::Env;
use flurm_wire::Release;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::controller::state::Controller;
use crate::setup::Setup;

/// Authenticates a controller with a credential that only SlurmUser or root can create.
pub(crate) struct PeerProof<E: Env> {
    setup: Setup<E>,
}

impl<E: Env> PeerProof<E> {
    /// Uses the cluster's own authentication.
    pub(crate) fn new(setup: Setup<E>) -> Self {
        Self { setup }
    }
}

impl<E: Env> Handshake for PeerProof<E> {
    async fn prove(&self, challenge: &[u8; 32]) -> Result<Vec<u8>, BoxError> {
        Ok(self.setup.auth().prove(challenge).await?.into_bytes())
    }

    async fn verify(&self, _peer: u64, challenge: &[u8; 32], proof: &[u8]) -> Result<(), BoxError> {
        let proof =
            std::str::from_utf8(proof).map_err(|_| "the handshake proof is not valid UTF-8")?;
        let Err(refusal) = self.setup.auth().check_proof(challenge, proof).await else {
            return Ok(());
        };
        // Try the keys on disk: a key rotation is announced through the log, which this replica
        // receives only over an authenticated connection.
        self.setup.other_keys().await.ok_or(refusal)?.check_proof(challenge, proof).await?;
        flurm_base::sometimes!("a controller learned of other keys from a peer's proof");
        Ok(self.setup.reread_keys().await?)
    }
}

/// A client's request, passed to the leader by the controller that verified it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Forwarded {
    /// The client's uid.
    pub uid: u32,
    /// The client's primary group.
    pub gid: u32,
    /// Idempotency key, shared by all retries.
    pub key: Option<[u8; 16]>,
    /// Login name and gids of the user that [`flurm_ctld::Lookups::uid`] selects.
    pub user: Option<(String, Vec<u32>)>,
    /// The client's IP address; empty for a Unix socket.
    pub peer: String,
    /// The client's protocol version.
    pub release: u16,
    /// Message type.
    pub msg_type: u16,
    /// The message's body.
    #[serde(with = "codec::bytes")]
    pub body: Vec<u8>,
}

impl Forwarded {
    /// A request of a controller itself. `release` is no client's, and selects the handler.
    pub(crate) fn between_peers(uid: u32, release: u16, body: Vec<u8>) -> Self {
        Self { uid, gid: 0, key: None, user: None, peer: String::new(), release, msg_type: 0, body }
    }

    /// A client's request, without a key, a user, an address or a body.
    pub(crate) fn of_client(
        Identity { uid, gid }: Identity,
        release: Release,
        msg_type: u16,
    ) -> Self {
        Self { gid, msg_type, ..Self::between_peers(uid, release.version(), Vec::new()) }
    }

    /// The client's verified identity.
    pub(crate) fn identity(&self) -> Identity {
        Identity { uid: self.uid, gid: self.gid }
    }

    /// The idempotency key.
    pub(crate) fn key(&self) -> Option<RequestKey> {
        self.key.map(RequestKey)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }
}

/// The leader's answer to a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ForwardedAnswer {
    /// The reply to pass on.
    Reply {
        /// Message type.
        msg_type: u16,
        /// Message body, encoded for the client's release.
        #[serde(with = "codec::bytes")]
        body: Vec<u8>,
    },
    /// This replica is not the leader; retry with the current one.
    NotLeader,
}

impl ForwardedAnswer {
    /// The reply to [`ask`].
    pub(crate) fn of(answer: Option<impl Serialize>) -> Self {
        answer.map_or(Self::NotLeader, |it| Self::Reply { msg_type: 0, body: codec::encode(&it) })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }
}

/// Sends an encoded question to the handler `release` of controller `id`, and decodes the answer.
pub(crate) async fn ask<E: Env, A: DeserializeOwned>(
    controller: &Controller<E>,
    id: u64,
    release: u16,
    query: Vec<u8>,
    wait: Span,
) -> Option<A> {
    let request = Forwarded::between_peers(controller.setup().slurm_uid(), release, query);
    let bytes = controller.raft().forward(id, request.encode(), wait).await.ok()?;
    match codec::decode(&bytes).ok()? {
        ForwardedAnswer::Reply { body, .. } => codec::decode(&body).ok(),
        ForwardedAnswer::NotLeader => None,
    }
}
