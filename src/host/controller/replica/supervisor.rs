//! Ends a stall: a leader discards the entry or hands over, and a follower copies the leader's state.

use std::sync::{Arc, RwLock};
use std::time::Duration;

use flurm_base::Span;
use flurm_model::{ClusterAct, Operation, Stamp};
use flurm_raft::{OrderedLog, Status};
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::join_all;

use super::Replica;
use super::peer::{self, Report};
use super::position::{Position, Stall};
use crate::controller::state::Controller;

/// How long a follower waits for a discard, and the pause between other attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Interval between log lines about a stall that lasts.
const LOG_INTERVAL: Span = Span::secs(10);

/// A stalled leader's decision on an entry of an earlier term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Discard,
    /// This voter has applied the entry.
    HandOver(u64),
    Wait,
}

/// Decides from the `reports` of the other voters that answered.
pub(super) fn decide(own: Stall, confirmed: u64, reports: &[(u64, Report)]) -> Decision {
    let furthest = reports.iter().max_by_key(|(_, report)| report.applied);
    if let Some((id, _)) = furthest.filter(|(_, report)| own.index <= report.applied) {
        return Decision::HandOver(*id);
    }
    let mut stalls = reports.iter().filter_map(|(_, report)| report.stall).chain([own]);
    let has_witness = stalls.any(|stall| stall.index == own.index && stall.is_witness);
    match confirmed < own.index && has_witness {
        true => Decision::Discard,
        false => Decision::Wait,
    }
}

/// The task of one controller.
pub(crate) struct Supervisor<E: Env> {
    pub(crate) controller: Controller<E>,
    /// The log below the [`super::log::StampedLog`].
    pub(crate) log: Arc<dyn OrderedLog<E>>,
    pub(crate) replica: Arc<RwLock<Replica>>,
}

impl<E: Env> Supervisor<E> {
    /// Runs until Raft stops. It sleeps while the state is final.
    pub(crate) async fn run(self) {
        let wake = self.controller.locked().containment.supervisor.clone();
        let (mut watch, mut repairs, mut logged) = (self.log.watch(), 0, None);
        loop {
            // In this order, the position covers every entry that the status counts as applied.
            let (status, position) = (watch.current(), self.position());
            let now_repairs = self.controller.locked().containment.repairs;
            if status.stopped.is_some() {
                return;
            } else if let Some(stall) = position.stall {
                self.report(stall, &mut logged);
                if !self.resolve(&status, position, stall).await {
                    let _ = E::Rt::timeout(RETRY_PAUSE, Box::pin(watch.changed())).await;
                }
            } else if std::mem::replace(&mut repairs, now_repairs) != now_repairs {
                self.log.request_snapshot().await;
            } else if position.is_final() {
                wake.notified().await;
            } else if status.leading().is_some() {
                self.commit(position, ClusterAct::Confirm).await;
            } else if !watch.changed().await {
                return;
            }
        }
    }

    fn position(&self) -> Position {
        self.controller.locked().containment.position
    }

    /// Logs a stall that lasts. `logged` is its index, and when it was first seen or last logged.
    fn report(&self, Stall { index, .. }: Stall, logged: &mut Option<(u64, Span)>) {
        let now = self.controller.env().clock().monotonic();
        match logged.filter(|(stalled, _)| *stalled == index) {
            Some((_, at)) if now < at + LOG_INTERVAL => return,
            Some(_) => tracing::error!(
                "stalled at log entry {index}, which may have been acknowledged: start the other \
                 controllers, or one of the build that wrote the entry; as a last resort run \
                 `flurm recover --skip-entry {index}`"
            ),
            None => {}
        }
        *logged = Some((index, now));
    }

    /// Makes one attempt. Returns false if the entries in flight must be applied first.
    async fn resolve(&self, status: &Status, position: Position, stall: Stall) -> bool {
        let Some(term) = status.leading() else {
            self.follow(stall).await;
            return true;
        };
        let Some(last) = status.applied.filter(|_| status.applied == status.last_log) else {
            return false;
        };
        // This process has been the only leader since an entry of its own term, and did not act on it.
        let decision = match stall.term == term && position.confirmed < stall.index {
            true => Decision::Discard,
            false => decide(stall, position.confirmed, &self.collect_reports(status).await),
        };
        match decision {
            Decision::Discard => {
                flurm_base::sometimes!("a leader discarded an entry on which apply panicked");
                flurm_base::sometimes!(stall.term < term, "a leader discarded an inherited entry");
                self.commit(position, ClusterAct::Discard { first: stall.index, last }).await;
            }
            Decision::HandOver(to) => {
                flurm_base::sometimes!("a stalled leader handed over");
                let index = stall.index;
                tracing::warn!(
                    "transferring leadership to Id {to}, which has applied entry {index}"
                );
                self.log.transfer_leadership(to).await;
                E::Rt::sleep(RETRY_PAUSE).await;
            }
            Decision::Wait => E::Rt::sleep(RETRY_PAUSE).await,
        }
        true
    }

    async fn collect_reports(&self, status: &Status) -> Vec<(u64, Report)> {
        let others: Vec<u64> =
            status.voters.iter().copied().filter(|id| *id != status.id).collect();
        let requested: Vec<_> =
            others.iter().map(|id| peer::report(&self.controller, *id)).collect();
        let answers = join_all(requested).await;
        others.into_iter().zip(answers).filter_map(|(id, report)| Some((id, report?))).collect()
    }

    /// Commits `act`, and waits until the status shows it.
    async fn commit(&self, position: Position, act: ClusterAct) {
        let command = Operation::OfCluster { act }.at(self.controller.env().clock().wall());
        let entry = {
            let replica = self.controller.locked();
            let bytes = command.encode_for(replica.cluster()).expect("the cluster has stamps");
            Stamp::new(position.applied, replica.containment.build).attach(&bytes)
        };
        match self.log.propose(entry).await {
            Ok(reply) => drop(self.log.watch().until(|now| Some(reply.index) <= now.applied).await),
            Err(_) => E::Rt::sleep(RETRY_PAUSE).await,
        }
    }

    /// Copies the leader's state, unless the entry is discarded soon.
    async fn follow(&self, stall: Stall) {
        E::Rt::sleep(RETRY_PAUSE).await;
        let status = self.log.status();
        let leader = status.leader.filter(|leader| leader.id != status.id);
        let Some(leader) = leader.filter(|_| self.position().stall == Some(stall)) else { return };
        // A follower that lags may find a discard further on.
        let Some(report) = peer::report(&self.controller, leader.id).await else { return };
        if !self.reaches(report.applied).await || self.position().stall != Some(stall) {
            return;
        }
        let Some((index, cluster)) = peer::copy(&self.controller, leader.id).await else { return };
        if !self.reaches(index).await {
            return;
        }
        let replica = Arc::clone(&self.replica);
        let install = move || {
            let old = replica.write().ok()?.install_copy(index, cluster);
            old.map(drop)
        };
        if let Ok(Some(())) = E::Rt::spawn_blocking(install).await {
            flurm_base::sometimes!("a stalled follower copied the leader's state");
            tracing::error!(
                "installed the leader's state, because this build cannot apply log entry {}; \
                 install the leader's build",
                stall.index
            );
        }
    }

    /// Waits until Raft has passed the entry `index` to the replica.
    async fn reaches(&self, index: u64) -> bool {
        let mut watch = self.log.watch();
        let reached = Box::pin(watch.until(|now| Some(index) <= now.applied));
        matches!(E::Rt::timeout(LOG_INTERVAL.duration(), reached).await, Ok(Some(_)))
    }
}
