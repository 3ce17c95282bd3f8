//! The task that owns the log files and implements group commit.
//!
//! Requests are served in order. Those that arrive during a sync form the next group, so one sync
//! covers many commands under load, and a command on an idle system waits for only one.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_rt::{
    AsyncRuntime, Env, Instant, Mpsc, MpscReceiver, MpscSender, Oneshot, OneshotSender,
    TryRecvError,
};
use openraft::storage::IOFlushed;

use crate::statistics::Recorder;
use crate::storage::log::Log;
use crate::storage::observer::{self, Visible};
use crate::storage::segment::Record;
use crate::storage::stored::{StoredEntry, StoredLogId, StoredPayload};
use crate::types::TC;

/// Capacity of the request queue.
static QUEUE_MAX: Knob<usize> = Knob::new("raft.disk.queue_max", 1024, 1, 1024);
/// Size at which a group is closed.
static GROUP_BYTES: Knob<usize> = Knob::new("raft.disk.group_bytes", 4 << 20, 1, 8 << 20);
/// Idle time after which the sync watermark is advanced.
static MARK_DELAY: Knob<Duration> = Knob::new(
    "raft.disk.mark_delay",
    Duration::from_millis(200),
    Duration::from_millis(1),
    Duration::from_secs(2),
);

type Sender<E, T> = <<<E as Env>::Rt as AsyncRuntime>::Mpsc as Mpsc>::Sender<T>;
type Receiver<E, T> = <<<E as Env>::Rt as AsyncRuntime>::Mpsc as Mpsc>::Receiver<T>;
type Promise<E, T> = <<<E as Env>::Rt as AsyncRuntime>::Oneshot as Oneshot>::Sender<T>;

/// Completion callback of a request.
pub(crate) enum Done<E: Env> {
    /// openraft's callback for appended entries.
    Flushed(IOFlushed<TC<E::Rt>>),
    /// A waiting caller.
    Caller(Promise<E, io::Result<()>>),
}

impl<E: Env> Done<E> {
    fn complete(self, result: &io::Result<()>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        match self {
            Self::Flushed(callback) => callback.io_completed(result),
            // The caller may have been cancelled.
            Self::Caller(promise) => drop(promise.send(result)),
        }
    }
}

enum Request<E: Env> {
    Write(Vec<Record>, Done<E>),
    /// Reads a prefix of these entries, in about this many bytes.
    Read(Range<u64>, u64, Promise<E, io::Result<Vec<StoredEntry>>>),
    /// Removes the segments that hold only entries up to this one, in turn with later requests.
    Purge(StoredLogId),
    StartSegment,
    /// Removes all entries. The log continues after this one.
    Reset(StoredLogId, Done<E>),
    Close(Done<E>),
}

/// Cloneable handle to the disk task.
#[derive(Clone)]
pub(crate) struct Disk<E: Env> {
    sender: Sender<E, Request<E>>,
}

fn gone() -> io::Error {
    io::Error::other("the log is closed")
}

impl<E: Env> Disk<E> {
    /// Spawns the disk task.
    pub(crate) fn start(env: E, member: u64, log: Log<E::Fs>, recorder: Arc<Recorder>) -> Self {
        let (sender, receiver) = <E::Rt as AsyncRuntime>::Mpsc::channel(QUEUE_MAX.get());
        drop(E::Rt::spawn(run(Owner { env, member, recorder }, log, receiver)));
        Self { sender }
    }

    async fn request(&self, request: Request<E>) -> io::Result<()> {
        match self.sender.send(request).await {
            Ok(()) => Ok(()),
            Err(refused) => {
                let result = Err(gone());
                match refused.0 {
                    Request::Write(_, done) | Request::Reset(_, done) | Request::Close(done) => {
                        done.complete(&result);
                    }
                    Request::Read(..) | Request::Purge(_) | Request::StartSegment => {}
                }
                result
            }
        }
    }

    /// Queues `records`; `done` completes once they are durable.
    pub(crate) async fn write(&self, records: Vec<Record>, done: Done<E>) -> io::Result<()> {
        self.request(Request::Write(records, done)).await
    }

    /// Writes records and waits until they are durable.
    pub(crate) async fn write_through(&self, records: Vec<Record>) -> io::Result<()> {
        let (promise, answer) = <E::Rt as AsyncRuntime>::Oneshot::channel();
        self.request(Request::Write(records, Done::Caller(promise))).await?;
        answer.await.unwrap_or_else(|_| Err(gone()))
    }

    /// See [`Log::read`]. Earlier writes are complete by then.
    pub(crate) async fn read(
        &self,
        entries: Range<u64>,
        bytes_max: u64,
    ) -> io::Result<Vec<StoredEntry>> {
        let (promise, answer) = <E::Rt as AsyncRuntime>::Oneshot::channel();
        self.request(Request::Read(entries, bytes_max, promise)).await?;
        answer.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Starts to remove the entries up to `upto`. A failure makes the next write fail.
    pub(crate) async fn purge(&self, upto: StoredLogId) -> io::Result<()> {
        self.request(Request::Purge(upto)).await
    }

    /// See [`Log::start_segment`]. A failure makes the next write fail.
    pub(crate) async fn start_segment(&self) -> io::Result<()> {
        self.request(Request::StartSegment).await
    }

    /// Removes all entries, and continues after `upto`.
    pub(crate) async fn reset(&self, upto: StoredLogId) -> io::Result<()> {
        let (promise, answer) = <E::Rt as AsyncRuntime>::Oneshot::channel();
        self.request(Request::Reset(upto, Done::Caller(promise))).await?;
        answer.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Flushes pending writes, advances the watermark and stops the task. Idempotent.
    pub(crate) async fn close(&self) {
        let (promise, answer) = <E::Rt as AsyncRuntime>::Oneshot::channel();
        if self.request(Request::Close(Done::Caller(promise))).await.is_ok() {
            // An error means that the task has already stopped.
            drop(answer.await);
        }
    }
}

/// Approximate encoded size of `record`, in bytes.
fn weight(record: &Record) -> usize {
    let payload = match record {
        Record::Entry(StoredEntry { payload: StoredPayload::Command(bytes), .. }) => bytes.0.len(),
        Record::Entry(_)
        | Record::Vote(_)
        | Record::Truncate(_)
        | Record::Reset(_)
        | Record::Committed(_) => 0,
    };
    payload + 64
}

struct Group<E: Env> {
    records: Vec<Record>,
    bytes: usize,
    waiting: Vec<Done<E>>,
}

/// The member that owns the log.
struct Owner<E> {
    env: E,
    member: u64,
    recorder: Arc<Recorder>,
}

impl<E: Env> Owner<E> {
    /// Writes records as one group; on success they are durable.
    async fn write(&self, log: &mut Log<E::Fs>, records: &[Record]) -> io::Result<()> {
        observer::show_writes(self.member, records);
        let begun = <E::Rt as AsyncRuntime>::Instant::now();
        log.write(self.env.fs(), records).await?;
        let micros = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.recorder.synced(Span(micros));
        observer::show(self.member, || Visible::Written);
        Ok(())
    }
}

async fn run<E: Env>(owner: Owner<E>, mut log: Log<E::Fs>, mut receiver: Receiver<E, Request<E>>) {
    let (mut next, mut purging) = (None, None);
    loop {
        // One segment at a time, so that a long purge does not hold up commits.
        if let Some(upto) = purging {
            let removed = log.purge_oldest(owner.env.fs(), upto).await;
            purging = purging.filter(|_| matches!(removed, Ok(true)));
            report("remove old log files", &removed.map(drop));
            next = next.or_else(|| receiver.try_recv().ok());
            if next.is_none() {
                continue;
            }
        }
        let request = match next.take() {
            Some(request) => request,
            None => match receive::<E>(&mut log, &mut receiver).await {
                Some(request) => request,
                None => return,
            },
        };
        match request {
            Request::Write(records, done) => {
                let bytes = records.iter().map(weight).sum();
                let mut group = Group { records, bytes, waiting: vec![done] };
                next = gather::<E>(&mut group, &mut receiver);
                write_group(&owner, &mut log, group).await;
            }
            Request::Read(entries, bytes_max, promise) => {
                // The caller may have been cancelled.
                drop(promise.send(log.read(owner.env.fs(), entries, bytes_max).await));
            }
            Request::Purge(upto) => purging = Some(upto),
            Request::StartSegment => {
                report("start a log file", &log.start_segment(owner.env.fs()).await)
            }
            Request::Reset(upto, done) => {
                let result = reset(&owner, &mut log, upto).await;
                report("remove old log files", &result);
                done.complete(&result);
            }
            Request::Close(done) => {
                if let Some(upto) = purging {
                    report("remove old log files", &log.purge(owner.env.fs(), upto).await);
                }
                if log.unmarked() {
                    report("write the sync watermark", &log.set_mark().await);
                }
                done.complete(&Ok(()));
                return;
            }
        }
    }
}

/// Waits for a request, advancing the watermark while idle.
async fn receive<E: Env>(
    log: &mut Log<E::Fs>,
    receiver: &mut Receiver<E, Request<E>>,
) -> Option<Request<E>> {
    if log.unmarked() {
        if let Ok(request) = E::Rt::timeout(MARK_DELAY.get(), receiver.recv()).await {
            return request;
        }
        report("write the sync watermark", &log.set_mark().await);
    }
    receiver.recv().await
}

/// Adds queued writes to `group`. Returns the first request that is not a write.
fn gather<E: Env>(
    group: &mut Group<E>,
    receiver: &mut Receiver<E, Request<E>>,
) -> Option<Request<E>> {
    while group.bytes < GROUP_BYTES.get() {
        match receiver.try_recv() {
            Ok(Request::Write(mut records, done)) => {
                group.bytes += records.iter().map(weight).sum::<usize>();
                group.records.append(&mut records);
                group.waiting.push(done);
            }
            Ok(other) => return Some(other),
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => return None,
        }
    }
    None
}

/// Writes a group, splitting it if it exceeds the group size limit.
async fn write_group<E: Env>(owner: &Owner<E>, log: &mut Log<E::Fs>, mut group: Group<E>) {
    if flurm_base::planted::is("raft_acknowledges_before_sync") {
        group.waiting.drain(..).for_each(|done| done.complete(&Ok(())));
    }
    let mut result = Ok(());
    let mut rest = group.records.as_slice();
    while !rest.is_empty() && result.is_ok() {
        let mut bytes = 0;
        let mut count = 0;
        while count < rest.len() && bytes < GROUP_BYTES.get() {
            bytes += weight(&rest[count]);
            count += 1;
        }
        let (piece, tail) = rest.split_at(count);
        result = owner.write(log, piece).await;
        rest = tail;
    }
    report("write the log", &result);
    for done in group.waiting {
        done.complete(&result);
    }
}

async fn reset<E: Env>(
    owner: &Owner<E>,
    log: &mut Log<E::Fs>,
    upto: StoredLogId,
) -> io::Result<()> {
    owner.write(log, &[Record::Reset(upto)]).await?;
    log.start_segment(owner.env.fs()).await?;
    log.purge(owner.env.fs(), upto).await
}

fn report(operation: &str, result: &io::Result<()>) {
    if let Err(error) = result {
        flurm_base::sometimes!("a member stopped because its disk failed");
        tracing::error!("could not {operation}: {error}; stopping Raft member");
    }
}
