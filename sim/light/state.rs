//! Persistent and volatile state of a light member.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::task::Waker;

use flurm_raft::{ForwardHandler, Leader, ProposeError, ReadError, Reply, Role, Status};
use flurm_tla::LogEvent;

use super::entries::{Entries, Entry, Position, Snapshot};
use crate::steps::seen;
use crate::world::{MachineId, Nanos};

/// Completion callback of a proposal.
pub(super) type Promise = Box<dyn FnOnce(Result<Reply, ProposeError>)>;
/// Completion callback of a read barrier.
pub(super) type ReadPromise = Box<dyn FnOnce(Result<u64, ReadError>)>;

/// Callbacks to a member's state machine and status channel.
pub(super) trait Hooks {
    /// Applies a command.
    fn apply(&self, index: u64, term: u64, command: &[u8]) -> Vec<u8>;
    /// Serializes the state.
    fn snapshot(&self) -> Vec<u8>;
    /// Replaces the whole state with that after the entry `index`.
    fn restore(&self, index: u64, state: &[u8]);
    /// Publishes the status.
    fn publish(&self, status: Status);
}

/// A request that another member forwarded.
pub(super) struct Forwarded {
    pub(super) from: u64,
    pub(super) request: Vec<u8>,
    pub(super) reply: Box<dyn FnOnce(Vec<u8>) + Send>,
}

/// Timing and compaction settings.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) election_min: Nanos,
    pub(super) election_max: Nanos,
    pub(super) snapshot_every: u64,
    pub(super) keep_behind: u64,
    pub(super) read_wait: Nanos,
}

/// The leader's replication state for one follower.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// Raft's match index.
    pub(super) stored: u64,
    /// Raft's next index.
    pub(super) next: u64,
    /// The commit index last sent.
    pub(super) commit_sent: u64,
    /// An append is in flight.
    pub(super) busy: bool,
    /// The follower has replied in this term.
    pub(super) follows: bool,
}

/// Volatile state, lost when the process exits.
pub(super) struct Incarnation {
    /// Incarnation number.
    pub(super) number: u64,
    pub(super) hooks: Rc<dyn Hooks>,
    pub(super) settings: Settings,
    pub(super) leader: Option<Leader>,
    pub(super) commit: u64,
    pub(super) applied: u64,
    pub(super) progress: BTreeMap<u64, Progress>,
    pub(super) waiting: BTreeMap<u64, Promise>,
    pub(super) syncing: bool,
    /// Until this time, heartbeats count as missed.
    pub(super) suspects_until: Nanos,
    /// Last observed delay of the link from the leader.
    pub(super) delay_seen: Nanos,
    /// An election is scheduled or in progress.
    pub(super) campaigning: bool,
    pub(super) stopped: Option<String>,
    pub(super) published: Option<Status>,
    pub(super) handler: Option<ForwardHandler>,
    pub(super) inbox: VecDeque<Forwarded>,
    pub(super) inbox_waker: Option<Waker>,
}

/// Progress of rejoining after a disk loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RejoinState {
    /// Neither votes nor follows until it has contacted all other members.
    Shut,
    /// Follows leaders of `term` or later, but does not vote until it has applied `upto`.
    Follows { term: u64, upto: u64 },
    /// A full voter.
    Full,
}

/// A member.
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) machine: MachineId,
    /// The current term; persisted before any reply.
    pub(super) term: u64,
    pub(super) entries: Entries,
    /// Last durable index.
    pub(super) synced: u64,
    pub(super) snapshot: Option<Rc<Snapshot>>,
    pub(super) rejoin: RejoinState,
    /// The machine's boot count at the last start.
    pub(super) boots: u32,
    pub(super) lives: u64,
    pub(super) life: Option<Incarnation>,
}

impl Member {
    /// Creates a member that has never run.
    pub(super) fn new(id: u64, machine: MachineId) -> Self {
        Self {
            id,
            machine,
            term: 0,
            entries: Entries::default(),
            synced: 0,
            snapshot: None,
            rejoin: RejoinState::Full,
            boots: 0,
            lives: 0,
            life: None,
        }
    }

    /// Returns the volatile state if incarnation `number` is still running.
    pub(super) fn life(&mut self, number: u64) -> Option<&mut Incarnation> {
        self.life.as_mut().filter(|life| life.number == number)
    }

    /// The term in which this member considers itself leader.
    pub(super) fn leads(&self) -> Option<u64> {
        let leader = self.life.as_ref()?.leader?;
        (leader.id == self.id).then_some(leader.term)
    }

    /// The number of the running incarnation.
    pub(super) fn number(&self) -> Option<u64> {
        self.life.as_ref().map(|life| life.number)
    }

    /// Adds an entry at the end.
    pub(super) fn push(&mut self, term: u64, command: Option<Vec<u8>>) -> u64 {
        self.entries.push(Rc::new(Entry { term, command }));
        self.entries.last_index()
    }

    /// Adopts a later term. A leader steps down, and the outcome of its pending proposals is
    /// unknown.
    pub(super) fn observe_term(&mut self, term: u64) {
        if term <= self.term {
            return;
        }
        self.term = term;
        if self.leads().is_some() {
            flurm_base::sometimes!("a light leader was deposed");
        }
        if let Some(life) = &mut self.life {
            life.leader = None;
            life.progress.clear();
            for (_, promise) in std::mem::take(&mut life.waiting) {
                promise(Err(ProposeError::Unknown));
            }
        }
    }

    /// Applies committed entries and completes local proposals.
    pub(super) fn apply(&mut self) {
        let Self { id, entries, life: Some(life), .. } = self else { return };
        while life.applied < life.commit {
            let index = life.applied + 1;
            let entry = entries.get(index).expect("unapplied entries are in the log");
            life.applied = index;
            let Some(command) = &entry.command else {
                seen(LogEvent::Began { member: *id, index, term: entry.term });
                continue;
            };
            let bytes = life.hooks.apply(index, entry.term, command);
            if let Some(promise) = life.waiting.remove(&index) {
                promise(Ok(Reply { index, term: entry.term, bytes }));
            }
        }
        self.compact();
    }

    /// Takes a snapshot when one is due, and purges old entries.
    fn compact(&mut self) {
        let Self { entries, life: Some(life), snapshot, synced, .. } = self else { return };
        let last = snapshot.as_ref().map_or(0, |snapshot| snapshot.at.index);
        if life.applied < last + life.settings.snapshot_every {
            return;
        }
        let term = entries.term_at(life.applied).expect("the applied entry has a term");
        let at = Position { index: life.applied, term };
        *snapshot = Some(Rc::new(Snapshot { at, state: life.hooks.snapshot() }));
        // A leader can apply what only its followers have synced. The snapshot makes it durable.
        *synced = (*synced).max(at.index);
        entries.purge(life.applied.saturating_sub(life.settings.keep_behind));
    }

    /// Installs a snapshot from the leader.
    pub(super) fn install(&mut self, from: &Rc<Snapshot>) {
        let Self { entries, life: Some(life), snapshot, synced, .. } = self else { return };
        if from.at.index <= life.commit {
            return;
        }
        life.hooks.restore(from.at.index, &from.state);
        life.commit = from.at.index;
        life.applied = from.at.index;
        if entries.term_at(from.at.index) == Some(from.at.term) {
            entries.purge(from.at.index);
        } else {
            entries.reset(from.at);
        }
        *synced = (*synced).max(from.at.index);
        *snapshot = Some(Rc::clone(from));
    }

    /// Publishes the status if it changed.
    pub(super) fn publish(&mut self, voters: &[u64]) {
        let leads = self.leads();
        let Self { id, entries, life: Some(life), rejoin, snapshot, term, .. } = self else {
            return;
        };
        let role = match (leads, *rejoin) {
            (Some(_), _) => Role::Leader,
            (None, RejoinState::Full) => Role::Follower,
            (None, RejoinState::Shut | RejoinState::Follows { .. }) => Role::Learner,
        };
        let index = |index: u64| (index > 0).then_some(index);
        let status = Status {
            id: *id,
            role,
            term: *term,
            leader: life.leader,
            ready: leads.is_some() && entries.term_at(life.applied) == leads,
            last_log: index(entries.last_index()),
            committed: index(life.commit),
            applied: index(life.applied),
            snapshot: snapshot.as_ref().map(|snapshot| snapshot.at.index),
            purged: index(entries.before().index),
            voters: voters.to_vec(),
            stopped: life.stopped.clone(),
            dismissed: false,
        };
        if life.published.as_ref() != Some(&status) {
            life.published = Some(status.clone());
            life.hooks.publish(status);
        }
    }
}
