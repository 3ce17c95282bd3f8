//! One-line descriptions of peer messages, for traces.

use std::cell::RefCell;
use std::collections::VecDeque;

use crate::codec;
use crate::transport::cipher;
use crate::transport::frame::{HEAD, Kind};
use crate::transport::message::{AppendAnswer, Reply, Request};

/// How many encrypted writes stay describable.
const REMEMBERED_MAX: usize = 64;

/// The first bytes of a record, which identify it.
type Start = [u8; cipher::HEAD + cipher::TAG];

thread_local! {
    /// Descriptions of this thread's latest writes; `None` until [`describe`] is called, which the
    /// daemons never do.
    static REMEMBERED: RefCell<Option<VecDeque<(Start, String)>>> = const { RefCell::new(None) };
}

/// Describes the peer protocol frame at the start of `bytes`; `None` if there is no complete frame.
/// Does not verify the checksum.
///
/// An encrypted frame is described if this thread encrypted it recently, and after its first call
/// of this function. That holds for a simulator that describes each write as it happens.
pub fn describe(bytes: &[u8]) -> Option<String> {
    REMEMBERED.with_borrow_mut(|remembered| {
        let remembered = remembered.get_or_insert_default();
        let known = remembered.iter().rev().find(|(start, _)| bytes.starts_with(start));
        known.map(|(_, words)| words.clone()).or_else(|| frame(bytes))
    })
}

/// Lets [`describe`] recognize `records` as the encryption of `frames`.
pub(crate) fn remember(frames: &[u8], records: &[u8]) {
    REMEMBERED.with_borrow_mut(|remembered| {
        let Some(remembered) = remembered else { return };
        let (Some(start), Some(words)) = (records.first_chunk(), frame(frames)) else { return };
        if remembered.len() == REMEMBERED_MAX {
            remembered.pop_front();
        }
        remembered.push_back((*start, words));
    });
}

fn frame(bytes: &[u8]) -> Option<String> {
    let head = bytes.get(..HEAD)?;
    let len = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
    let payload = bytes.get(HEAD..HEAD.checked_add(usize::try_from(len).ok()?)?)?;
    let words = match Kind::from_byte(head[4])? {
        Kind::Hello => "hello".to_owned(),
        Kind::Welcome => "welcome".to_owned(),
        Kind::Proof => "proof of identity".to_owned(),
        Kind::Accepted => "accepted".to_owned(),
        Kind::Refused => format!("refused: {}", String::from_utf8_lossy(payload)),
        Kind::Ping => "ping".to_owned(),
        Kind::Pong => "pong".to_owned(),
        Kind::Request => request(&codec::decode(payload).ok()?),
        Kind::Reply => reply(&codec::decode(payload).ok()?),
    };
    Some(words)
}

fn request(request: &Request) -> String {
    match request {
        Request::Append { vote, entries, .. } => match (entries.first(), entries.last()) {
            (Some(first), Some(last)) => {
                let (from, to, term) = (first.id.index, last.id.index, vote.term);
                format!("append entries {from} to {to}, term {term}")
            }
            _ => format!("heartbeat, term {}", vote.term),
        },
        Request::Vote(ballot) => {
            format!("vote for {} in term {}", ballot.vote.node, ballot.vote.term)
        }
        Request::PreVote(ballot) => {
            format!("pre-vote for {} in term {}", ballot.vote.node, ballot.vote.term)
        }
        Request::Snapshot { len, offset, part, .. } => {
            let end = offset + part.0.len() as u64;
            format!("snapshot, bytes {offset} to {end} of {len}")
        }
        Request::Transfer { to, .. } => format!("transfer leadership to {to}"),
        Request::Survey => "survey".to_owned(),
        Request::Forward(bytes) => format!("forwarded request of {} bytes", bytes.0.len()),
        Request::Remove(vote) => format!("removal notice, term {}", vote.term),
    }
}

fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Append(AppendAnswer::Success) => "appended".to_owned(),
        Reply::Append(AppendAnswer::Partial(upto)) => {
            format!("appended up to {}", upto.map_or(0, |id| id.index))
        }
        Reply::Append(AppendAnswer::Conflict) => "append conflicts".to_owned(),
        Reply::Append(AppendAnswer::HigherVote(vote)) => {
            format!("append refused, term is {}", vote.term)
        }
        Reply::Vote { granted: true, vote, .. } => format!("vote granted in term {}", vote.term),
        Reply::Vote { granted: false, vote, .. } => format!("vote refused, term is {}", vote.term),
        Reply::SnapshotMore => "snapshot chunk received".to_owned(),
        Reply::SnapshotDone(_) => "snapshot installed".to_owned(),
        Reply::Transfer(_) => "leadership transfer reply".to_owned(),
        Reply::Survey(survey) => format!("survey: term {}", survey.term),
        Reply::Forward(bytes) => format!("forwarded answer of {} bytes", bytes.0.len()),
        Reply::Refused(text) => format!("refused: {}", text.0),
        Reply::Removed => "removal acknowledged".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::stored::StoredVote;
    use crate::transport::frame;
    use crate::transport::message::Ballot;

    #[test]
    fn a_vote_can_be_read_and_noise_cannot() {
        let vote = StoredVote { term: 7, node: 2, committed: false };
        let request = Request::Vote(Ballot { vote, last: None, transfer: false });
        let bytes = frame::encode(Kind::Request, 1, &codec::encode(&request));
        assert_eq!(describe(&bytes).as_deref(), Some("vote for 2 in term 7"));
        for len in 0..bytes.len() - 4 {
            assert_eq!(describe(&bytes[..len]), None, "{len}");
        }
        assert_eq!(describe(&[0xff; 64]), None);
    }
}
