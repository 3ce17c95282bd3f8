//! The Raft state of all controllers. Each is asked directly, so this needs no quorum.

use std::collections::BTreeSet;

use flurm_base::Span;
use flurm_base::codec;
use flurm_query::inspect::{ControllerRow, Controllers, Query};
use flurm_raft::Status;
use flurm_rt::Env;
use futures_util::future::{join, join_all};

use crate::controller::admin::role_name;
use crate::controller::peers::ForwardedAnswer;
use crate::controller::quorum;
use crate::controller::state::Controller;

/// How long a controller may take to describe itself.
const ANSWER_MAX: Span = Span::secs(1);

pub(super) async fn survey<E: Env>(controller: &Controller<E>) -> Controllers {
    let before = status(controller);
    let configured: Vec<u64> =
        controller.locked().cluster().settings().controllers.iter().map(|it| it.id).collect();
    let ids: BTreeSet<u64> =
        configured.into_iter().chain(before.voters).chain([before.id]).collect();
    let requested: Vec<_> = ids.into_iter().map(|id| row(controller, id)).collect();
    let (commit, rows) = join(quorum::confirm(controller), join_all(requested)).await;
    let cluster_version = controller.locked().cluster().version();
    Controllers { cluster_version, ..summarize(&status(controller), commit, rows) }
}

/// The Raft status. A controller without a state knows the voters only from its files.
fn status<E: Env>(controller: &Controller<E>) -> Status {
    let mut status = controller.raft().status();
    if status.voters.is_empty() {
        status.voters = controller.setup().files().members().iter().map(|it| it.id).collect();
    }
    status
}

/// Describes this controller.
pub(super) fn own<E: Env>(controller: &Controller<E>) -> ControllerRow {
    let status = controller.raft().status();
    ControllerRow {
        role: role_name(&status).to_owned(),
        term: Some(flurm_raft::term_in_epoch(status.term)),
        last_log: Some(status.last_log.unwrap_or(0)),
        applied: Some(status.applied.unwrap_or(0)),
        version: Some(controller.executable().running().version.clone()),
        ..ControllerRow::default()
    }
}

async fn row<E: Env>(controller: &Controller<E>, id: u64) -> ControllerRow {
    let row = if id == controller.raft().status().id {
        own(controller)
    } else {
        let request = super::request(controller.setup().slurm_uid(), &Query::Controllers);
        let answer = controller.raft().forward(id, request.encode(), ANSWER_MAX).await;
        decode(answer.ok().as_deref())
    };
    ControllerRow { id, name: controller.name_of(id), ..row }
}

fn decode(answer: Option<&[u8]>) -> ControllerRow {
    let without = |role: &str| ControllerRow { role: role.to_owned(), ..ControllerRow::default() };
    match answer.map(codec::decode) {
        None => without("unreachable"),
        Some(Ok(ForwardedAnswer::Reply { body, .. })) => {
            super::decode(&body).unwrap_or_else(|_| without("unknown"))
        }
        Some(_) => without("unknown"),
    }
}

/// `commit` is the index with which the leader has confirmed its quorum.
fn summarize(status: &Status, commit: Option<u64>, mut rows: Vec<ControllerRow>) -> Controllers {
    let applied_max = rows.iter().filter_map(|row| row.applied).max().unwrap_or(0);
    for row in &mut rows {
        row.is_voter = status.voters.contains(&row.id);
        row.lag = row.applied.map(|applied| applied_max - applied);
    }
    let name = |id: u64| rows.iter().find(|row| row.id == id).map(|row| row.name.clone());
    Controllers {
        answered_by: name(status.id).unwrap_or_default(),
        leader: commit.and(status.leader).and_then(|leader| name(leader.id)),
        has_quorum: commit.is_some(),
        quorum: status.voters.len() / 2 + 1,
        commit,
        cluster_version: 0,
        rows,
    }
}
