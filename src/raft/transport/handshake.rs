//! Key exchange and mutual authentication of a new peer connection.
//!
//! ```text
//! client  Hello     version, cluster, both IDs, lane; Noise `-> e`
//! server  Welcome   Noise `<- e, ee`                        (or Refused, with a reason)
//! client  Proof     encrypted: proof over the client's challenge
//! server  Accepted  encrypted: proof over the server's challenge (or Refused)
//! ```
//!
//! The cluster's secret may be unreadable, as MUNGE's key is, so it cannot key the exchange.
//! Instead each side proves the handshake hash with it (Noise specification, section 11.2, "Channel
//! binding"). A relay that runs its own exchange with each side gets proofs over two different
//! hashes, and can use neither. The client proves first, so a stranger who connects gets no proof.

use std::future::Future;

use bytes::Bytes;
use flurm_base::BoxError;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, DefaultResolver};
use snow::types::{Cipher, Dh, Hash, Random};
use snow::{Builder, HandshakeState};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::error::ConnectionError;
use crate::codec;
use crate::transport::cipher::{self, Ciphers};
use crate::transport::frame::{self, Frame, FrameError, Kind};
use crate::transport::message::PROTOCOL_VERSION;

/// Creates and verifies authentication proofs; supplied by the host.
///
/// The challenge hashes the connection's key exchange, both member IDs, the cluster name, the lane
/// and the direction. So a proof cannot be replayed, reflected or relayed, and it authenticates the
/// keys that protect every later frame.
pub trait Handshake: Send + Sync + 'static {
    /// Makes a proof over `challenge`, at most 16 KiB.
    fn prove(&self, challenge: &[u8; 32])
    -> impl Future<Output = Result<Vec<u8>, BoxError>> + Send;

    /// Verifies the `proof` over `challenge` from a member that claims to be `peer`. `Err` is the
    /// reason for rejection.
    fn verify(
        &self,
        peer: u64,
        challenge: &[u8; 32],
        proof: &[u8],
    ) -> impl Future<Output = Result<(), BoxError>> + Send;
}

const NOISE: &str = "Noise_NN_25519_ChaChaPoly_SHA256";
/// Size of a Curve25519 key.
const KEY_BYTES: usize = 32;
const PROOF_BYTES_MAX: usize = 16 << 10;
/// Frame size limit until the handshake completes.
const FRAME_BYTES_MAX: usize = PROOF_BYTES_MAX + 1024;

/// Traffic class of a connection. Separate connections keep urgent messages from queueing behind
/// large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Lane {
    /// Heartbeats, votes, surveys.
    Control,
    /// Replication of entries.
    Log,
    /// Snapshots and forwarded requests.
    Bulk,
}

/// The connection that a client asks for; the Noise prologue.
#[derive(Debug, Serialize, Deserialize)]
struct Intent {
    version: u32,
    cluster: [u8; 32],
    from: u64,
    to: u64,
    lane: Lane,
}

/// The client's first message. All versions share this layout, so that a server of any version can
/// refuse it with a reason.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    intent: Intent,
    /// Noise's first message: the client's ephemeral public key.
    key: [u8; KEY_BYTES],
}

/// One side of one handshake.
pub(crate) struct Side {
    /// Name of the cluster.
    pub(crate) cluster: String,
    /// This member.
    pub(crate) id: u64,
    /// Fresh bytes from [`flurm_rt::Env::random`], which become the ephemeral private key.
    pub(crate) random: [u8; KEY_BYTES],
}

impl Side {
    fn cluster_hash(&self) -> [u8; 32] {
        Sha256::digest(self.cluster.as_bytes()).into()
    }

    fn start(self, intent: &Intent, is_client: bool) -> Result<HandshakeState, snow::Error> {
        let prologue = codec::encode(intent);
        let resolver = Box::new(Drawn(Some(self.random)));
        let builder = Builder::with_resolver(NOISE.parse()?, resolver).prologue(&prologue)?;
        if is_client { builder.build_initiator() } else { builder.build_responder() }
    }
}

/// snow's algorithms, with randomness for one key that was drawn from the environment.
struct Drawn(Option<[u8; KEY_BYTES]>);

impl Random for Drawn {
    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), snow::Error> {
        let bytes = self.0.take().filter(|bytes| bytes.len() == dest.len());
        dest.copy_from_slice(&bytes.ok_or(snow::Error::Rng)?);
        Ok(())
    }
}

impl CryptoResolver for Drawn {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        Some(Box::new(Self(self.0)))
    }

    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn Dh>> {
        DefaultResolver.resolve_dh(choice)
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        DefaultResolver.resolve_hash(choice)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn Cipher>> {
        DefaultResolver.resolve_cipher(choice)
    }
}

/// A completed key exchange with a peer that is not authenticated yet.
struct Exchange {
    hash: Vec<u8>,
    ciphers: Ciphers,
}

impl Exchange {
    fn finish(noise: HandshakeState) -> Result<Self, ConnectionError> {
        let hash = noise.get_handshake_hash().to_vec();
        let keys = noise.into_stateless_transport_mode()?;
        Ok(Self { hash, ciphers: Ciphers::new(keys) })
    }

    fn challenge(&self, role: &str) -> [u8; 32] {
        let mut hash = Sha256::new();
        hash.update(b"flurm raft handshake 2 ");
        hash.update(role.as_bytes());
        hash.update(&self.hash);
        hash.finalize().into()
    }

    async fn prove<H: Handshake>(&self, hook: &H, role: &str) -> Result<Vec<u8>, ConnectionError> {
        let proof = hook.prove(&self.challenge(role)).await.map_err(ConnectionError::Proof)?;
        if PROOF_BYTES_MAX < proof.len() {
            return Err(ConnectionError::ProofTooLarge(proof.len()));
        }
        Ok(proof)
    }

    fn encrypt(&mut self, kind: Kind, payload: &[u8]) -> Vec<u8> {
        self.ciphers.encryptor.encrypt(&frame::encode(kind, 0, payload))
    }
}

async fn send<S: AsyncWrite + Unpin>(stream: &mut S, bytes: &[u8]) -> Result<(), ConnectionError> {
    stream.write_all(bytes).await?;
    Ok(stream.flush().await?)
}

/// Returns the payload of a frame that must be of `kind`.
fn payload(read: Result<Frame, FrameError>, kind: Kind) -> Result<Bytes, ConnectionError> {
    let Frame { kind: found, payload, .. } = read?;
    if found == kind {
        return Ok(payload);
    }
    if found == Kind::Refused {
        let text = String::from_utf8_lossy(&payload);
        let text: String = text.chars().filter(|c| !c.is_control()).take(200).collect();
        return Err(ConnectionError::Refused(text));
    }
    Err(ConnectionError::Unexpected { expected: kind, found })
}

/// Runs the client side of the handshake.
pub(crate) async fn open<S, H>(
    stream: &mut S,
    hook: &H,
    side: Side,
    peer: u64,
    lane: Lane,
) -> Result<Ciphers, ConnectionError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
    H: Handshake,
{
    let cluster = side.cluster_hash();
    let intent = Intent { version: PROTOCOL_VERSION, cluster, from: side.id, to: peer, lane };
    let mut noise = side.start(&intent, true)?;
    // snow wants room for a tag, although the first message has none.
    let mut message = [0; KEY_BYTES + cipher::TAG];
    noise.write_message(&[], &mut message)?;
    let hello = Hello { intent, key: std::array::from_fn(|at| message[at]) };
    send(stream, &frame::encode(Kind::Hello, 0, &codec::encode(&hello))).await?;
    let welcome = payload(frame::read(stream, FRAME_BYTES_MAX).await, Kind::Welcome)?;
    noise.read_message(&welcome, &mut [])?;

    let mut exchange = Exchange::finish(noise)?;
    let proof = exchange.prove(hook, "client").await?;
    send(stream, &exchange.encrypt(Kind::Proof, &proof)).await?;
    let answer = exchange.ciphers.decryptor.read(stream, FRAME_BYTES_MAX).await;
    let proof = payload(answer, Kind::Accepted)?;
    hook.verify(peer, &exchange.challenge("server"), &proof)
        .await
        .map_err(ConnectionError::Proof)?;
    Ok(exchange.ciphers)
}

impl Hello {
    /// First step of the server: reads the client's request, and refuses one that is not for `side`.
    ///
    /// An unknown member is not refused: it may have been added while this member was down. The
    /// membership in the log determines its authority.
    pub(crate) async fn read<S>(stream: &mut S, side: &Side) -> Result<Self, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let hello = payload(frame::read(stream, FRAME_BYTES_MAX).await, Kind::Hello)?;
        let hello: Self = codec::decode(&hello).map_err(ConnectionError::Decode)?;
        let Intent { version, cluster, from, to, .. } = hello.intent;
        let refusal = if version != PROTOCOL_VERSION {
            ConnectionError::Version { peer: from, version, own: side.id }
        } else if cluster != side.cluster_hash() {
            ConnectionError::OtherCluster
        } else if to != side.id {
            ConnectionError::OtherMember { wanted: to, own: side.id }
        } else if from == side.id {
            ConnectionError::SameId
        } else {
            return Ok(hello);
        };
        send(stream, &frame::encode(Kind::Refused, 0, refusal.to_string().as_bytes())).await?;
        Err(refusal)
    }

    /// Second step: completes the key exchange and reads the client's proof.
    pub(crate) async fn welcome<S>(
        self,
        stream: &mut S,
        side: Side,
    ) -> Result<Claim, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let mut noise = side.start(&self.intent, false)?;
        noise.read_message(&self.key, &mut [])?;
        let mut message = [0; KEY_BYTES + cipher::TAG];
        let len = noise.write_message(&[], &mut message)?;
        send(stream, &frame::encode(Kind::Welcome, 0, &message[..len])).await?;
        let mut exchange = Exchange::finish(noise)?;
        let proof = exchange.ciphers.decryptor.read(stream, FRAME_BYTES_MAX).await;
        Ok(Claim { intent: self.intent, exchange, proof: payload(proof, Kind::Proof)? })
    }
}

/// A client's proof, not verified yet.
pub(crate) struct Claim {
    intent: Intent,
    exchange: Exchange,
    proof: Bytes,
}

/// An authenticated inbound connection.
pub(crate) struct Accepted {
    pub(crate) peer: u64,
    pub(crate) lane: Lane,
    pub(crate) ciphers: Ciphers,
}

impl Claim {
    /// Last step of the server: verifies the proof and answers with its own.
    pub(crate) async fn verify<S, H>(
        self,
        stream: &mut S,
        hook: &H,
    ) -> Result<Accepted, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
        H: Handshake,
    {
        let Self { intent, mut exchange, proof } = self;
        if let Err(error) = hook.verify(intent.from, &exchange.challenge("client"), &proof).await {
            send(stream, &exchange.encrypt(Kind::Refused, b"the proof was not accepted")).await?;
            return Err(ConnectionError::Proof(error));
        }
        let proof = exchange.prove(hook, "server").await?;
        send(stream, &exchange.encrypt(Kind::Accepted, &proof)).await?;
        Ok(Accepted { peer: intent.from, lane: intent.lane, ciphers: exchange.ciphers })
    }
}
