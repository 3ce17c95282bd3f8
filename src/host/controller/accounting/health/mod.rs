//! Detects that the embedded store is full, failing or damaged, and makes its controller step aside.
//!
//! A controller steps aside only for a peer whose store is healthy. It then closes the accounting
//! port, fails `/readyz`, and neither keeps nor accepts leadership. Without such a peer it only
//! reports the fault, and does what its store still can.

mod monitor;
mod observed;
mod scrub;
mod symptoms;

use flurm_dbd::replication::{self, Cursor, Next};
use flurm_rt::{Env, WatchReceiver};
use futures_util::future::{join, join_all};

use super::peer::{self, Answer, CURSOR_WAIT, Question};
use super::{Accounting, window};
use crate::controller::state::Controller;

pub(super) use observed::open;
pub(crate) use symptoms::Fault;
pub(super) use symptoms::Symptoms;

/// Watches the store. Never returns.
pub(super) async fn run<E: Env>(controller: &Controller<E>) {
    join(monitor::run(controller), scrub::run(controller)).await;
}

impl<E: Env> Accounting<E> {
    /// The fault of the embedded store, if there is one.
    pub(crate) fn fault(&self) -> Option<Fault> {
        self.symptoms.fault()
    }

    /// Whether the store has a fault, and that of a peer has none.
    pub(crate) fn stands_aside(&self) -> bool {
        self.fault().is_some() && self.lock().has_healthy_peer
    }

    /// The store's cursor, if it has had no fault lately.
    pub(super) fn healthy_cursor(&self) -> Option<Cursor> {
        let cursor = self.progress.borrow_watched().cursor;
        cursor.filter(|_| self.symptoms.is_healthy())
    }
}

/// Returns the other voters that have a healthy store, with its cursor.
pub(super) async fn healthy_peers<E: Env>(controller: &Controller<E>) -> Vec<(u64, Cursor)> {
    let status = controller.raft().status();
    let others = status.voters.iter().filter(|id| **id != status.id);
    let requested: Vec<_> = others.map(|id| ask(controller, *id)).collect();
    join_all(requested).await.into_iter().flatten().collect()
}

async fn ask<E: Env>(controller: &Controller<E>, id: u64) -> Option<(u64, Cursor)> {
    let window = window(controller.locked().cluster());
    let Answer::Cursor(cursor) = peer::ask(controller, id, Question::Health, CURSOR_WAIT).await?
    else {
        return None;
    };
    // A peer that is still replaying its log does not know that it lacks trimmed entries.
    (replication::next(cursor, window) != Next::Recover).then_some((id, cursor))
}
