//! The log as the rest of the controller sees it: proposals get a stamp and a final result, and a
//! replica leads only once its state is final.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use flurm_base::{BoxError, Span, codec};
use flurm_model::Stamp;
use flurm_raft::{
    ApplyProgress, ForwardError, ForwardHandler, Leader, Member, MembershipPhase, OrderedLog,
    Pending, ProposeError, ReadError, Reply, Statistics, Status, StatusWatch, Steered,
    SyncObserver,
};
use flurm_rt::{AsyncRuntime, Env};
use futures_util::lock::Mutex;

use super::position::{Position, SharedPosition};
use super::stall::{PANICKED, WAITING};
use super::{Replica, isolate};

/// How long a proposal or a read waits for the end of a stall.
const STALL_WAIT_MAX: Duration = Duration::from_secs(10);

/// [`OrderedLog::propose`] or [`OrderedLog::propose_deferrable`].
type Propose<E> = for<'a> fn(
    &'a (dyn OrderedLog<E> + 'static),
    Vec<u8>,
) -> Pending<'a, Result<Reply, ProposeError>>;

/// Corrects Raft's status by the replica's position.
struct View {
    position: SharedPosition,
    /// The last term in which this replica has led with a final state. A later stall does not end
    /// its leadership: that is at an entry of its own, which it discards.
    led: AtomicU64,
}

impl View {
    fn may_lead(&self, term: u64) -> bool {
        if self.led.load(Ordering::Acquire) != term && self.position.get().is_final() {
            self.led.fetch_max(term, Ordering::AcqRel);
        }
        self.led.load(Ordering::Acquire) == term
    }

    fn correct(&self, status: &mut Status) {
        status.ready = status.leading().is_some_and(|term| self.may_lead(term));
        status.applied = status.applied.map(|applied| self.position.get().clamp(applied));
    }
}

/// An [`OrderedLog`] over a [`Replica`] that can stall.
pub(crate) struct StampedLog<E: Env> {
    log: Arc<dyn OrderedLog<E>>,
    view: Arc<View>,
    build: u64,
    /// Held while a command is proposed again. Those go one at a time and new ones wait, so that a
    /// series of panics cannot starve them. Each holds a reference.
    lock: Arc<Mutex<()>>,
}

impl<E: Env> StampedLog<E> {
    pub(crate) fn new(log: Arc<dyn OrderedLog<E>>, replica: &RwLock<Replica>) -> Self {
        let replica = replica.read().unwrap_or_else(PoisonError::into_inner);
        let view = View { position: replica.containment.published.clone(), led: AtomicU64::new(0) };
        Self { log, view: Arc::new(view), build: replica.containment.build, lock: Arc::default() }
    }

    /// Waits for a position that satisfies `wanted`; `None` if this replica stops leading first.
    async fn wait(&self, wanted: impl Fn(&Position) -> bool + Send + Sync) -> Option<Position> {
        let position = || Some(self.view.position.get()).filter(&wanted);
        if let Some(position) = position() {
            return Some(position);
        }
        let mut watch = self.log.watch();
        let is_elected = |now: Status| now.leader.is_some_and(|leader| leader.id == now.id);
        let waiting = async {
            while is_elected(watch.current()) {
                if let Some(position) = position() {
                    return Some(position);
                }
                watch.changed().await.then_some(())?;
            }
            None
        };
        E::Rt::timeout(STALL_WAIT_MAX, Box::pin(waiting)).await.ok()?
    }

    /// Proposes a command in `term`. Returns `None` if it was discarded for another's panic.
    async fn attempt(
        &self,
        term: u64,
        command: &[u8],
        propose: Propose<E>,
    ) -> Result<Option<Reply>, ProposeError> {
        let position = self.wait(|now| now.stall.is_none()).await;
        let position = position.filter(|_| self.leading() == Some(term));
        let applied = position.ok_or(ProposeError::NotLeader { leader: None })?.applied;
        let reply = propose(&*self.log, Stamp::new(applied, self.build).attach(command)).await?;
        if reply.term != term {
            return Err(ProposeError::Unknown);
        }
        if reply.bytes != PANICKED && reply.bytes != WAITING {
            return Ok(Some(reply));
        }
        // A later leader may let the entry stand. This replica then needs a copy of its state,
        // which begins a generation.
        let ended = self.wait(|now| reply.index < now.applied).await;
        if ended.map(|it| it.generation) != position.map(|it| it.generation) {
            return Err(ProposeError::Unknown);
        }
        let bytes = codec::encode(&isolate::discarded());
        Ok((reply.bytes == PANICKED).then_some(Reply { bytes, ..reply }))
    }

    async fn propose_stamped(
        &self,
        command: Vec<u8>,
        propose: Propose<E>,
    ) -> Result<Reply, ProposeError> {
        if !self.view.position.get().has_stamps {
            return propose(&*self.log, command).await;
        }
        let term = self.leading().ok_or(ProposeError::NotLeader { leader: None })?;
        if Arc::strong_count(&self.lock) > 1 {
            drop(self.lock.lock().await);
        }
        if let Some(reply) = self.attempt(term, &command, propose).await? {
            return Ok(reply);
        }
        flurm_base::sometimes!("a command behind a panic was proposed again");
        let lock = Arc::clone(&self.lock);
        let _guard = lock.lock().await;
        loop {
            if let Some(reply) = self.attempt(term, &command, OrderedLog::propose).await? {
                return Ok(reply);
            }
        }
    }
}

impl<E: Env> OrderedLog<E> for StampedLog<E> {
    fn propose(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>> {
        Box::pin(self.propose_stamped(command, OrderedLog::propose))
    }

    fn propose_deferrable(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>> {
        Box::pin(self.propose_stamped(command, OrderedLog::propose_deferrable))
    }

    /// The entries up to the returned index are final, or discarded by one of them.
    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>> {
        Box::pin(async {
            let index = self.log.read_barrier().await?;
            let position = self.wait(Position::is_final).await.ok_or(ReadError::NoQuorum)?;
            Ok(index.max(position.discarded))
        })
    }

    fn status(&self) -> Status {
        let mut status = self.log.status();
        self.view.correct(&mut status);
        status
    }

    fn leading(&self) -> Option<u64> {
        self.log.leading().filter(|term| self.view.may_lead(*term))
    }

    fn watch(&self) -> StatusWatch<E> {
        let view = Arc::clone(&self.view);
        self.log.watch().map(move |status| view.correct(status))
    }

    fn apply_progress(&self) -> ApplyProgress {
        let progress = self.log.apply_progress();
        ApplyProgress { applied: self.view.position.get().clamp(progress.applied), ..progress }
    }

    fn has_recent_quorum(&self) -> bool {
        self.log.has_recent_quorum()
    }

    fn leader(&self) -> Option<Leader> {
        self.log.leader()
    }

    fn on_forward(&self, handler: ForwardHandler) {
        self.log.on_forward(handler);
    }

    fn forward(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Pending<'_, Result<Vec<u8>, ForwardError>> {
        self.log.forward(peer, request, wait)
    }

    fn membership_phase(&self) -> MembershipPhase {
        self.log.membership_phase()
    }

    fn reaches(&self, peer: u64) -> bool {
        self.log.reaches(peer)
    }

    fn relocate(&self, peer: u64, addr: SocketAddr) {
        self.log.relocate(peer, addr);
    }

    fn transfer_leadership(&self, to: u64) -> Pending<'_, ()> {
        self.log.transfer_leadership(to)
    }

    fn may_become(&self, wanted: &[Member]) -> Result<(), BoxError> {
        self.log.may_become(wanted)
    }

    fn steer(&self, wanted: Vec<Member>) -> Pending<'_, Steered> {
        self.log.steer(wanted)
    }

    fn doubt_membership(&self) {
        self.log.doubt_membership();
    }

    fn request_snapshot(&self) -> Pending<'_, ()> {
        self.log.request_snapshot()
    }

    fn check_liveness(&self) -> Pending<'_, ()> {
        self.log.check_liveness()
    }

    fn statistics(&self) -> Statistics {
        self.log.statistics()
    }

    fn on_sync(&self, observer: SyncObserver) {
        self.log.on_sync(observer);
    }

    fn shutdown(&self) -> Pending<'_, ()> {
        self.log.shutdown()
    }
}
