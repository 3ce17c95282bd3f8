//! Questions that controllers ask each other about their own condition.
//!
//! They travel like forwarded requests, with a protocol version that no client can have.

use flurm_base::{Span, codec};
use flurm_model::FilesStamp;
use flurm_rt::Env;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::controller::leader::fitness;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::state::Controller;

/// [`Forwarded::release`] of a question.
pub(crate) const RELEASE: u16 = 0;
/// How long a peer may take to answer.
const ANSWER_MAX: Span = Span::secs(5);

/// A question for another controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    /// For the leader: which files does the replicated configuration come from?
    FilesInForce,
    /// Did you start while the configuration had this serial number, and with which files?
    StartedWith(u64),
    /// Can you sign a request, and resolve one of these host names if there are any?
    Fitness(Vec<String>),
}

/// The answer to the [`Question`] of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    FilesInForce(FilesStamp),
    /// The digest of the files; `None` if the configuration has changed since the start.
    StartedWith(Option<u64>),
    Fitness(bool),
}

/// Asks one controller, which may be this one. Returns `None` if it does not answer.
pub(crate) async fn ask<E: Env>(
    controller: &Controller<E>,
    id: u64,
    question: &Question,
) -> Option<Answer> {
    if id == controller.raft().status().id {
        return answer(controller, question).await;
    }
    let request = Forwarded {
        uid: controller.setup().slurm_uid(),
        gid: 0,
        key: None,
        user: None,
        peer: String::new(),
        release: RELEASE,
        msg_type: 0,
        body: codec::encode(question),
    };
    let bytes = controller.raft().forward(id, request.encode(), ANSWER_MAX).await.ok()?;
    match ForwardedAnswer::decode(&bytes).ok()? {
        ForwardedAnswer::Reply { body, .. } => codec::decode(&body).ok(),
        ForwardedAnswer::NotLeader => None,
    }
}

/// Asks the controllers `ids` concurrently. The answers have the same order.
pub(crate) async fn ask_each<E: Env>(
    controller: &Controller<E>,
    ids: &[u64],
    question: &Question,
) -> Vec<Option<Answer>> {
    let asked: Vec<_> = ids.iter().map(|id| ask(controller, *id, question)).collect();
    join_all(asked).await
}

/// Answers the encoded question of a peer.
pub(crate) async fn serve<E: Env>(controller: &Controller<E>, body: &[u8]) -> ForwardedAnswer {
    let Ok(question) = codec::decode(body) else { return ForwardedAnswer::NotLeader };
    match answer(controller, &question).await {
        Some(answer) => ForwardedAnswer::Reply { msg_type: 0, body: codec::encode(&answer) },
        None => ForwardedAnswer::NotLeader,
    }
}

async fn answer<E: Env>(controller: &Controller<E>, question: &Question) -> Option<Answer> {
    match question {
        Question::FilesInForce => {
            controller.leading()?;
            let replica = controller.replica();
            let cluster = replica.cluster();
            cluster.is_configured().then(|| Answer::FilesInForce(cluster.settings().files))
        }
        Question::StartedWith(serial) => {
            Some(Answer::StartedWith(controller.start_files().offer(*serial)))
        }
        Question::Fitness(hosts) => {
            Some(Answer::Fitness(fitness::check(controller, hosts).await.is_ok()))
        }
    }
}
