//! openraft's network interface, implemented over [`Links`].

use std::future::Future;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Select2};
use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{
    Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential,
};
use openraft::raft::TransferLeaderResponse;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::{ErrorSubject, ErrorVerb, OptionalSend, StorageError};

use crate::applier::{OpenraftSnapshot, SnapshotData};
use crate::codec::Blob;
use crate::storage::snapshot_file::{FileOf, SnapshotFile};
use crate::storage::stored::StoredVote;
use crate::transport::handshake::Lane;
use crate::transport::link::CallError;
use crate::transport::links::Links;
use crate::transport::message::{Ballot, Reply, Request};
use crate::types::{PeerInfo, TC, Vote};

/// Size of a snapshot chunk, in bytes.
static SNAPSHOT_PART: Knob<usize> = Knob::new("raft.network.snapshot_part", 1 << 20, 256, 1 << 20);
/// Timeout per chunk. The last chunk is acknowledged only after installation and has its own
/// timeout.
static SNAPSHOT_PART_WAIT: Knob<Duration> = Knob::new(
    "raft.network.snapshot_part_wait",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(30),
);
static SNAPSHOT_INSTALL_WAIT: Knob<Duration> = Knob::new(
    "raft.network.snapshot_install_wait",
    Duration::from_secs(120),
    Duration::from_secs(10),
    Duration::from_secs(300),
);
/// The installation timeout grows by a second for this many bytes.
const INSTALL_BYTES_PER_SECOND: u64 = 4 << 20;
/// Timeout for a follower to sync appended entries. openraft's own is one heartbeat, which a slow
/// disk may exceed; resending would only add load.
static APPEND_WAIT: Knob<Duration> = Knob::new(
    "raft.network.append_wait",
    Duration::from_secs(5),
    Duration::from_secs(1),
    Duration::from_secs(15),
);
/// How long a request that only announces a commit waits for entries to travel with. A read need not
/// wait for it, because the heartbeat of its barrier carries the commit index too.
static COMMIT_LINGER: Knob<Duration> = Knob::new(
    "raft.network.commit_linger",
    Duration::from_millis(20),
    Duration::from_millis(1),
    Duration::from_millis(50),
);
/// Pause before an unreachable peer is tried again.
static UNREACHABLE_PAUSE: Knob<Duration> = Knob::new(
    "raft.network.unreachable_pause",
    Duration::from_millis(50),
    Duration::from_millis(10),
    Duration::from_secs(1),
);

impl<E: Env> RaftNetworkFactory<TC<E::Rt>> for Links<E> {
    type Network = Client<E>;

    async fn new_client(&mut self, target: u64, _node: &PeerInfo) -> Client<E> {
        Client { target, lane: Lane::Log, links: self.clone() }
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &PeerInfo) -> Client<E> {
        Client { target, lane: Lane::Control, links: self.clone() }
    }

    async fn new_snapshot_client(&mut self, target: u64, _node: &PeerInfo) -> Client<E> {
        Client { target, lane: Lane::Bulk, links: self.clone() }
    }
}

/// RPC client for one peer.
pub(crate) struct Client<E: Env> {
    target: u64,
    lane: Lane,
    links: Links<E>,
}

type Rpc<E> = RPCError<TC<<E as Env>::Rt>>;
type Appended<'s, E> = BoxStream<'s, Result<AppendResult<TC<<E as Env>::Rt>>, Rpc<E>>>;

impl<E: Env> Client<E> {
    async fn call(
        &self,
        action: RPCTypes,
        request: &Request,
        wait: Duration,
    ) -> Result<Reply, Rpc<E>> {
        let unreachable = |text: &str| RPCError::Unreachable(Unreachable::from_string(text));
        let Some(link) = self.links.link(self.target, self.lane) else {
            return Err(unreachable("no address known for the member"));
        };
        match link.call(request, wait).await {
            Ok(Reply::Refused(text)) => Err(RPCError::Network(NetworkError::from_string(text.0))),
            Ok(reply) => Ok(reply),
            Err(CallError::Unreachable) => Err(unreachable("no connection")),
            Err(CallError::Busy) => Err(unreachable("too many pending requests")),
            Err(CallError::Lost) => Err(RPCError::Timeout(Timeout {
                action,
                id: self.links.own_id(),
                target: self.target,
                timeout: wait,
            })),
        }
    }

    fn unexpected_reply<T>(&self) -> Result<T, Rpc<E>> {
        let text = format!("unexpected reply type from member {}", self.target);
        Err(RPCError::Network(NetworkError::from_string(text)))
    }

    async fn ballot(
        &self,
        action: RPCTypes,
        request: &Request,
        wait: Duration,
    ) -> Result<VoteResponse<TC<E::Rt>>, Rpc<E>> {
        let Reply::Vote { vote, granted, last } = self.call(action, request, wait).await? else {
            return self.unexpected_reply();
        };
        Ok(VoteResponse::new(Vote::from(vote), last.map(Into::into), granted))
    }

    /// Sends the file chunk by chunk. If it proves damaged, the last chunk is not sent.
    async fn send_snapshot(
        &self,
        vote: StoredVote,
        snapshot: &SnapshotFile<FileOf<E>>,
    ) -> Result<SnapshotResponse<TC<E::Rt>>, StreamingError<TC<E::Rt>>> {
        let (meta, len) = (&snapshot.header.meta, snapshot.header.data_len);
        let (mut reader, mut offset) = (snapshot.reader(), 0);
        loop {
            let part = reader.next(SNAPSHOT_PART.get()).await.map_err(unreadable::<E>)?;
            let (end, part) = (offset + part.len() as u64, Blob(part.into()));
            let request = Request::Snapshot { vote, meta: meta.clone(), len, offset, part };
            let last = reader.is_done();
            let wait = match last {
                true => {
                    SNAPSHOT_INSTALL_WAIT.get()
                        + Duration::from_secs(len / INSTALL_BYTES_PER_SECOND)
                }
                false => SNAPSHOT_PART_WAIT.get(),
            };
            match self.call(RPCTypes::InstallSnapshot, &request, wait).await? {
                // A peer that knows a higher vote ends the transfer early.
                Reply::SnapshotDone(vote) => return Ok(SnapshotResponse::new(vote.into())),
                Reply::SnapshotMore if !last => offset = end,
                Reply::SnapshotMore
                | Reply::Append(_)
                | Reply::Vote { .. }
                | Reply::Transfer(_)
                | Reply::Survey(_)
                | Reply::Forward(_)
                | Reply::Refused(_)
                | Reply::Removed => return Ok(self.unexpected_reply()?),
            }
        }
    }
}

/// Replaces a request without entries by its successor, if that follows within [`COMMIT_LINGER`].
/// The successor continues from the same entry and carries a commit index that is at least as new.
fn merge_commits<E: Env>(
    requests: impl Stream<Item = AppendEntriesRequest<TC<E::Rt>>> + Send + Unpin + 'static,
) -> BoxStream<'static, AppendEntriesRequest<TC<E::Rt>>> {
    Box::pin(futures_util::stream::unfold(requests.fuse(), |mut requests| async move {
        let mut request = requests.next().await?;
        if request.entries.is_empty()
            && let Ok(Some(next)) = E::Rt::timeout(COMMIT_LINGER.get(), requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    }))
}

/// A failure to read this member's own snapshot, which stops the member.
fn unreadable<E: Env>(error: std::io::Error) -> StreamingError<TC<E::Rt>> {
    StorageError::from_io_error(ErrorSubject::Snapshot(None), ErrorVerb::Read, error).into()
}

impl<E: Env> RaftNetworkV2<TC<E::Rt>> for Client<E> {
    type SnapshotData = SnapshotData<E>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TC<E::Rt>>,
        option: RPCOption,
    ) -> Result<AppendResult<TC<E::Rt>>, Rpc<E>> {
        let request = Request::append(&rpc);
        let wait = match self.lane {
            Lane::Log => APPEND_WAIT.get(),
            Lane::Control | Lane::Bulk => option.hard_ttl(),
        };
        let Reply::Append(answer) = self.call(RPCTypes::AppendEntries, &request, wait).await?
        else {
            return self.unexpected_reply();
        };
        answer.into_result(&rpc).map_or_else(|| self.unexpected_reply(), Ok)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Appended<'s, E>, Rpc<E>>>
    where
        S: Stream<Item = AppendEntriesRequest<TC<E::Rt>>> + OptionalSend + Unpin + 'static,
    {
        let requests = match self.lane {
            Lane::Log => merge_commits::<E>(input),
            Lane::Control | Lane::Bulk => Box::pin(input),
        };
        stream_append_sequential(self, requests, option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TC<E::Rt>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TC<E::Rt>>, Rpc<E>> {
        let request = Request::Vote(Ballot::from(&rpc));
        self.ballot(RPCTypes::Vote, &request, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TC<E::Rt>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TC<E::Rt>>, Rpc<E>> {
        let request = Request::PreVote(Ballot::from(&rpc));
        self.ballot(RPCTypes::Vote, &request, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: OpenraftSnapshot<E>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TC<E::Rt>>, StreamingError<TC<E::Rt>>> {
        let missing = || unreadable::<E>(std::io::ErrorKind::NotFound.into());
        let file = snapshot.snapshot.ok_or_else(missing)?;
        let sending = self.send_snapshot(vote.into(), &file);
        match E::Rt::select2(Box::pin(cancel), Box::pin(sending)).await {
            Select2::First(closed) => Err(StreamingError::Closed(closed)),
            Select2::Second(result) => result,
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TC<E::Rt>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TC<E::Rt>>, Rpc<E>> {
        let request = Request::transfer(&request);
        let reply = self.call(RPCTypes::TransferLeader, &request, option.hard_ttl()).await?;
        let Reply::Transfer(accepted) = reply else { return self.unexpected_reply() };
        if !accepted {
            let text = "the peer refused the leadership transfer";
            return Err(RPCError::Network(NetworkError::from_string(text)));
        }
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_PAUSE.get())))
    }
}
