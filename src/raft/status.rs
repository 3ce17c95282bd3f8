//! A member's observable status, derived from openraft's metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use flurm_rt::{AsyncRuntime, Env, Watch, WatchReceiver, WatchSender};
use openraft::{RaftMetrics, ServerState};

use crate::applier::Progress;
use crate::config::Config;
use crate::machine::StateMachine;
use crate::membership::rejoin_guard::RejoinGuard;
use crate::statistics::LastSeen;
use crate::storage::store::Store;
use crate::transport::link::StopWatch;
use crate::transport::links::Links;
use crate::transport::server::Raft;
use crate::types::TC;

/// A leader and the term it leads. No other member ever leads the same term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leader {
    /// Member id.
    pub id: u64,
    /// Its term.
    pub term: u64,
}

/// A member's current Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Not a voter (yet).
    Learner,
    /// Follows a leader, or waits for one.
    Follower,
    /// Is requesting votes.
    Candidate,
    /// Won the election for its term.
    Leader,
}

/// One member's view of the cluster. It may be stale, but is never ahead of events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// This member.
    pub id: u64,
    /// Current role.
    pub role: Role,
    /// Newest term seen.
    pub term: u64,
    /// The leader known to this member.
    pub leader: Option<Leader>,
    /// Whether this member is the leader and has applied everything committed before its term, so
    /// that its state includes every acknowledged command. False once it has stopped.
    pub ready: bool,
    /// Index of the last entry in the log.
    pub last_log: Option<u64>,
    /// Index of the last entry known to be committed.
    pub committed: Option<u64>,
    /// Index of the last entry applied to the state machine.
    pub applied: Option<u64>,
    /// Index of the last entry contained in the newest snapshot.
    pub snapshot: Option<u64>,
    /// Index of the last entry removed from the log.
    pub purged: Option<u64>,
    /// Ids of the voters; empty on a member that has not joined a cluster yet.
    pub voters: Vec<u64>,
    /// Why this member stopped, if it did.
    pub stopped: Option<String>,
    /// Whether it stopped because it was removed from the membership.
    pub dismissed: bool,
}

/// How far a change of the membership has come, by one member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MembershipPhase {
    /// All members are voters, and that is committed.
    #[default]
    Stable,
    /// There is a learner, or the last change is not committed.
    Changing,
    /// Decisions need a majority of both the old and the new voters.
    Joint,
}

impl MembershipPhase {
    pub(crate) fn of<E: Env>(metrics: &Metrics<E>) -> Self {
        let members = &metrics.membership_config;
        let index = members.log_id().as_ref().map(|id| id.index);
        let is_committed = index <= metrics.local_committed.map(|id| id.index);
        if members.get_joint_config().len() > 1 {
            Self::Joint
        } else if is_committed && members.nodes().count() == members.voter_ids().count() {
            Self::Stable
        } else {
            Self::Changing
        }
    }
}

impl Status {
    /// The term this member leads, once it is ready.
    pub fn leading(&self) -> Option<u64> {
        let leader = self.leader.filter(|leader| leader.id == self.id)?;
        self.ready.then_some(leader.term)
    }

    /// Returns the status of a member that has just started.
    pub fn initial(id: u64) -> Self {
        Self {
            id,
            role: Role::Learner,
            term: 0,
            leader: None,
            ready: false,
            last_log: None,
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
            voters: Vec::new(),
            stopped: None,
            dismissed: false,
        }
    }
}

type Sender<E, T> = <<<E as Env>::Rt as AsyncRuntime>::Watch as Watch>::Sender<T>;
type Receiver<E> = <<<E as Env>::Rt as AsyncRuntime>::Watch as Watch>::Receiver<Status>;
type Mapping = Arc<dyn Fn(&mut Status) + Send + Sync>;

/// A subscription to a node's [`Status`].
pub struct StatusWatch<E: Env> {
    receiver: Receiver<E>,
    mappings: Vec<Mapping>,
}

impl<E: Env> Clone for StatusWatch<E> {
    fn clone(&self) -> Self {
        Self { receiver: self.receiver.clone(), mappings: self.mappings.clone() }
    }
}

impl<E: Env> StatusWatch<E> {
    /// Wraps a watch channel.
    pub fn new(receiver: Receiver<E>) -> Self {
        Self { receiver, mappings: Vec::new() }
    }

    /// Passes each status through `change` when it is read.
    #[must_use]
    pub fn map(mut self, change: impl Fn(&mut Status) + Send + Sync + 'static) -> Self {
        self.mappings.push(Arc::new(change));
        self
    }

    /// Returns the current status and marks it as seen.
    pub fn current(&mut self) -> Status {
        let mut status = self.receiver.borrow_and_update().clone();
        self.mappings.iter().for_each(|change| change(&mut status));
        status
    }

    /// Waits until the status differs from the one last seen. False when the node is gone.
    pub async fn changed(&mut self) -> bool {
        self.receiver.changed().await.is_ok()
    }

    /// Waits, without a timeout, for a status that satisfies `condition`. Returns `None` if the
    /// node stops first.
    pub async fn until(&mut self, condition: impl Fn(&Status) -> bool + Send) -> Option<Status> {
        loop {
            let status = self.current();
            if condition(&status) {
                return Some(status);
            }
            if !self.changed().await {
                return None;
            }
        }
    }
}

type Metrics<E> = RaftMetrics<TC<<E as Env>::Rt>>;

/// Updates `status` and returns whether it changed. Metrics change on every heartbeat; the status
/// rarely does.
fn update<E: Env>(status: &mut Status, metrics: &Metrics<E>) -> bool {
    let index = |id: Option<crate::types::LogId>| id.map(|id| id.index);
    let same = status.term == metrics.current_term
        && status.role == role_of(metrics.state)
        && status.leader.map(|leader| leader.id) == metrics.current_leader
        && status.last_log == metrics.last_log_index
        && status.committed == index(metrics.local_committed)
        && status.applied == index(metrics.last_applied)
        && status.snapshot == index(metrics.snapshot)
        && status.purged == index(metrics.purged)
        && status.voters.iter().copied().eq(metrics.membership_config.voter_ids())
        && status.stopped.is_none()
        && metrics.running_state.is_ok();
    if same {
        return false;
    }
    let now = status_of::<E>(metrics);
    let changed = *status != now;
    *status = now;
    changed
}

/// Stores `status`, and returns whether to wake the watchers. Progress of the log alone does not
/// wake them while entries are being applied, because the end of that will.
fn publish(published: &mut Status, status: &Status) -> bool {
    if status.applied < status.committed {
        (published.last_log, published.committed) = (status.last_log, status.committed);
    }
    let differs = published != status;
    if differs {
        published.clone_from(status);
    }
    differs
}

fn role_of(state: ServerState) -> Role {
    match state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Learner,
    }
}

fn status_of<E: Env>(metrics: &Metrics<E>) -> Status {
    let term = metrics.current_term;
    let leader = metrics.current_leader.map(|id| Leader { id, term });
    let role = role_of(metrics.state);
    let applied_own_term = metrics.last_applied.is_some_and(|id| id.leader_id.term == term);
    // A stopped member's metrics may still name it as leader, but every request would fail.
    let leads = leader == Some(Leader { id: metrics.id, term }) && metrics.running_state.is_ok();
    let ready = leads && applied_own_term;
    Status {
        id: metrics.id,
        role,
        term,
        leader,
        ready,
        last_log: metrics.last_log_index,
        committed: metrics.local_committed.map(|id| id.index),
        applied: metrics.last_applied.map(|id| id.index),
        snapshot: metrics.snapshot.map(|id| id.index),
        purged: metrics.purged.map(|id| id.index),
        voters: metrics.membership_config.voter_ids().collect(),
        stopped: metrics.running_state.as_ref().err().map(ToString::to_string),
        dismissed: false,
    }
}

/// Inputs of the status task.
pub(crate) struct Watched<E: Env, S: StateMachine> {
    pub(crate) raft: Raft<E, S>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) config: Arc<Config>,
    pub(crate) store: Store<E>,
    pub(crate) links: Links<E>,
    pub(crate) guard: Arc<RejoinGuard>,
}

impl<E: Env, S: StateMachine> Watched<E, S> {
    /// Triggers a snapshot once enough bytes of commands have been applied.
    async fn bound_log(&self) {
        let Progress { bytes, is_building, is_requested, .. } = &*self.progress;
        let threshold = self.progress.compaction(&self.config).after_bytes;
        let is_due = threshold <= bytes.load(Ordering::Acquire);
        // openraft drops a trigger during a build.
        if is_due && !is_building.load(Ordering::Acquire) {
            self.progress.reset_bytes();
            is_requested.store(true, Ordering::Release);
            // Fails only if the node has stopped, which the next iteration detects.
            drop(self.raft.trigger().snapshot().await);
        }
    }

    /// Purges what a durable snapshot covers, except for the entries kept for lagging members.
    async fn purge_behind(&self, snapshot: u64) {
        let is_short = self.progress.is_short_of_space.load(Ordering::Acquire);
        let count = if is_short { 0 } else { self.progress.compaction(&self.config).keep_entries };
        let bytes = self.config.limits.snapshot_after_bytes;
        if let Some(upto) = self.store.purge_point(snapshot, count, bytes) {
            drop(self.raft.trigger().purge_log(upto).await);
        }
    }
}

/// Spawns the task that publishes the status. It stops the rest of the node when openraft stops.
pub(crate) fn follow<E: Env, S: StateMachine>(
    watched: Watched<E, S>,
    id: u64,
    stop: Sender<E, bool>,
    mut stopping: StopWatch<E>,
) -> Receiver<E> {
    let (sender, receiver) =
        <<E::Rt as AsyncRuntime>::Watch as Watch>::channel(Status::initial(id));
    drop(E::Rt::spawn(async move {
        let mut metrics = watched.raft.metrics();
        let mut status = Status::initial(id);
        let mut members_at = None;
        let mut snapshot = None;
        let mut last_seen = LastSeen::default();
        loop {
            let changed = update::<E>(&mut status, &metrics.borrow_and_update());
            status.dismissed = status.stopped.is_some() && watched.guard.is_removed();
            if changed {
                watched.progress.recorder.status_changed(&mut last_seen, &status);
                sender.send_if_modified(|published| publish(published, &status));
            }
            let members = metrics.borrow_watched().membership_config.clone();
            if *members.log_id() != members_at {
                watched.links.follow(&members, members_at.is_none());
                members_at = *members.log_id();
            }
            let stopped = status.stopped.clone();
            if let Some(reason) = stopped {
                if !*stopping.borrow_and_update() && !status.dismissed {
                    tracing::error!("stopping Raft member: {reason}");
                }
                stop.send_if_different(true);
                return;
            }
            if let Some(newer) = status.snapshot.filter(|index| snapshot < Some(*index)) {
                snapshot = Some(newer);
                watched.purge_behind(newer).await;
            }
            if let Some(applied) = status.applied {
                watched.store.evict(applied);
            }
            watched.bound_log().await;
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }));
    receiver
}
