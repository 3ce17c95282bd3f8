//! Records leadership claims, acknowledged proposals and answered reads, which the model checker
//! validates against `tla/Failover/FailoverHistory.tla`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{BoxError, Span};
use flurm_raft::{
    ForwardError, ForwardHandler, Leader, Member, OrderedLog, Pending, ProposeError, ReadError,
    Reply, Status, StatusWatch, Steered,
};
use flurm_rt::Env;
use flurm_tla::LogEvent;

use crate::preconditions::reads;
use crate::steps::seen;

/// Returns the term in which a member claims leadership.
type Belief = Box<dyn Fn() -> Option<u64>>;
/// Returns the index that a member has applied, unless it does not run.
type Progress = Box<dyn Fn() -> Option<u64>>;

thread_local! {
    static APPLIED: RefCell<BTreeMap<u64, Progress>> = const { RefCell::new(BTreeMap::new()) };
    static BELIEFS: RefCell<BTreeMap<u64, Belief>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the term in which `member` claims leadership.
pub(crate) fn term_led_by(member: u64) -> Option<u64> {
    BELIEFS.with_borrow(|beliefs| beliefs.get(&member)?())
}

/// The last index that `member` has applied, unless it does not run.
pub(crate) fn applied_by(member: u64) -> Option<u64> {
    APPLIED.with_borrow(|members| members.get(&member)?())
}

/// Wraps a member's log and records the calls to it.
pub(crate) struct WatchedLog<E: Env> {
    member: u64,
    /// The first member of its cluster.
    first: u64,
    log: Arc<dyn OrderedLog<E>>,
}

impl<E: Env> WatchedLog<E> {
    /// `member` is unique in the world, and `id` in its cluster.
    pub(crate) fn new(member: u64, id: u64, log: Arc<dyn OrderedLog<E>>) -> Self {
        let held = Arc::downgrade(&log);
        let belief = Box::new(move || {
            let leader = held.upgrade()?.leader()?;
            (leader.id == id).then_some(leader.term)
        });
        BELIEFS.with_borrow_mut(|beliefs| beliefs.insert(member, belief));
        let held = Arc::downgrade(&log);
        let progress = Box::new(move || held.upgrade()?.status().applied);
        APPLIED.with_borrow_mut(|members| members.insert(member, progress));
        Self { member, first: member + 1 - id, log }
    }

    /// Records a leadership claim of this member.
    fn note_belief(&self, leader: Option<Leader>) {
        if let Some(leader) = leader.filter(|leader| leader.id == self.member) {
            seen(LogEvent::Leads { member: self.member, term: leader.term });
        }
    }
}

type Proposal<'a> = Pending<'a, Result<Reply, ProposeError>>;

impl<E: Env> WatchedLog<E> {
    fn watch_proposal<'a>(
        &'a self,
        proposal: impl FnOnce() -> Proposal<'a> + Send + 'a,
    ) -> Proposal<'a> {
        self.note_belief(self.log.leader());
        Box::pin(async move {
            let answer = proposal().await;
            if let Ok(reply) = &answer {
                seen(LogEvent::Acknowledged { member: self.member, index: reply.index });
                reads::note_acknowledgement(self.first, reply.index);
            }
            answer
        })
    }
}

impl<E: Env> OrderedLog<E> for WatchedLog<E> {
    fn propose(&self, command: Vec<u8>) -> Proposal<'_> {
        self.watch_proposal(|| self.log.propose(command))
    }

    fn propose_deferrable(&self, command: Vec<u8>) -> Proposal<'_> {
        self.watch_proposal(|| self.log.propose_deferrable(command))
    }

    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>> {
        self.note_belief(self.log.leader());
        let read = seen(LogEvent::Asked { member: self.member });
        let needed = reads::begin(self.first);
        Box::pin(async move {
            let answer = self.log.read_barrier().await;
            if let Ok(index) = &answer
                && (*index < needed || read.is_some())
            {
                let index = self.log.status().applied.unwrap_or(0).max(*index);
                reads::check_answer(self.member, index, needed);
                read.and_then(|read| seen(LogEvent::Answered { member: self.member, read, index }));
            }
            answer
        })
    }

    fn has_recent_quorum(&self) -> bool {
        self.log.has_recent_quorum()
    }

    fn leader(&self) -> Option<Leader> {
        let leader = self.log.leader();
        self.note_belief(leader);
        leader
    }

    fn status(&self) -> Status {
        self.log.status()
    }

    fn leading(&self) -> Option<u64> {
        let term = self.log.leading();
        self.note_belief(term.map(|term| Leader { id: self.member, term }));
        term
    }

    fn watch(&self) -> StatusWatch<E> {
        self.log.watch()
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

    fn reaches(&self, peer: u64) -> bool {
        self.log.reaches(peer)
    }

    fn relocate(&self, peer: u64, addr: std::net::SocketAddr) {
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

    fn shutdown(&self) -> Pending<'_, ()> {
        self.log.shutdown()
    }
}
