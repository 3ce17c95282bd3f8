//! [`Node`], the host's handle to a Raft member.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};

use bytes::Bytes;
use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_rt::{
    Addr, AsyncRuntime, Env, Executor, Fs, MpscSender, Net, Oneshot, Watch, WatchReceiver,
    WatchSender,
};
use openraft::errors::ClientWriteError;

use crate::applier::{Applier, ApplyProgress, Progress};
use crate::codec::Blob;
use crate::config::{Config, Member};
use crate::error::{ForwardError, ProposeError, ReadError, StartError};
use crate::machine::StateMachine;
use crate::membership::driver::MembershipDriver;
use crate::membership::error::ChangeError;
use crate::membership::join::{self, Join};
use crate::membership::plan::Steered;
use crate::membership::rejoin_guard::RejoinGuard;
use crate::membership::removal::RemovalDetector;
use crate::proposer::{self, Proposal, Proposals};
use crate::reader::{self, Reads};
use crate::space::SpaceMonitor;
use crate::statistics::{Statistics, SyncObserver};
use crate::status::{Leader, Status, StatusWatch, Watched, follow};
use crate::storage::disk::Disk;
use crate::storage::halt::halt_reason;
use crate::storage::isolated::IsolationRecorder;
use crate::storage::log::{Contents, Log, LogConfig, Recovered};
use crate::storage::offline::{epoch_of, sync_ancestors};
use crate::storage::reserve;
use crate::storage::snapshot_file::{self, SnapshotFile};
use crate::storage::store::Store;
use crate::transport::handshake::{Handshake, Lane};
use crate::transport::link::{CallError, StopWatch};
use crate::transport::links::Links;
use crate::transport::message::{Reply as PeerReply, Request};
use crate::transport::server::{Counted, ForwardFuture, ForwardHandler, Raft, Server};
use crate::types::Command;

/// Result of applying a committed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// Index of its entry.
    pub index: u64,
    /// Term of its entry.
    pub term: u64,
    /// Return value of [`StateMachine::apply`].
    pub bytes: Vec<u8>,
}

type Rt<E> = <E as Env>::Rt;
type Sender<E, T> = <<Rt<E> as AsyncRuntime>::Watch as Watch>::Sender<T>;
type Receiver<E, T> = <<Rt<E> as AsyncRuntime>::Watch as Watch>::Receiver<T>;
type Handle<E> = <Rt<E> as AsyncRuntime>::JoinHandle<()>;

struct Inner<E: Env, S: StateMachine> {
    config: Arc<Config>,
    raft: Raft<E, S>,
    store: Store<E>,
    links: Links<E>,
    guard: Arc<RejoinGuard>,
    handler: Arc<Mutex<Option<ForwardHandler>>>,
    status: Receiver<E, Status>,
    progress: Arc<Progress>,
    reads: Reads<E>,
    proposals: Proposals<Rt<E>>,
    stop: Mutex<Sender<E, bool>>,
    server: Mutex<Option<Handle<E>>>,
}

/// A running Raft member. Clones share it; [`Node::shutdown`] stops it.
pub struct Node<E: Env, S: StateMachine> {
    inner: Arc<Inner<E, S>>,
}

impl<E: Env, S: StateMachine> Clone for Node<E, S> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

impl<E: Env, S: StateMachine> Node<E, S> {
    /// Opens the data directory, restores `machine` (which must be in its initial state), listens
    /// on the Raft port and joins the cluster.
    ///
    /// The cluster is bootstrapped once, when every configured member reports empty state, and
    /// never by a restart. A member that lost its data directory cannot vote until it has caught up
    /// with the leader.
    ///
    /// The caller must keep other processes out of the data directory, with [`Fs::lock_folder`].
    pub async fn start<H: Handshake>(
        env: E,
        config: Config,
        machine: Arc<RwLock<S>>,
        handshake: H,
    ) -> Result<Self, StartError> {
        config.validate().map_err(StartError::Config)?;
        let starting = Self::start_tasks(env.clone(), Arc::new(config), machine, handshake);
        env.run_on(Executor::Consensus, Box::pin(starting)).await
    }

    /// Starts the member's tasks on the calling executor.
    async fn start_tasks<H: Handshake>(
        env: E,
        config: Arc<Config>,
        machine: Arc<RwLock<S>>,
        handshake: H,
    ) -> Result<Self, StartError> {
        let (joining, log, contents) = open_data_dir(&env, &config).await?;
        let addr = Addr::Ip(config.listen_addr());
        let listener = env.net().listen(&addr).await.map_err(StartError::Listen)?;

        let (stop, stopping) = <Rt<E> as AsyncRuntime>::Watch::channel(false);
        let guard = Arc::new(RejoinGuard::new(joining));
        let hook = Arc::new(handshake);
        let progress = Arc::new(Progress::default());
        let links = Links::start(&env, &config, &hook, &stopping);
        let disk = Disk::start(env.clone(), config.id, log, Arc::clone(&progress.recorder));
        let inherited = contents.last().map(|id| id.index);
        let store = Store::new(config.id, contents, disk).map_err(StartError::storage)?;
        let applier =
            Applier::new(env.clone(), Arc::clone(&config), machine, Arc::clone(&progress));
        let raft_config = Arc::new(config.openraft(joining).map_err(StartError::storage)?);
        let raft: Raft<E, S> =
            openraft::Raft::new(config.id, raft_config, links.clone(), store.clone(), applier)
                .await
                .map_err(|error| StartError::Storage(error.to_string()))?;

        let watched = Watched {
            raft: raft.clone(),
            progress: Arc::clone(&progress),
            config: Arc::clone(&config),
            store: store.clone(),
            links: links.clone(),
            guard: Arc::clone(&guard),
        };
        let status = follow::<E, S>(watched, config.id, stop.clone(), stopping.clone());
        let reads = reader::start::<E, S>(raft.clone(), config.read_wait, stopping.clone());
        let capacity = config.limits.proposals_max;
        let proposals = proposer::start::<E, S>(raft.clone(), capacity, stopping.clone());
        let handler = Arc::new(Mutex::new(None));
        let (own, answering) = (Arc::clone(&guard), Arc::clone(&handler));
        let member = (raft.clone(), store.clone());
        let server = Server::new(env.clone(), Arc::clone(&config), member, hook, own, answering);
        let server = Rt::<E>::spawn(Arc::new(server).run(listener, stopping.clone()));
        let join = Join {
            env: env.clone(),
            config: Arc::clone(&config),
            raft: raft.clone(),
            guard: Arc::clone(&guard),
            links: links.clone(),
            progress: Arc::clone(&progress),
        };
        drop(Rt::<E>::spawn(join.run(stopping.clone())));
        let inner = Inner {
            config,
            raft,
            store,
            links,
            guard,
            handler,
            status,
            progress,
            reads,
            proposals,
            stop: Mutex::new(stop),
            server: Mutex::new(Some(server)),
        };
        let node = Self { inner: Arc::new(inner) };
        node.start_monitors(env, inherited, stopping);
        Ok(node)
    }

    /// Starts the tasks that detect removal, isolation and a full disk.
    fn start_monitors(&self, env: E, inherited: Option<u64>, stopping: StopWatch<E>) {
        let Inner { config, raft, guard, links, store, progress, .. } = &*self.inner;
        let space = SpaceMonitor {
            env: env.clone(),
            config: Arc::clone(config),
            raft: raft.clone(),
            store: store.clone(),
            progress: Arc::clone(progress),
        };
        drop(Rt::<E>::spawn(space.run(stopping.clone())));
        let removal =
            RemovalDetector { raft: raft.clone(), guard: Arc::clone(guard), links: links.clone() };
        drop(Rt::<E>::spawn(removal.run(stopping.clone())));
        let (config, raft, status) = (Arc::clone(config), raft.clone(), self.watch());
        let isolation = IsolationRecorder { env, config, raft, status, inherited };
        drop(Rt::<E>::spawn(isolation.run(stopping)));
    }

    /// Proposes a command and waits until it is committed and applied here.
    pub async fn propose(&self, command: Vec<u8>) -> Result<Reply, ProposeError> {
        self.enqueue(command, false).await
    }

    /// Implements [`Node::propose`] and [`crate::OrderedLog::propose_deferrable`].
    pub(crate) async fn enqueue(
        &self,
        command: Vec<u8>,
        is_deferrable: bool,
    ) -> Result<Reply, ProposeError> {
        let limits = &self.inner.config.limits;
        let (bytes, max) = (command.len(), limits.command_bytes_max);
        if max < bytes {
            return Err(ProposeError::TooLarge { bytes, max });
        }
        let pending = &self.inner.progress.proposals;
        let Some(_waiting) = Counted::enter(pending, limits.proposals_max) else {
            return Err(ProposeError::Busy);
        };
        let (outcome, answer) = <Rt<E> as AsyncRuntime>::Oneshot::channel();
        let command = Command(Blob(Bytes::from(command)));
        let proposal = Proposal { command, is_deferrable, outcome };
        let writing = async {
            self.inner.proposals.send(proposal).await.ok()?;
            answer.await.ok()
        };
        let wait = self.inner.config.propose_wait.duration();
        match Rt::<E>::timeout(wait, Box::pin(writing)).await {
            Ok(Some(Ok(done))) => Ok(Reply {
                index: done.log_id.index,
                term: done.log_id.leader_id.term,
                bytes: done.data.0,
            }),
            Ok(Some(Err(ClientWriteError::ForwardToLeader(forward)))) => {
                let leader = forward.leader_id.filter(|id| *id != self.inner.config.id);
                Err(ProposeError::NotLeader { leader })
            }
            Ok(Some(Err(
                ClientWriteError::LogEntryDiscarded(_)
                | ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_),
            ))) => Err(ProposeError::Unknown),
            Ok(None) => Err(ProposeError::Stopped),
            Err(_) => {
                flurm_base::sometimes!("the fate of a proposal stayed unknown");
                Err(ProposeError::Unknown)
            }
        }
    }

    /// Makes a subsequent read linearizable: confirms leadership with a quorum, waits until
    /// everything committed before the call is applied, and returns the read index.
    ///
    /// Uses Raft's ReadIndex, so it does not depend on clocks. Calls made during a round share the
    /// next one.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        if flurm_base::planted::is("raft_reads_without_a_majority") {
            return Ok(self.applied_index());
        }
        let (promise, answer) = <Rt<E> as AsyncRuntime>::Oneshot::channel();
        let reading = async {
            self.inner.reads.send(promise).await.map_err(|_| ReadError::Stopped)?;
            answer.await.unwrap_or(Err(ReadError::Stopped))
        };
        // Allow for the round in progress and for the one that serves this read.
        let wait = self.inner.config.read_wait.duration() * 2;
        Rt::<E>::timeout(wait, reading).await.unwrap_or(Err(ReadError::NoQuorum))
    }

    /// Whether this member leads, is connected to a quorum, and was acknowledged by one within the
    /// minimum election timeout. Unlike [`Node::read_barrier`], this proves nothing.
    pub fn has_recent_quorum(&self) -> bool {
        let (config, metrics) = (&self.inner.config, self.inner.raft.metrics());
        let (voters, acknowledged) = {
            let metrics = metrics.borrow_watched();
            let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
            (voters, metrics.last_quorum_acked.as_ref().map(|at| flurm_rt::Instant::elapsed(&**at)))
        };
        let is_recent = acknowledged.is_some_and(|ago| ago < config.election_min.duration());
        let connected = voters.iter().filter(|id| **id == config.id || self.reaches(**id)).count();
        self.leading().is_some()
            && (is_recent || voters == [config.id])
            && voters.len() < 2 * connected
    }

    /// Returns the leader known to this member.
    pub fn leader(&self) -> Option<Leader> {
        self.inner.status.borrow_watched().leader
    }

    /// Returns the current status.
    pub fn status(&self) -> Status {
        self.inner.status.borrow_watched().clone()
    }

    /// Returns the term if this member is the leader and [`Status::ready`].
    pub fn leading(&self) -> Option<u64> {
        self.inner.status.borrow_watched().leading()
    }

    /// Subscribes to status changes.
    pub fn watch(&self) -> StatusWatch<E> {
        StatusWatch::new(self.inner.status.clone())
    }

    /// Index of the last entry applied to the state machine, 0 when there is none. Entry 0 is the
    /// cluster's first membership, so 0 also means that no command was applied.
    pub fn applied_index(&self) -> u64 {
        self.inner.progress.applied.load(Ordering::Acquire).saturating_sub(1)
    }

    /// Returns the progress of the state machine, without taking a lock.
    pub fn apply_progress(&self) -> ApplyProgress {
        let is_restoring = self.inner.progress.is_restoring.load(Ordering::Acquire);
        ApplyProgress { applied: self.applied_index(), is_restoring }
    }

    /// Returns the counters for monitoring.
    pub fn statistics(&self) -> Statistics {
        let mut statistics = self.inner.progress.recorder.counters();
        statistics.pending_proposals = self.inner.progress.proposals.load(Ordering::Relaxed);
        let metrics = self.inner.raft.metrics();
        let replication = metrics.borrow_watched().replication.clone().unwrap_or_default();
        let others = replication.into_iter().filter(|(id, _)| *id != self.inner.config.id);
        statistics.matched = others.map(|(id, last)| (id, last.map(|last| last.index))).collect();
        statistics
    }

    /// Sets the observer of log syncs. Only the first call has an effect.
    pub fn on_sync(&self, observer: SyncObserver) {
        self.inner.progress.recorder.sync_observer.get_or_init(|| observer);
    }

    /// Completes once the Raft task has answered and the entries known to be committed are applied,
    /// or the member has stopped. It needs no quorum, so only a local fault keeps it pending.
    pub async fn check_liveness(&self) {
        if self.inner.raft.with_raft_state(|_| ()).await.is_ok() {
            let committed = self.status().committed;
            self.watch().until(|now| now.applied >= committed || now.stopped.is_some()).await;
        }
    }

    /// Sets the handler for requests forwarded by peers. They are refused until one is set.
    pub fn on_forward<F, Fut>(&self, handler: F)
    where
        F: Fn(u64, Vec<u8>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Vec<u8>> + Send + 'static,
    {
        let handler: ForwardHandler =
            Arc::new(move |peer, request| -> ForwardFuture { Box::pin(handler(peer, request)) });
        self.set_forward_handler(handler);
    }

    pub(crate) fn set_forward_handler(&self, handler: ForwardHandler) {
        *self.inner.handler.lock() = Some(handler);
    }

    /// Sends a request to another member's forward handler and waits for the answer.
    pub async fn forward(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Result<Vec<u8>, ForwardError> {
        if self.inner.config.limits.forward_bytes_max < request.len() {
            return Err(ForwardError::Refused("the request is too large".to_owned()));
        }
        let Some(link) = self.inner.links.link(peer, Lane::Bulk) else {
            return Err(ForwardError::Unreachable);
        };
        // Log indexes start again in a new epoch, so a read index from a later one would let this
        // member serve its abandoned state until it is fenced.
        let epoch = link.peer_epoch(wait.duration()).await.or(Err(ForwardError::Unreachable))?;
        if self.inner.store.term().is_some_and(|term| epoch_of(term) < epoch) {
            return Err(ForwardError::Unreachable);
        }
        let request = Request::Forward(Blob(Bytes::from(request)));
        match link.call(&request, wait.duration()).await {
            Ok(PeerReply::Forward(answer)) => Ok(answer.0.into()),
            Ok(PeerReply::Refused(text)) => Err(ForwardError::Refused(text.0)),
            Ok(_) | Err(CallError::Lost) => Err(ForwardError::Unknown),
            Err(CallError::Unreachable) => Err(ForwardError::Unreachable),
            Err(CallError::Busy) => {
                Err(ForwardError::Refused("too many pending requests".to_owned()))
            }
        }
    }

    /// Returns how far a change of the membership has come.
    pub fn membership_phase(&self) -> crate::MembershipPhase {
        crate::MembershipPhase::of::<E>(&self.inner.raft.metrics().borrow_watched())
    }

    /// Whether another member is connected at the moment.
    pub fn reaches(&self, peer: u64) -> bool {
        self.inner.links.reaches(peer)
    }

    /// Connects to a new address of another member. The membership in the log is unchanged.
    pub fn relocate(&self, peer: u64, addr: std::net::SocketAddr) {
        self.inner.links.relocate(peer, addr);
    }

    /// Asks voter `to` to take over from this leader. If it does not, an election follows.
    pub async fn transfer_leadership(&self, to: u64) {
        // Fails only if the node has stopped.
        drop(self.inner.raft.trigger().transfer_leader(to).await);
    }

    /// Starts a snapshot, unless one is being built.
    pub async fn request_snapshot(&self) {
        self.inner.progress.is_requested.store(true, Ordering::Release);
        // Fails only if the node has stopped.
        drop(self.inner.raft.trigger().snapshot().await);
    }

    fn membership_driver(&self) -> MembershipDriver<'_, E, S> {
        let Inner { raft, links, guard, .. } = &*self.inner;
        MembershipDriver { raft, links, guard }
    }

    /// Validates a change of the membership to `wanted`, using this member's view.
    ///
    /// # Errors
    /// If a member ID would be reassigned, or no quorum would be reachable.
    pub fn may_become(&self, wanted: &[Member]) -> Result<(), ChangeError> {
        self.membership_driver().may_become(wanted)
    }

    /// Commits one membership change toward `wanted`. Call it on the leader until it returns
    /// [`Steered::Settled`]; a new leader resumes where its predecessor stopped.
    pub async fn steer(&self, wanted: &[Member]) -> Steered {
        self.membership_driver().step(wanted).await
    }

    /// Signals that the configuration omits this member. It keeps participating, but polls its
    /// peers and stops once a leader confirms the removal, since the leader's notification may have
    /// been lost.
    pub fn doubt_membership(&self) {
        self.inner.guard.suspect_removal();
    }

    /// Stops the member, flushes pending writes and closes its files. Idempotent.
    pub async fn shutdown(&self) {
        let stop = self.inner.stop.lock().clone();
        stop.send_if_different(true);
        // A task that panicked has reported that itself.
        drop(self.inner.raft.shutdown().await);
        self.inner.store.close().await;
        let server = self.inner.server.lock().take();
        if let Some(server) = server {
            drop(server.await);
        }
    }
}

/// Opens the log and checks it against the snapshot. The flag is set if this member still has to
/// join.
async fn open_data_dir<E: Env>(
    env: &E,
    config: &Config,
) -> Result<(bool, Log<E::Fs>, Contents), StartError> {
    let failed = |error: &dyn std::fmt::Display| StartError::Storage(error.to_string());
    let fs = env.fs();
    let dir = &config.folder;
    fs.create_folder(dir, 0o700).await.map_err(|error| failed(&error))?;
    sync_ancestors(fs, dir).await.map_err(|error| failed(&error))?;
    if let Some(reason) = halt_reason(fs, dir).await.map_err(|error| failed(&error))? {
        return Err(failed(&reason));
    }
    snapshot_file::discard_all(fs, dir).await.map_err(|error| failed(&error))?;
    let joining = join::begin(fs, config).await.map_err(|error| failed(&error))?;
    let salts = env.clone();
    let random = Box::new(move || {
        let mut bytes = [0; 8];
        salts.random(&mut bytes);
        u64::from_le_bytes(bytes)
    });
    let opened = Log::open(fs, LogConfig::of(config), random).await;
    let (log, Recovered { contents, created, cut }) = opened.map_err(|error| failed(&error))?;
    if let Some(cut) = cut {
        tracing::warn!("Raft log: {cut}");
    }
    // Before the state machine is restored, which may take disk space too.
    if let Err(error) = reserve::refill(fs, dir, None).await {
        tracing::debug!("could not reserve disk space: {error}");
    }
    let snapshot = SnapshotFile::open(fs, dir).await.map_err(|error| failed(&error))?;
    // Before it is restored, so that the state machine never decodes damaged bytes.
    if let Some(snapshot) = &snapshot {
        snapshot.verify().await.map_err(|error| failed(&error))?;
    }
    let covered = snapshot.and_then(|snapshot| snapshot.header.meta.last);
    match (contents.previous, covered) {
        (Some(previous), None) => Err(failed(&format!(
            "the log starts after entry {}, and there is no snapshot",
            previous.index
        ))),
        (Some(previous), Some(covered)) if covered.index < previous.index => Err(failed(&format!(
            "the log starts after entry {}, and the snapshot ends at entry {}",
            previous.index, covered.index
        ))),
        (_, Some(_)) if created => {
            Err(failed(&"found a snapshot but no log; empty the data directory to start over"))
        }
        _ => Ok((joining, log, contents)),
    }
}
