//! Requests between controllers about embedded accounting. They travel like forwarded requests,
//! with a protocol version that no client can have.

use flurm_base::{Span, codec};
use flurm_dbd::replication::Cursor;
use flurm_model::{OutboxAct, Reply};
use flurm_rt::{Env, WatchReceiver};
use flurm_store::Row;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{policy, propose, recovery, window};
use crate::controller::peers::{self, ForwardedAnswer};
use crate::controller::state::{Controller, ProposeFailure};

/// [`peers::Forwarded::release`] of a request.
pub(crate) const RELEASE: u16 = 1;
/// How long a peer may take to report its cursor.
pub(super) const CURSOR_WAIT: Span = Span::millis(500);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Question {
    /// The cursor of the peer's store.
    Cursor,
    /// For the leader: the end of the outbox, including every acknowledged change.
    End,
    /// For the leader: append a packed write, and return the end.
    Write(#[serde(with = "codec::bytes")] Vec<u8>),
    /// For the leader: put the catalog's changes in force.
    Enforce,
    /// The batches that follow a cursor.
    Journal(Cursor),
    /// Begin to copy the peer's tables.
    Copy,
    /// The rows of a table that follow a row, in the copy with this ID.
    Rows { copy: u64, table: String, after: Option<Row> },
    /// The cursor of the peer's store if that is healthy, and otherwise [`Answer::Done`].
    Health,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    Cursor(Cursor),
    Done,
    /// The write was not appended.
    Refused(String),
    /// Empty if the journal does not reach back so far.
    Journal(Vec<Vec<u8>>),
    Copy {
        id: u64,
        schema: usize,
    },
    Rows(Vec<Row>),
}

/// Asks one controller, which may be this one. Returns `None` if it cannot answer.
pub(super) async fn ask<E: Env>(
    controller: &Controller<E>,
    id: u64,
    question: Question,
    wait: Span,
) -> Option<Answer> {
    if id == controller.raft().status().id {
        return answer(controller, id, question).await;
    }
    peers::ask(controller, id, RELEASE, codec::encode(&question), wait).await
}

/// Asks the leader once.
pub(super) async fn ask_leader<E: Env>(
    controller: &Controller<E>,
    question: Question,
    wait: Span,
) -> Option<Answer> {
    ask(controller, controller.raft().leader()?.id, question, wait).await
}

/// Returns the cursors of the controllers `ids`.
pub(super) async fn cursors<E: Env>(
    controller: &Controller<E>,
    ids: &[u64],
) -> Vec<Option<Cursor>> {
    let requested: Vec<_> =
        ids.iter().map(|id| ask(controller, *id, Question::Cursor, CURSOR_WAIT)).collect();
    let cursor =
        |answer| if let Some(Answer::Cursor(cursor)) = answer { Some(cursor) } else { None };
    join_all(requested).await.into_iter().map(cursor).collect()
}

/// Answers the encoded question of a peer.
pub(crate) async fn serve<E: Env>(
    controller: &Controller<E>,
    peer: u64,
    body: &[u8],
) -> ForwardedAnswer {
    let Ok(question) = codec::decode(body) else { return ForwardedAnswer::NotLeader };
    ForwardedAnswer::of(answer(controller, peer, question).await)
}

async fn answer<E: Env>(
    controller: &Controller<E>,
    peer: u64,
    question: Question,
) -> Option<Answer> {
    let end = || Some(Answer::Cursor(window(controller.locked().cluster()).end()));
    let accounting = controller.accounting();
    match question {
        // A damaged store is the last resort for a copy.
        Question::Cursor | Question::Journal(_) | Question::Copy
            if accounting.symptoms.is_damaged() && accounting.stands_aside() =>
        {
            None
        }
        Question::Health => Some(accounting.healthy_cursor().map_or(Answer::Done, Answer::Cursor)),
        Question::Cursor => {
            let published = controller.accounting().progress.borrow_watched().cursor;
            match published {
                Some(cursor) => Some(Answer::Cursor(cursor)),
                None => recovery::stored_cursor(controller).await.map(Answer::Cursor),
            }
        }
        Question::End => {
            controller.raft().read_barrier().await.ok()?;
            controller.leading().and_then(|_| end())
        }
        Question::Write(bytes) => match propose(controller, OutboxAct::Write(bytes)).await {
            Ok(Reply::Refused(refusal)) => Some(Answer::Refused(refusal.text)),
            Ok(_) => end(),
            Err(ProposeFailure::TooLarge) => Some(Answer::Refused(
                "the transaction exceeds a Raft entry; commit it in parts".into(),
            )),
            Err(_) => None,
        },
        Question::Enforce => policy::enforce_embedded(controller).await.ok().map(|()| Answer::Done),
        copying => recovery::serve(controller, peer, copying).await,
    }
}
