//! Accepts and authenticates peer connections, and serves their requests.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_rt::{
    AsyncRuntime, Env, Executor, Instant, Listener, Mpsc, MpscReceiver, MpscSender, Net, Select2,
    TryRecvError, WatchReceiver,
};
use openraft::raft::TransferLeaderRequest;
use tokio::io::{BufReader, ReadHalf, WriteHalf};

use super::error::{ConnectionError, RequestError};
use crate::applier::Applier;
use crate::codec::{self, Blob, Text};
use crate::config::Config;
use crate::machine::StateMachine;
use crate::membership::rejoin_guard::{Phase, RejoinGuard};
use crate::storage::halt::halt;
use crate::storage::observer::{self, Visible};
use crate::storage::offline::epoch_of;
use crate::storage::snapshot_file::{self, Draft, FileOf};
use crate::storage::store::Store;
use crate::storage::stored::StoredVote;
use crate::transport::cipher::{Ciphers, Decryptor, Encryptor};
use crate::transport::frame::{self, FrameError, Kind};
use crate::transport::handshake::{Accepted, Handshake, Hello, Lane, Side};
use crate::transport::incoming::{Incoming, Transfer};
use crate::transport::link::{self, StopWatch, stopped};
use crate::transport::message::{self, Reply, Request, Survey};
use crate::transport::pending::{Pending, Place, Ticket};
use crate::types::{SnapshotMeta, TC, Vote};

/// Handshake timeout.
static HANDSHAKE_WAIT: Knob<Duration> = Knob::new(
    "raft.server.handshake_wait",
    Duration::from_secs(5),
    Duration::from_secs(1),
    Duration::from_secs(10),
);
/// Idle timeout of a connection; peers ping twice a second.
static IDLE_TIMEOUT: Knob<Duration> = Knob::new(
    "raft.server.silence_max",
    Duration::from_secs(10),
    Duration::from_secs(3),
    Duration::from_secs(30),
);
/// Maximum number of proofs that are verified at a time.
static PROVING_MAX: Knob<usize> = Knob::new("raft.server.proving_max", 16, 2, 64);
/// Capacity of a connection's reply queue.
static ANSWERS_MAX: Knob<usize> = Knob::new("raft.server.answers_max", 256, 1, 1024);
/// Approximate size limit of a write batch.
static WRITE_BYTES: Knob<usize> = Knob::new("raft.server.write_bytes", 256 << 10, 1, 1 << 20);
/// A frame may be longer than the largest command or request inside by this much.
pub(crate) const FRAME_SLACK: usize = 4 << 20;
/// Minimum interval between warnings about refused connections.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failed accept, so that a lack of descriptors does not become a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The pending reply to a forwarded request.
pub type ForwardFuture = Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;
/// The host's handler for forwarded requests; takes the peer's ID and the request.
pub type ForwardHandler = Arc<dyn Fn(u64, Vec<u8>) -> ForwardFuture + Send + Sync>;

/// openraft, over this crate's types.
pub(crate) type Raft<E, S> = openraft::Raft<TC<<E as Env>::Rt>, Applier<E, S>>;

type Stream<E> = <<E as Env>::Net as Net>::Stream;
type Answers<E> = <<<E as Env>::Rt as AsyncRuntime>::Mpsc as Mpsc>::Sender<Vec<u8>>;
type AnswerQueue<E> = <<<E as Env>::Rt as AsyncRuntime>::Mpsc as Mpsc>::Receiver<Vec<u8>>;
type InstantOf<E> = <<E as Env>::Rt as AsyncRuntime>::Instant;

/// Server state shared by all connections.
pub(crate) struct Server<E: Env, S: StateMachine, H> {
    env: E,
    config: Arc<Config>,
    raft: Raft<E, S>,
    store: Store<E>,
    hook: Arc<H>,
    guard: Arc<RejoinGuard>,
    handler: Arc<Mutex<Option<ForwardHandler>>>,
    counts: Counts,
    last_warning: Mutex<Option<InstantOf<E>>>,
    is_fenced: AtomicBool,
}

/// Current connection counts.
#[derive(Default)]
struct Counts {
    all: AtomicUsize,
    proving: AtomicUsize,
}

/// Holds one unit of a counter until dropped.
pub(crate) struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    /// Increments `count`; `None` if it has reached `max`.
    pub(crate) fn enter(count: &'a AtomicUsize, max: usize) -> Option<Self> {
        let entered = count
            .try_update(Ordering::AcqRel, Ordering::Acquire, |now| {
                if now < max { Some(now + 1) } else { None }
            })
            .is_ok();
        // Construct lazily: dropping an unused guard would decrement the counter.
        entered.then(|| Self(count))
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The largest frame that a peer may send.
pub(crate) fn frame_bytes_max(config: &Config) -> usize {
    config.limits.command_bytes_max.max(config.limits.forward_bytes_max) + FRAME_SLACK
}

impl<E: Env, S: StateMachine, H: Handshake> Server<E, S, H> {
    pub(crate) fn new(
        env: E,
        config: Arc<Config>,
        (raft, store): (Raft<E, S>, Store<E>),
        hook: Arc<H>,
        guard: Arc<RejoinGuard>,
        handler: Arc<Mutex<Option<ForwardHandler>>>,
    ) -> Self {
        let (counts, last_warning) = (Counts::default(), Mutex::new(None));
        let is_fenced = AtomicBool::new(false);
        Self { env, config, raft, store, hook, guard, handler, counts, last_warning, is_fenced }
    }

    /// Accepts connections until the node stops.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut listener: <E::Net as Net>::Listener,
        stop: StopWatch<E>,
    ) {
        let mut stopping = stop.clone();
        let most = self.config.limits.connections_max.min(self.env.net().connections_max());
        let mut pending = Pending::new(most);
        loop {
            let waiting = Box::pin(stopped::<E>(&mut stopping));
            match E::Rt::select2(waiting, listener.accept()).await {
                Select2::First(()) => return,
                Select2::Second(Ok((stream, from))) => {
                    let ticket = pending.admit(&from.addr).await;
                    drop(E::Rt::spawn(Arc::clone(&self).serve(stream, ticket, stop.clone())));
                }
                Select2::Second(Err(error)) => {
                    self.warn(&format!("could not accept a connection: {error}"));
                    E::Rt::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Logs a rate-limited warning.
    fn warn(&self, text: &str) {
        let now = InstantOf::<E>::now();
        let mut last = self.last_warning.lock();
        if last.is_none_or(|last| WARNING_INTERVAL <= now.saturating_duration_since(last)) {
            *last = Some(now);
            tracing::warn!("Raft port: {text}");
        }
    }

    async fn serve(
        self: Arc<Self>,
        mut stream: Stream<E>,
        mut ticket: Ticket<E::Rt>,
        stop: StopWatch<E>,
    ) {
        let handshaking = Box::pin(self.authenticate(&mut stream, &ticket.place));
        let handshaking = E::Rt::timeout(HANDSHAKE_WAIT.get(), handshaking);
        let accepted = match E::Rt::select2(&mut ticket.displaced, handshaking).await {
            Select2::First(_) => Err(ConnectionError::Displaced),
            Select2::Second(Ok(accepted)) => accepted,
            Select2::Second(Err(_)) => Err(ConnectionError::Timeout("handshake")),
        };
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(reason) => {
                // Before the ticket, which stands for its descriptor.
                drop(stream);
                return self.warn(&format!("refused a connection: {reason}"));
            }
        };
        drop(ticket);
        let (env, executor) = (self.env.clone(), link::executor_of(accepted.lane));
        env.run_on(executor, Box::pin(self.serve_peer(stream, accepted, stop))).await;
    }

    /// Serves an authenticated connection.
    async fn serve_peer(
        self: Arc<Self>,
        stream: Stream<E>,
        accepted: Accepted,
        stop: StopWatch<E>,
    ) {
        let Accepted { peer, lane, ciphers: Ciphers { encryptor, decryptor } } = accepted;
        let stream = match <E::Net as Net>::adopt(stream) {
            Ok(stream) => stream,
            Err(error) => return self.warn(&format!("could not serve a connection: {error}")),
        };
        let max = self.config.limits.connections_max;
        let Some(_counted) = Counted::enter(&self.counts.all, max) else {
            return self.warn("too many connections");
        };
        tracing::debug!(peer, ?lane, "peer connected");
        let (reader, writer) = tokio::io::split(stream);
        let (answers, queue) = <E::Rt as AsyncRuntime>::Mpsc::channel(ANSWERS_MAX.get());
        drop(E::Rt::spawn(write_answers::<E>(writer, encryptor, queue)));
        let mut stopping = stop;
        let waiting = Box::pin(stopped::<E>(&mut stopping));
        let mut incoming = Incoming::new(self.env.clone());
        let reading = Arc::clone(&self).read_requests(
            (peer, lane),
            reader,
            decryptor,
            answers,
            &mut incoming,
        );
        if let Select2::Second(reason) = E::Rt::select2(waiting, Box::pin(reading)).await {
            tracing::debug!(peer, ?lane, "peer's connection ended: {reason}");
        }
        incoming.abandon().await;
    }

    async fn authenticate(
        &self,
        stream: &mut Stream<E>,
        place: &Place<E::Rt>,
    ) -> Result<Accepted, ConnectionError> {
        let mut random = [0; 32];
        self.env.random(&mut random);
        let side = Side { cluster: self.config.cluster.clone(), id: self.config.id, random };
        let hello = Hello::read(stream, &side).await?;
        place.sent_hello();
        let claim = hello.welcome(stream, side).await?;
        // Taken only now, so that a client cannot hold it by being slow.
        let _proving = Counted::enter(&self.counts.proving, PROVING_MAX.get())
            .ok_or(ConnectionError::TooManyProofs)?;
        claim.verify(stream, &*self.hook).await
    }

    /// Serves requests until the connection breaks, and returns the cause.
    async fn read_requests(
        self: Arc<Self>,
        (peer, lane): (u64, Lane),
        reader: ReadHalf<Stream<E>>,
        mut decryptor: Decryptor,
        answers: Answers<E>,
        incoming: &mut Incoming<E>,
    ) -> String {
        let max = frame_bytes_max(&self.config);
        let mut reader = BufReader::new(reader);
        let serving = Arc::new(AtomicUsize::new(0));
        loop {
            let reading = decryptor.read(&mut reader, max);
            // A silent peer has given the connection up and retried its forwarded requests, so a
            // late copy could undo a refusal.
            let idle_timeout = if lane == Lane::Bulk { &link::IDLE_TIMEOUT } else { &IDLE_TIMEOUT };
            let frame = match E::Rt::timeout(idle_timeout.get(), reading).await {
                Ok(Ok(frame)) => frame,
                Ok(Err(error)) => return self.read_failed(peer, &error),
                Err(_) => return "idle timeout".to_owned(),
            };
            match frame.kind {
                Kind::Ping => {
                    if answers.send(frame::encode(Kind::Pong, 0, &[])).await.is_err() {
                        return "could not send a reply".to_owned();
                    }
                    continue;
                }
                Kind::Request => {}
                Kind::Hello
                | Kind::Welcome
                | Kind::Proof
                | Kind::Accepted
                | Kind::Refused
                | Kind::Pong
                | Kind::Reply => return format!("expected a request, received {:?}", frame.kind),
            }
            let request: Request = match codec::decode(&frame.payload) {
                Ok(request) => request,
                Err(error) => return format!("malformed request: {error}"),
            };
            let request = match self.gather(peer, request, incoming).await {
                Ok(request) => request,
                Err(reply) => {
                    if !send::<E>(&answers, frame.id, &reply).await {
                        return "could not send a reply".to_owned();
                    }
                    continue;
                }
            };
            let job = Arc::clone(&self).answer(peer, frame.id, request, answers.clone());
            // Backpressure: at the limit, stop reading until this request completes.
            if serving.fetch_add(1, Ordering::AcqRel) < self.config.limits.requests_max {
                let serving = Arc::clone(&serving);
                drop(E::Rt::spawn(async move {
                    job.await;
                    serving.fetch_sub(1, Ordering::AcqRel);
                }));
            } else {
                job.await;
                serving.fetch_sub(1, Ordering::AcqRel);
            }
        }
    }

    /// Describes why a peer's connection ended, with a warning if its traffic was altered.
    fn read_failed(&self, peer: u64, error: &FrameError) -> String {
        if let FrameError::Forged = error {
            self.warn(&format!("closed a connection from member {peer}: {error}"));
        }
        error.to_string()
    }

    /// Stores snapshot chunks. `Err` is the immediate reply to a non-final or invalid chunk.
    async fn gather(
        &self,
        peer: u64,
        request: Request,
        incoming: &mut Incoming<E>,
    ) -> Result<Work<E>, Reply> {
        let Request::Snapshot { vote, meta, len, offset, part } = request else {
            return Ok(Work::Plain(request));
        };
        self.check(peer, vote, true).map_err(|error| Reply::Refused(Text(error.to_string())))?;
        let transfer = Transfer { vote, meta, len };
        match incoming.receive(&self.config, transfer, (offset, &part.0)).await {
            Ok(Some(draft)) => Ok(Work::Snapshot(vote, draft)),
            Ok(None) => Err(Reply::SnapshotMore),
            Err(reason) => {
                let text = format!("refused a snapshot from member {peer}: {reason}");
                self.warn(&text);
                Err(Reply::Refused(Text(text)))
            }
        }
    }

    async fn answer(self: Arc<Self>, peer: u64, id: u64, work: Work<E>, answers: Answers<E>) {
        let reply = match self.handle(peer, work).await {
            Ok(reply) => reply,
            Err(error) => Reply::Refused(Text(error.to_string())),
        };
        // If the connection broke, the peer retries on a new one.
        send::<E>(&answers, id, &reply).await;
    }

    /// Checks that `vote` belongs to `peer`, suits the request type and passes the rejoin guard.
    fn check(&self, peer: u64, vote: StoredVote, leads: bool) -> Result<(), RequestError> {
        if vote.node != peer {
            return Err(RequestError::ForeignVote { peer, voter: vote.node });
        }
        if vote.committed != leads {
            return Err(RequestError::VoteKind);
        }
        self.check_epoch(peer, vote.term)?;
        let allowed = if leads { self.guard.may_follow(vote.term) } else { self.guard.may_vote() };
        if !allowed {
            return Err(RequestError::Rejoining);
        }
        Ok(())
    }

    /// Refuses a member of another epoch without revealing this member's term, which the other could
    /// use to win an election. If this member's epoch is the older one, it halts for good.
    fn check_epoch(&self, peer: u64, term: u64) -> Result<(), RequestError> {
        let Some(own) = self.store.term().map(epoch_of) else { return Ok(()) };
        if own == epoch_of(term) || flurm_base::planted::is("raft_mixes_epochs") {
            return Ok(());
        }
        if own < epoch_of(term) && !self.is_fenced.swap(true, Ordering::AcqRel) {
            flurm_base::sometimes!("a member of an earlier epoch was fenced");
            let (env, config, raft) =
                (self.env.clone(), Arc::clone(&self.config), self.raft.clone());
            drop(E::Rt::spawn(async move {
                let reason = format!(
                    "this controller is fenced: member {peer} has begun a new epoch with `flurm \
                     recover`, `flurm restore` or `flurmctld -c`; move {} away and start it again",
                    config.folder.display()
                );
                if let Err(error) = halt(env.fs(), &config.folder, &reason).await {
                    tracing::error!("{reason}; could not record that: {error}");
                }
                // A task that panicked has reported that itself.
                drop(raft.shutdown().await);
            }));
        }
        Err(RequestError::OtherEpoch(peer))
    }

    async fn handle(&self, peer: u64, work: Work<E>) -> Result<Reply, RequestError> {
        let request = match work {
            Work::Plain(request) => request,
            Work::Snapshot(vote, draft) => {
                let path = draft.path.clone();
                let reply = self.install(vote, draft).await;
                // openraft ignores a snapshot that is outdated or comes from a deposed leader.
                snapshot_file::discard(self.env.fs(), &path).await;
                return reply;
            }
        };
        match request {
            Request::Append { vote, previous, entries, committed } => {
                self.check(peer, vote, true)?;
                let request = message::append_request(vote, previous, entries, committed)?;
                let last = request.last_log_id();
                let done = self.raft.append_entries(request).await.map_err(RequestError::raft)?;
                Ok(Reply::Append(message::AppendAnswer::of(done, last)))
            }
            Request::Vote(ballot) => {
                self.check(peer, ballot.vote, false)?;
                let (vote, last) = (ballot.vote.into(), ballot.last.map(Into::into));
                let request = ballot.into_request(self.raft.metrics().borrow_watched().vote);
                let done = self.raft.vote(request).await.map_err(RequestError::raft)?;
                if done.vote_granted {
                    observer::show(self.config.id, || Visible::Granted(vote, last));
                }
                Ok(done.into())
            }
            Request::PreVote(ballot) => {
                self.check(peer, ballot.vote, false)?;
                let request = ballot.into_request(self.raft.metrics().borrow_watched().vote);
                let done = self.raft.pre_vote(request).await;
                Ok(done.map_err(RequestError::raft)?.into())
            }
            Request::Transfer { vote, to, last } => {
                self.check(peer, vote, true)?;
                let last = last.map(Into::into);
                let request = TransferLeaderRequest::new(Vote::from(vote), to, last);
                let done = self.raft.handle_transfer_leader(request).await;
                Ok(Reply::Transfer(done.map_err(RequestError::raft)?.is_ok()))
            }
            Request::Survey => Ok(Reply::Survey(survey(&self.raft, &self.guard))),
            Request::Forward(bytes) => self.forward(peer, bytes).await,
            Request::Remove(vote) => self.mark_removed(peer, vote),
            Request::Snapshot { .. } => Err(RequestError::LooseChunk),
        }
    }

    async fn install(
        &self,
        vote: StoredVote,
        draft: Draft<FileOf<E>>,
    ) -> Result<Reply, RequestError> {
        let meta = SnapshotMeta::try_from(draft.header.meta.clone())?;
        let written = draft.finish().await;
        let file = written.map_err(RequestError::WriteSnapshot);
        let file = file.inspect_err(|error| self.warn(&error.to_string()))?;
        self.check_snapshot(&meta, vote.term)?;
        flurm_base::sometimes!("a snapshot came from a peer");
        let snapshot = openraft::Snapshot { meta, snapshot: Some(file) };
        let done = self.raft.install_full_snapshot(Vote::from(vote), snapshot).await;
        Ok(Reply::SnapshotDone(done.map_err(RequestError::raft)?.vote.into()))
    }

    /// Rejects a snapshot that no leader can have, which openraft would treat as fatal.
    fn check_snapshot(&self, meta: &SnapshotMeta, leader_term: u64) -> Result<(), RequestError> {
        let Some(last) = meta.last_log_id else {
            return Err(RequestError::EmptySnapshot);
        };
        let metrics = self.raft.metrics();
        let committed = metrics.borrow_watched().local_committed;
        let fits = committed.is_none_or(|committed| {
            last == committed || (last < committed) == (last.index < committed.index)
        });
        if leader_term < last.leader_id.term || !fits {
            return Err(RequestError::ImpossibleSnapshot);
        }
        Ok(())
    }

    /// Handles a removal notice, unless it comes from a deposed leader.
    fn mark_removed(&self, peer: u64, vote: StoredVote) -> Result<Reply, RequestError> {
        self.check(peer, vote, true)?;
        if vote.term < self.raft.metrics().borrow_watched().current_term {
            return Err(RequestError::Deposed);
        }
        self.guard.mark_removed();
        let raft = self.raft.clone();
        drop(E::Rt::spawn(async move {
            // A task that panicked has reported that itself.
            drop(raft.shutdown().await);
        }));
        Ok(Reply::Removed)
    }

    async fn forward(&self, peer: u64, bytes: Blob) -> Result<Reply, RequestError> {
        let handler = self.handler.lock().clone();
        let Some(handler) = handler else {
            return Err(RequestError::NoHandler);
        };
        let handling = async move { handler(peer, bytes.0.into()).await };
        let answer = self.env.run_on(Executor::Main, Box::pin(handling)).await;
        if self.config.limits.forward_bytes_max < answer.len() {
            return Err(RequestError::AnswerTooLarge);
        }
        Ok(Reply::Forward(Blob(answer.into())))
    }
}

enum Work<E: Env> {
    Plain(Request),
    /// A snapshot that has arrived in full, and its leader's vote.
    Snapshot(StoredVote, Draft<FileOf<E>>),
}

/// Returns this member's view of the cluster.
pub(crate) fn survey<E: Env, S: StateMachine>(raft: &Raft<E, S>, guard: &RejoinGuard) -> Survey {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    Survey {
        joining: guard.phase() != Phase::Open,
        established: metrics.vote.is_committed()
            || metrics.last_applied.is_some()
            || metrics.last_log_index.is_some_and(|index| 0 < index),
        term: metrics.current_term,
        leads: metrics.vote.is_committed() && metrics.current_leader == Some(metrics.id),
        last: metrics.last_log_index,
        members: metrics.membership_config.membership().into(),
    }
}

async fn send<E: Env>(answers: &Answers<E>, id: u64, reply: &Reply) -> bool {
    answers.send(frame::encode(Kind::Reply, id, &codec::encode(reply))).await.is_ok()
}

async fn write_answers<E: Env>(
    mut writer: WriteHalf<Stream<E>>,
    mut encryptor: Encryptor,
    mut queue: AnswerQueue<E>,
) {
    while let Some(mut bytes) = queue.recv().await {
        while bytes.len() < WRITE_BYTES.get() {
            match queue.try_recv() {
                Ok(more) => bytes.extend_from_slice(&more),
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
            }
        }
        if link::write::<E>(&mut writer, &mut encryptor, &bytes).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_enter_leaves_the_count_unchanged() {
        let count = AtomicUsize::new(0);
        let first = Counted::enter(&count, 1);
        assert!(first.is_some());
        for _ in 0..3 {
            assert!(Counted::enter(&count, 1).is_none());
        }
        assert_eq!(count.load(Ordering::Acquire), 1);
        drop(first);
        assert_eq!(count.load(Ordering::Acquire), 0);
        assert!(Counted::enter(&count, 1).is_some());
    }
}
