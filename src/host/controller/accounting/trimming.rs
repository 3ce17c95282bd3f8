//! The leader's part of embedded accounting: trims the outbox, follows the catalog, and purges.

use std::time::Duration;

use flurm_dbd::replication::{self, TrimDelay};
use flurm_model::{Cluster, OUTBOX_BYTES_MAX, OutboxAct, Queue, Storage};
use flurm_rt::{AsyncRuntime, Clock, Env};

use super::embedded::Embedded;
use super::{Outage, peer, policy, propose, storage, window};
use crate::controller::state::Controller;
use crate::dbd::archive;

/// Interval between rounds, and the same while the backlog exceeds [`BUSY_BACKLOG`].
const INTERVAL: Duration = Duration::from_millis(500);
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const BUSY_BACKLOG: usize = 1_000;
/// Time from an election to the first purge, and between purges.
const PURGE_DELAY: Duration = Duration::from_secs(60);
const PURGE_INTERVAL: Duration = Duration::from_secs(3_600);
/// Interval between checks of the catalog, which commits announce as well.
const POLICY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until `term` ends or the storage is no longer embedded.
pub(super) async fn run<E: Env>(controller: &Controller<E>, term: u64) {
    let background = futures_util::future::join(follow_catalog(controller), purge(controller));
    E::Rt::select2(Box::pin(trim(controller, term)), Box::pin(background)).await;
}

async fn trim<E: Env>(controller: &Controller<E>, term: u64) {
    // Trimming lags by a round, so that a healthy follower need not recover from a peer.
    let (mut stored_before, mut is_first) = (0, true);
    let mut delay = TrimDelay::default();
    while controller.leading() == Some(term) && storage(controller) == Storage::Embedded {
        let before = window(controller.locked().cluster());
        let is_busy =
            controller.locked().cluster().outbox(Queue::Accounting).backlog() > BUSY_BACKLOG;
        if std::mem::take(&mut is_first) || before.trimmed < before.last {
            let cursors = peer::cursors(controller, &controller.raft().status().voters).await;
            let is_any_ahead =
                |window| cursors.iter().flatten().any(|it| replication::is_ahead(*it, window));
            // A follower can store a committed entry before the leader has applied it. That must
            // not restart the outbox, which drops the writes that no store has yet.
            let current = window(controller.locked().cluster());
            let is_confirmed =
                is_any_ahead(current) && controller.raft().read_barrier().await.is_ok();
            let window = window(controller.locked().cluster());
            let stored = replication::stored_by_majority(window, &cursors);
            let limit = delay.limit(controller.env().clock().monotonic(), window, &cursors);
            let may_wait = has_room(controller.locked().cluster(), limit, stored);
            let limit = if may_wait { limit } else { stored };
            let through = std::mem::replace(&mut stored_before, stored).min(limit);
            let act = match is_any_ahead(window) {
                true if !is_confirmed => {
                    is_first = true;
                    None
                }
                true => Some(OutboxAct::Restart { epoch: window.epoch }),
                false if through <= window.trimmed => None,
                false => {
                    Some(OutboxAct::Trim { queue: Queue::Accounting, epoch: window.epoch, through })
                }
            };
            if let Some(act) = act {
                // The next round repeats a proposal that fails.
                let _ = propose(controller, act).await;
            }
        }
        E::Rt::sleep(if is_busy { BUSY_INTERVAL } else { INTERVAL }).await;
    }
}

/// Whether the outbox can keep the entries after `from` and up to `through` for a slow store. A full
/// one would discard new records.
fn has_room(cluster: &Cluster, from: u64, through: u64) -> bool {
    let outbox = cluster.outbox(Queue::Accounting);
    let kept = outbox.after(from).take_while(|(number, _)| *number <= through);
    outbox.backlog() < cluster.settings().recording.backlog_max as usize / 2
        && kept.map(|(_, record)| record.bytes()).sum::<u64>() <= OUTBOX_BYTES_MAX / 16
}

/// Puts the catalog in force after an election or a reconfiguration, and after a commit whose
/// session could not ask for that.
async fn follow_catalog<E: Env>(controller: &Controller<E>) {
    const SUBJECT: &str = "updating the associations";
    let mut outage = Outage::default();
    loop {
        match policy::enforce_embedded(controller).await {
            Ok(()) => outage.end(SUBJECT),
            Err(error) => outage.fail(SUBJECT, error.to_string()),
        }
        E::Rt::sleep(POLICY_INTERVAL).await;
    }
}

async fn purge<E: Env>(controller: &Controller<E>) {
    E::Rt::sleep(PURGE_DELAY).await;
    loop {
        if let Err(refusal) = archive::enforce_retention(&Embedded(controller.clone())).await {
            tracing::error!("could not archive and purge old accounting records: {refusal}");
        }
        E::Rt::sleep(PURGE_INTERVAL).await;
    }
}
