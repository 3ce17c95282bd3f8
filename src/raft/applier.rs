//! Adapts the host's [`StateMachine`] to openraft and persists its snapshots.
//!
//! The state machine is only touched on [`Executor::Apply`], and snapshots are encoded on
//! [`Executor::Snapshot`], so neither delays a heartbeat.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};

use flurm_rt::{AsyncRuntime, Env, Executor, File, Fs, Mutex};
use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use crate::compaction::Compaction;
use crate::config::Config;
use crate::machine::{SnapshotChunks, StateMachine};
use crate::statistics::Recorder;
use crate::storage::observer::{self, Visible};
use crate::storage::reserve;
use crate::storage::snapshot::SNAPSHOT_FILE;
use crate::storage::snapshot_file::{self, CHUNK_BYTES, Draft, FileOf, SnapshotFile};
use crate::storage::stored::StoredLogId;
use crate::types::{Answer, CommittedLeader, LogId, Payload, SnapshotMeta, StoredMembership, TC};

/// The data of a snapshot; `None` from a builder, whose data openraft does not use.
pub(crate) type SnapshotData<E> = Option<SnapshotFile<FileOf<E>>>;
pub(crate) type OpenraftSnapshot<E> =
    openraft::Snapshot<CommittedLeader, crate::types::Membership, SnapshotData<E>>;

/// Apply progress, shared with the node's other tasks.
#[derive(Default)]
pub(crate) struct Progress {
    /// Number of entries applied, which is the index after the last one.
    pub(crate) applied: AtomicU64,
    /// Total size of the commands applied since the last snapshot started.
    pub(crate) bytes: AtomicU64,
    /// What `bytes` had reached when it was reset to start a snapshot, until one is complete.
    bytes_before_request: AtomicU64,
    /// Size of the last snapshot that was built or restored.
    pub(crate) snapshot_bytes: AtomicU64,
    /// Whether `bytes` has made a snapshot due.
    pub(crate) is_requested: AtomicBool,
    /// Number of proposals that wait for their outcome.
    pub(crate) proposals: AtomicUsize,
    /// Whether a snapshot is being built.
    pub(crate) is_building: AtomicBool,
    /// Whether a snapshot is being restored.
    pub(crate) is_restoring: AtomicBool,
    /// Whether the data directory is nearly full.
    pub(crate) is_short_of_space: AtomicBool,
    /// Counters for monitoring.
    pub(crate) recorder: Arc<Recorder>,
}

impl Progress {
    /// An estimate: the last snapshot, and all commands since.
    pub(crate) fn next_snapshot_bytes(&self) -> u64 {
        let parts = [&self.snapshot_bytes, &self.bytes_before_request, &self.bytes];
        parts.iter().map(|it| it.load(Ordering::Acquire)).sum()
    }

    /// Counts towards the next snapshot from now on.
    pub(crate) fn reset_bytes(&self) {
        let bytes = self.bytes.swap(0, Ordering::AcqRel);
        self.bytes_before_request.fetch_add(bytes, Ordering::AcqRel);
    }

    fn set_snapshot_bytes(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Release);
        self.bytes_before_request.store(0, Ordering::Release);
    }

    /// The current thresholds for snapshots.
    pub(crate) fn compaction(&self, config: &Config) -> Compaction {
        Compaction::of(config, self.snapshot_bytes.load(Ordering::Acquire))
    }
}

/// The number of entries up to and including `last`.
fn count(last: Option<LogId>) -> u64 {
    last.map_or(0, |id| id.index + 1)
}

/// How far a member's state machine has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ApplyProgress {
    /// Index of the last entry applied. Unlike [`crate::Status::applied`], it advances within a
    /// batch.
    pub applied: u64,
    /// Whether a snapshot is being restored, during which no entry is applied.
    pub is_restoring: bool,
}

/// Index of the snapshot on disk. Locked while it is replaced, so that a locally built snapshot
/// cannot replace a newer one received from the leader.
type Saved<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<Option<u64>>;

/// Applies the log to the host's state machine.
pub(crate) struct Applier<E: Env, S> {
    env: E,
    config: Arc<Config>,
    saved: Arc<Saved<E>>,
    machine: Arc<RwLock<S>>,
    applied: Option<LogId>,
    /// The last entry of the last snapshot that was started or restored.
    snapshot_at: Option<LogId>,
    progress: Arc<Progress>,
    members: StoredMembership,
}

impl<E: Env, S: StateMachine> Applier<E, S> {
    /// Wraps a state machine that is in its initial state.
    pub(crate) fn new(
        env: E,
        config: Arc<Config>,
        machine: Arc<RwLock<S>>,
        progress: Arc<Progress>,
    ) -> Self {
        let members = StoredMembership::default();
        let saved = Arc::new(Saved::<E>::new(None));
        Self { env, config, saved, machine, applied: None, snapshot_at: None, progress, members }
    }

    /// Whether a snapshot that openraft asks for is worth its cost.
    fn is_snapshot_due(&self) -> bool {
        let interval = self.progress.compaction(&self.config).after_entries;
        // openraft itself keeps the configured interval.
        interval == self.config.snapshot_every
            || self.progress.is_requested.load(Ordering::Acquire)
            || interval <= count(self.applied) - count(self.snapshot_at)
    }
}

/// Applies consecutive entries and answers their proposers.
fn apply_batch<R: AsyncRuntime, S: StateMachine>(
    member: u64,
    machine: &RwLock<S>,
    progress: &Progress,
    batch: Vec<EntryResponder<TC<R>>>,
) -> io::Result<()> {
    for (entry, responder) in batch {
        let id = entry.log_id;
        let at = StoredLogId::from(id).into();
        observer::show(member, || Visible::Applied(at, (&entry).into()));
        let answer = match entry.payload {
            Payload::Blank | Payload::Membership(_) => Vec::new(),
            Payload::Normal(command) => {
                progress.bytes.fetch_add(command.bytes().len() as u64, Ordering::AcqRel);
                // A poisoned lock is a bug already reported; the state behind it is unknown.
                let mut machine = machine.write().map_err(|_| panicked())?;
                let answer = machine.apply(id.index, id.leader_id.term, command.bytes());
                machine.failure().map_or(Ok(answer), |text| Err(damaged(text)))?
            }
        };
        progress.applied.store(id.index + 1, Ordering::Release);
        if let Some(responder) = responder {
            responder.send(Answer(answer));
        }
    }
    Ok(())
}

/// Replaces the state of `machine` with a snapshot.
async fn restore<F: File, S: StateMachine>(
    machine: &RwLock<S>,
    snapshot: &SnapshotFile<F>,
) -> io::Result<()> {
    let failed = |text| damaged(format!("could not restore the snapshot: {text}"));
    let mut restorer = machine.read().map_err(|_| panicked())?.begin_restore();
    let mut reader = snapshot.reader();
    while !reader.is_done() {
        let chunk = reader.next(CHUNK_BYTES).await?;
        restorer.push(&chunk).map_err(failed)?;
    }
    if machine.is_poisoned() {
        return Err(panicked());
    }
    restorer.finish(machine).map_err(failed)?;
    if let Some(last) = snapshot.header.meta.last {
        machine.write().map_err(|_| panicked())?.restored_at(last.index);
    }
    Ok(())
}

/// Makes a finished draft the member's snapshot if it is newer than that, or else removes it.
async fn keep_newer<E: Env>(
    env: &E,
    config: &Config,
    saved: &Saved<E>,
    snapshot: &SnapshotFile<FileOf<E>>,
) -> io::Result<()> {
    let Some(draft) = &snapshot.draft else { return Ok(()) };
    let index = snapshot.header.meta.last.map(|id| id.index);
    let mut saved = saved.lock().await;
    if index <= *saved {
        snapshot_file::discard(env.fs(), draft).await;
        return Ok(());
    }
    env.fs().rename(draft, &config.folder.join(SNAPSHOT_FILE)).await?;
    if !flurm_base::planted::is("raft_purges_behind_an_unsynced_snapshot") {
        env.fs().sync_dir(&config.folder).await?;
    }
    *saved = index;
    Ok(())
}

fn panicked() -> io::Error {
    io::Error::other("the state machine has panicked")
}

fn damaged(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

impl<E: Env, S: StateMachine> RaftStateMachine<TC<E::Rt>> for Applier<E, S> {
    type SnapshotData = SnapshotData<E>;
    type SnapshotBuilder = Builder<E>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TC<E::Rt>>>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id;
            assert_eq!(id.index, count(self.applied), "entries are applied without gaps");
            self.applied = Some(id);
            if let Payload::Membership(members) = &entry.payload {
                self.members = StoredMembership::new(Some(id), members.clone());
            }
            batch.push((entry, responder));
        }
        let (machine, progress) = (Arc::clone(&self.machine), Arc::clone(&self.progress));
        let member = self.config.id;
        let applying = async move { apply_batch::<E::Rt, S>(member, &machine, &progress, batch) };
        self.env.run_on(Executor::Apply, Box::pin(applying)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<E>> {
        if !force && !self.is_snapshot_due() {
            return None;
        }
        let builder = self.get_snapshot_builder().await;
        if builder.is_deferred && !force {
            self.progress.is_building.store(false, Ordering::Release);
            return None;
        }
        Some(builder)
    }

    async fn get_snapshot_builder(&mut self) -> Builder<E> {
        self.progress.is_building.store(true, Ordering::Release);
        self.progress.is_requested.store(false, Ordering::Release);
        self.progress.reset_bytes();
        self.snapshot_at = self.applied;
        let machine = Arc::clone(&self.machine);
        let freezing = async move {
            // A panic in `apply` leaves the state unfit for a snapshot.
            let machine = machine.read().ok().filter(|machine| machine.failure().is_none());
            machine.map(|machine| machine.can_snapshot().then(|| machine.snapshot_chunks()))
        };
        let chunks = self.env.run_on(Executor::Apply, Box::pin(freezing)).await;
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.members.clone() };
        Builder {
            env: self.env.clone(),
            config: Arc::clone(&self.config),
            saved: Arc::clone(&self.saved),
            progress: Arc::clone(&self.progress),
            meta,
            is_deferred: matches!(chunks, Some(None)),
            chunks: chunks.flatten(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData<E>,
    ) -> io::Result<()> {
        let snapshot = data.ok_or_else(|| io::Error::other("the snapshot has no file"))?;
        // A failure stops the member, so only success clears this.
        self.progress.is_restoring.store(true, Ordering::Release);
        // Restore first, so that an undecodable snapshot never replaces a valid one.
        let machine = Arc::clone(&self.machine);
        let restoring = async move { restore(&machine, &snapshot).await.map(|()| snapshot) };
        let snapshot = self.env.run_on(Executor::Apply, Box::pin(restoring)).await?;
        keep_newer(&self.env, &self.config, &self.saved, &snapshot).await?;
        self.progress.set_snapshot_bytes(snapshot.header.data_len);
        self.progress.applied.store(count(meta.last_log_id), Ordering::Release);
        (self.applied, self.snapshot_at) = (meta.last_log_id, meta.last_log_id);
        self.members = meta.last_membership.clone();
        self.progress.is_restoring.store(false, Ordering::Release);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<OpenraftSnapshot<E>>> {
        let mut saved = self.saved.lock().await;
        let Some(found) = SnapshotFile::open(self.env.fs(), &self.config.folder).await? else {
            return Ok(None);
        };
        *saved = (*saved).max(found.header.meta.last.map(|id| id.index));
        let meta = found.header.meta.clone().try_into().map_err(damaged)?;
        Ok(Some(openraft::Snapshot { meta, snapshot: Some(found) }))
    }
}

/// Writes a snapshot of a frozen state, while commands continue to be applied.
pub(crate) struct Builder<E: Env> {
    env: E,
    config: Arc<Config>,
    saved: Arc<Saved<E>>,
    progress: Arc<Progress>,
    meta: SnapshotMeta,
    /// Whether the state machine has put the snapshot off.
    is_deferred: bool,
    chunks: Option<SnapshotChunks>,
}

impl<E: Env> Builder<E> {
    /// Writes a durable draft. Leaves no file behind if it fails.
    async fn write(&self, chunks: SnapshotChunks) -> io::Result<SnapshotFile<FileOf<E>>> {
        let (fs, number) = (self.env.fs(), snapshot_file::draft_number(&self.env));
        // Without a reserve, the draft may fit all the same.
        let expected = self.progress.next_snapshot_bytes();
        drop(reserve::release_for_snapshot(fs, &self.config.folder, expected).await);
        let mut draft = Draft::create(fs, &self.config.folder, number, (&self.meta).into()).await?;
        let (path, max) = (draft.path.clone(), self.config.limits.snapshot_bytes_max);
        let writing = async move {
            for chunk in chunks {
                if (max as u64) < draft.header.data_len + chunk.len() as u64 {
                    return Err(io::Error::other(format!("it has more than {max} bytes")));
                }
                draft.append(&chunk).await?;
            }
            draft.finish().await
        };
        let written = self.env.run_on(Executor::Snapshot, Box::pin(writing)).await;
        if written.is_err() {
            snapshot_file::discard(fs, &path).await;
        }
        written
    }
}

impl<E: Env> RaftSnapshotBuilder<TC<E::Rt>> for Builder<E> {
    type SnapshotData = SnapshotData<E>;

    async fn build_snapshot(&mut self) -> io::Result<OpenraftSnapshot<E>> {
        if self.is_deferred {
            self.progress.is_building.store(false, Ordering::Release);
            return Ok(openraft::Snapshot { meta: SnapshotMeta::default(), snapshot: None });
        }
        let chunks = self.chunks.take().ok_or_else(panicked)?;
        let meta = match self.write(chunks).await {
            // A failure from here on is fatal: it leaves unknown which snapshot is durable.
            Ok(snapshot) => {
                keep_newer(&self.env, &self.config, &self.saved, &snapshot).await?;
                self.progress.set_snapshot_bytes(snapshot.header.data_len);
                self.meta.clone()
            }
            // An error would stop the member. openraft ignores a snapshot without entries instead,
            // and the log still holds everything after the last snapshot.
            Err(error) => {
                tracing::error!(
                    "could not write a snapshot in {}: {error}; keeping the log until the next one \
                     is due",
                    self.config.folder.display()
                );
                SnapshotMeta::default()
            }
        };
        self.progress.is_building.store(false, Ordering::Release);
        Ok(openraft::Snapshot { meta, snapshot: None })
    }
}
