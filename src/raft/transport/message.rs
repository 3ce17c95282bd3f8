//! Messages of the peer protocol.
//!
//! Variants and fields are never reordered; additions raise [`PROTOCOL_VERSION`].

use flurm_rt::AsyncRuntime;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::error::RequestError;
use crate::codec::{Blob, Text};
use crate::storage::stored::{
    StoredEntry, StoredLogId, StoredMembers, StoredSnapshotMeta, StoredVote,
};
use crate::types::{Entry, LogId, TC, Vote};

/// Version of the peer protocol; members of different versions refuse each other.
pub(crate) const PROTOCOL_VERSION: u32 = 3;

/// A request to a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Raft's AppendEntries.
    Append {
        vote: StoredVote,
        previous: Option<StoredLogId>,
        entries: Vec<StoredEntry>,
        committed: Option<StoredLogId>,
    },
    /// Raft's RequestVote.
    Vote(Ballot),
    /// Raft's PreVote.
    PreVote(Ballot),
    /// One chunk of Raft's InstallSnapshot. Chunks arrive in order on one connection.
    Snapshot { vote: StoredVote, meta: StoredSnapshotMeta, len: u64, offset: u64, part: Blob },
    /// Transfers leadership to member `to`.
    Transfer { vote: StoredVote, to: u64, last: Option<StoredLogId> },
    /// Requests the peer's [`Survey`].
    Survey,
    /// An opaque request for the host's forward handler.
    Forward(Blob),
    /// Removal notice from the leader that holds this vote.
    Remove(StoredVote),
}

/// A request for a vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ballot {
    pub(crate) vote: StoredVote,
    pub(crate) last: Option<StoredLogId>,
    pub(crate) transfer: bool,
}

/// An answer to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// To `Append`.
    Append(AppendAnswer),
    /// To `Vote` and `PreVote`.
    Vote { vote: StoredVote, granted: bool, last: Option<StoredLogId> },
    /// To a part of a snapshot that is not the last.
    SnapshotMore,
    /// To the last part of a snapshot.
    SnapshotDone(StoredVote),
    /// To `Transfer`.
    Transfer(bool),
    /// To `Survey`.
    Survey(Survey),
    /// To `Forward`.
    Forward(Blob),
    /// Rejects any request, with the reason.
    Refused(Text),
    /// To `Remove`.
    Removed,
}

/// Result of AppendEntries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    Success,
    Partial(Option<StoredLogId>),
    Conflict,
    HigherVote(StoredVote),
}

/// A member's view of the cluster, used for joining and membership changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Survey {
    /// The member started empty and has not finished recovery.
    pub(crate) joining: bool,
    /// The cluster has had a leader, as far as this member knows.
    pub(crate) established: bool,
    /// Newest term seen.
    pub(crate) term: u64,
    /// This member leads that term.
    pub(crate) leads: bool,
    /// Index of the last entry of its log.
    pub(crate) last: Option<u64>,
    /// The membership in its log.
    pub(crate) members: StoredMembers,
}

impl Request {
    pub(crate) fn append<R: AsyncRuntime>(request: &AppendEntriesRequest<TC<R>>) -> Self {
        Self::Append {
            vote: request.vote.into(),
            previous: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
        }
    }

    pub(crate) fn transfer<R: AsyncRuntime>(request: &TransferLeaderRequest<TC<R>>) -> Self {
        Self::Transfer {
            vote: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

/// Validates the fields of a [`Request::Append`] and converts them to openraft's request.
pub(crate) fn append_request<R: AsyncRuntime>(
    vote: StoredVote,
    previous: Option<StoredLogId>,
    entries: Vec<StoredEntry>,
    committed: Option<StoredLogId>,
) -> Result<AppendEntriesRequest<TC<R>>, RequestError> {
    let mut before = previous;
    for entry in &entries {
        let expected = before.map_or(Some(0), |id| id.index.checked_add(1));
        let grows = before.is_none_or(|id| id.term <= entry.id.term);
        if Some(entry.id.index) != expected || !grows {
            return Err(RequestError::Gap);
        }
        before = Some(entry.id);
    }
    if before.is_some_and(|id| vote.term < id.term) {
        return Err(RequestError::FutureTerm);
    }
    Ok(AppendEntriesRequest {
        vote: vote.into(),
        prev_log_id: previous.map(Into::into),
        entries: entries.into_iter().map(Entry::try_from).collect::<Result<_, _>>()?,
        leader_commit: committed.map(Into::into),
    })
}

impl<R: AsyncRuntime> From<&VoteRequest<TC<R>>> for Ballot {
    fn from(request: &VoteRequest<TC<R>>) -> Self {
        Self {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl Ballot {
    /// Converts it for a voter that holds `own`. A transfer has the authority of the leader of the
    /// term before the candidate's, so it ends no other leader's lease.
    pub(crate) fn into_request<R: AsyncRuntime>(self, own: Vote) -> VoteRequest<TC<R>> {
        let is_next = self.vote.term.checked_sub(1) == Some(own.leader_id.term);
        let mut request = VoteRequest::new(self.vote.into(), self.last.map(Into::into));
        request.leadership_transfer_from = (self.transfer && is_next).then_some(own);
        request
    }
}

impl<R: AsyncRuntime> From<VoteResponse<TC<R>>> for Reply {
    fn from(response: VoteResponse<TC<R>>) -> Self {
        Self::Vote {
            vote: response.vote.into(),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl AppendAnswer {
    /// The answer to a request that ends with entry `last`. The protocol has no conflict hints.
    pub(crate) fn of<R: AsyncRuntime>(result: AppendResult<TC<R>>, last: Option<LogId>) -> Self {
        match result {
            Ok(accepted) if accepted == last => Self::Success,
            Ok(accepted) => Self::Partial(accepted.map(Into::into)),
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }

    /// Converts it for the leader; `None` if no follower can answer `request` so.
    pub(crate) fn into_result<R: AsyncRuntime>(
        self,
        request: &AppendEntriesRequest<TC<R>>,
    ) -> Option<AppendResult<TC<R>>> {
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        Some(match self {
            Self::Success => Ok(last),
            Self::Partial(id) => {
                Ok(Some(id.map(LogId::from)).filter(|id| (previous..=last).contains(id))?)
            }
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    fn samples() -> Vec<Request> {
        let vote = StoredVote { term: 7, node: 2, committed: true };
        let id = StoredLogId { term: 6, index: 300 };
        let ballot = Ballot { vote, last: Some(id), transfer: false };
        let entry = StoredEntry {
            id,
            payload: crate::storage::stored::StoredPayload::Command(blob(b"xy")),
        };
        let meta = StoredSnapshotMeta {
            last: Some(id),
            members_at: None,
            members: crate::storage::stored::StoredMembers {
                voters: vec![[1, 2].into()],
                nodes: Default::default(),
            },
        };
        vec![
            Request::Append { vote, previous: None, entries: vec![entry], committed: Some(id) },
            Request::Vote(ballot.clone()),
            Request::PreVote(ballot),
            Request::Snapshot { vote, meta, len: 9, offset: 5, part: blob(b"part") },
            Request::Transfer { vote, to: 3, last: None },
            Request::Survey,
            Request::Forward(blob(b"hello")),
            Request::Remove(vote),
        ]
    }

    fn blob(bytes: &'static [u8]) -> Blob {
        Blob(bytes::Bytes::from_static(bytes))
    }

    #[test]
    fn protocol_2_matches_golden_bytes() {
        let golden: [&[u8]; 8] = [
            &[0, 7, 2, 1, 0, 1, 6, 251, 44, 1, 1, 2, b'x', b'y', 1, 6, 251, 44, 1],
            &[1, 7, 2, 1, 1, 6, 251, 44, 1, 0],
            &[2, 7, 2, 1, 1, 6, 251, 44, 1, 0],
            &[3, 7, 2, 1, 1, 6, 251, 44, 1, 0, 1, 2, 1, 2, 0, 9, 5, 4, b'p', b'a', b'r', b't'],
            &[4, 7, 2, 1, 3, 0],
            &[5],
            &[6, 5, b'h', b'e', b'l', b'l', b'o'],
            &[7, 7, 2, 1],
        ];
        for (request, golden) in samples().iter().zip(golden) {
            assert_eq!(encode(request), golden, "{request:?}");
            assert_eq!(decode::<Request>(golden).as_ref(), Ok(request));
        }
    }

    #[test]
    fn changed_bytes_are_read_or_refused_but_never_panic() {
        let mut rng = StdRng::seed_from_u64(8);
        let mut read = 0;
        for round in 0..20_000 {
            let mut bytes = encode(&samples()[round % 8]);
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..bytes.len());
                bytes[at] = rng.random();
            }
            bytes.truncate(rng.random_range(0..=bytes.len()));
            let Ok(request) = decode::<Request>(&bytes) else { continue };
            read += 1;
            if let Request::Append { vote, previous, entries, committed } = request {
                drop(append_request::<openraft_rt_tokio::TokioRuntime>(
                    vote, previous, entries, committed,
                ));
            }
        }
        assert!(0 < read && read < 20_000, "{read}");
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_preceding_term() {
        let vote = StoredVote { term: 7, node: 2, committed: false };
        let is_authorized = |transfer, term| {
            let request = Ballot { vote, last: None, transfer }
                .into_request::<openraft_rt_tokio::TokioRuntime>(Vote::new_committed(term, 1));
            request.leadership_transfer_from.is_some()
        };
        assert!(is_authorized(true, 6));
        assert!(!is_authorized(false, 6) && !is_authorized(true, 5) && !is_authorized(true, 7));
    }

    #[test]
    fn an_append_with_a_hole_is_refused() {
        let vote = StoredVote { term: 7, node: 2, committed: true };
        let at = |index| StoredEntry {
            id: StoredLogId { term: 7, index },
            payload: crate::storage::stored::StoredPayload::Blank,
        };
        let read = |entries| {
            append_request::<openraft_rt_tokio::TokioRuntime>(vote, None, entries, None).is_ok()
        };
        assert!(read(vec![at(0), at(1)]));
        assert!(!read(vec![at(0), at(2)]));
        assert!(!read(vec![at(1)]));
        assert!(!read(vec![at(u64::MAX)]));
        let newer = StoredEntry { id: StoredLogId { term: 8, index: 0 }, ..at(0) };
        assert!(!read(vec![newer.clone()]), "newer than its leader");
        assert!(!read(vec![newer, at(1)]), "terms never fall");
    }
}
