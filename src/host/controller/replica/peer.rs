//! The requests of a stalled replica to its peers: for their positions, and for the leader's state.
//!
//! They travel like forwarded requests, with a protocol version that no client can have.

use std::collections::BTreeMap;

use flurm_base::sync::Mutex;
use flurm_base::{Span, codec};
use flurm_model::{Cluster, SnapshotDecoder, SnapshotEncoder};
use flurm_rt::{AsyncRuntime, Env};
use serde::{Deserialize, Serialize};

use super::position::Stall;
use crate::controller::peers::{self, ForwardedAnswer};
use crate::controller::state::Controller;
use crate::task::detach;

/// [`peers::Forwarded::release`] of these requests.
pub(crate) const RELEASE: u16 = 9;
/// How long a peer may take to report its position.
const REPORT_WAIT: Span = Span::secs(1);
/// How long either side of a copy waits for the other.
const CHUNK_WAIT: Span = Span::secs(10);

/// A replica's position.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) applied: u64,
    pub(super) stall: Option<Stall>,
}

/// A chunk of the snapshot that includes the entries up to `index`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct ChunkId {
    index: u64,
    number: u64,
}

#[derive(Serialize, Deserialize)]
enum Request {
    Report,
    /// For the leader: freeze the state.
    Begin,
    Chunk(ChunkId),
}

#[derive(Serialize, Deserialize)]
enum Response {
    Report(Report),
    Begun(ChunkId),
    Chunk(#[serde(with = "codec::bytes")] Vec<u8>),
    End,
}

/// The states that peers are copying, with the next chunk of each.
#[derive(Default)]
pub(crate) struct Copies(Mutex<BTreeMap<u64, (ChunkId, SnapshotEncoder)>>);

impl Copies {
    fn take(&self, peer: u64, id: ChunkId) -> Option<SnapshotEncoder> {
        let mut copies = self.0.lock();
        copies.get(&peer).filter(|(next, _)| *next == id)?;
        copies.remove(&peer).map(|(_, encoder)| encoder)
    }
}

async fn call<E: Env>(
    controller: &Controller<E>,
    peer: u64,
    request: Request,
    wait: Span,
) -> Option<Response> {
    peers::ask(controller, peer, RELEASE, codec::encode(&request), wait).await
}

/// Asks a peer for its position.
pub(super) async fn report<E: Env>(controller: &Controller<E>, peer: u64) -> Option<Report> {
    let response = call(controller, peer, Request::Report, REPORT_WAIT).await?;
    if let Response::Report(report) = response { Some(report) } else { None }
}

/// Fetches the leader's state, and the index of its last entry.
pub(super) async fn copy<E: Env>(
    controller: &Controller<E>,
    leader: u64,
) -> Option<(u64, Cluster)> {
    let Response::Begun(mut id) = call(controller, leader, Request::Begin, CHUNK_WAIT).await?
    else {
        return None;
    };
    let mut decoder = Box::new(SnapshotDecoder::replacing(controller.locked().cluster()));
    let decoded = loop {
        let bytes = match call(controller, leader, Request::Chunk(id), CHUNK_WAIT).await? {
            Response::Chunk(bytes) => bytes,
            Response::End => break E::Rt::spawn_blocking(move || decoder.finish()).await.ok()?,
            Response::Report(_) | Response::Begun(_) => return None,
        };
        match E::Rt::spawn_blocking(move || decoder.push(&bytes).map(|()| decoder)).await.ok()? {
            Ok(next) => (decoder, id.number) = (next, id.number + 1),
            Err(error) => break Err(error),
        }
    };
    let decoded = decoded
        .inspect_err(|error| tracing::error!("could not decode the leader's state: {error}"));
    Some((id.index, decoded.ok()?))
}

/// Answers the encoded request of a peer.
pub(crate) async fn serve<E: Env>(
    controller: &Controller<E>,
    peer: u64,
    body: &[u8],
) -> ForwardedAnswer {
    ForwardedAnswer::of(respond(controller, peer, body).await)
}

async fn respond<E: Env>(controller: &Controller<E>, peer: u64, body: &[u8]) -> Option<Response> {
    match codec::decode(body).ok()? {
        Request::Report => {
            let own = controller.locked().containment.position;
            Some(Response::Report(Report { applied: own.clamp(own.applied), stall: own.stall }))
        }
        Request::Begin => {
            controller.leading()?;
            let replica = Some(controller.locked()).filter(|replica| replica.is_final())?;
            let id = ChunkId { index: replica.containment.position.applied, number: 0 };
            keep(controller, peer, id, SnapshotEncoder::new(replica.cluster()));
            Some(Response::Begun(id))
        }
        Request::Chunk(id) => {
            let mut encoder = controller.local().state_copies.take(peer, id)?;
            let encode = move || encoder.next().map(|bytes| (bytes, encoder));
            let Some((bytes, encoder)) = E::Rt::spawn_blocking(encode).await.ok()? else {
                return Some(Response::End);
            };
            keep(controller, peer, ChunkId { number: id.number + 1, ..id }, encoder);
            Some(Response::Chunk(bytes))
        }
    }
}

/// Keeps a copy until `peer` asks for the chunk `next`, or has given up.
fn keep<E: Env>(controller: &Controller<E>, peer: u64, next: ChunkId, encoder: SnapshotEncoder) {
    controller.local().state_copies.0.lock().insert(peer, (next, encoder));
    let controller = controller.clone();
    detach::<E>(async move {
        E::Rt::sleep(CHUNK_WAIT.duration()).await;
        drop(controller.local().state_copies.take(peer, next));
    });
}
