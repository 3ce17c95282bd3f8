//! Adapts the host's [`StateMachine`] to openraft and persists its snapshots.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use flurm_rt::{AsyncRuntime, Env, Fs, Mutex};
use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use crate::config::Config;
use crate::machine::{SnapshotChunks, StateMachine};
use crate::statistics::Recorder;
use crate::storage::observer::{self, Visible};
use crate::storage::snapshot::SNAPSHOT_FILE;
use crate::storage::snapshot_file::{self, CHUNK_BYTES, Draft, FileOf, SnapshotFile};
use crate::storage::stored::StoredLogId;
use crate::types::{Answer, CommittedLeader, LogId, Payload, SnapshotMeta, StoredMembership, TC};

/// The data of a snapshot; `None` from a builder, whose data openraft does not use.
pub(crate) type SnapshotData<E> = Option<SnapshotFile<FileOf<E>>>;
pub(crate) type OpenraftSnapshot<E> =
    openraft::Snapshot<CommittedLeader, u64, crate::types::PeerInfo, SnapshotData<E>>;

/// Apply progress, shared with the node's other tasks.
#[derive(Default)]
pub(crate) struct Progress {
    /// Number of entries applied, which is the index after the last one.
    pub(crate) applied: AtomicU64,
    /// Total size of the commands applied since the last snapshot started.
    pub(crate) bytes: AtomicU64,
    /// Whether a snapshot is being built.
    pub(crate) is_building: AtomicBool,
    /// Whether a snapshot is being restored.
    pub(crate) is_restoring: AtomicBool,
    /// Counters for monitoring.
    pub(crate) recorder: Arc<Recorder>,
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
        Self { env, config, saved, machine, applied: None, progress, members }
    }

    fn set_applied(&mut self, applied: Option<LogId>) {
        self.applied = applied;
        let count = applied.map_or(0, |id| id.index + 1);
        self.progress.applied.store(count, Ordering::Release);
    }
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
    env.fs().sync_dir(&config.folder).await?;
    *saved = index;
    Ok(())
}

fn panicked() -> io::Error {
    io::Error::other("the state machine has panicked")
}

fn damaged(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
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
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id;
            let expected = self.applied.map_or(0, |applied| applied.index + 1);
            assert_eq!(id.index, expected, "entries are applied without gaps");
            let at = StoredLogId::from(id).into();
            observer::show(self.config.id, || Visible::Applied(at, (&entry).into()));
            let answer = match entry.payload {
                Payload::Blank => Vec::new(),
                Payload::Normal(command) => {
                    let bytes = command.bytes().len() as u64;
                    self.progress.bytes.fetch_add(bytes, Ordering::AcqRel);
                    // A poisoned lock is a bug already reported; the state behind it is unknown.
                    let mut machine = self.machine.write().map_err(|_| panicked())?;
                    let answer = machine.apply(id.index, id.leader_id.term, command.bytes());
                    machine.failure().map_or(Ok(answer), |text| Err(damaged(text)))?
                }
                Payload::Membership(members) => {
                    self.members = StoredMembership::new(Some(id), members);
                    Vec::new()
                }
            };
            self.set_applied(Some(id));
            if let Some(responder) = responder {
                responder.send(Answer(answer));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder<E> {
        self.progress.is_building.store(true, Ordering::Release);
        self.progress.bytes.store(0, Ordering::Release);
        // A panic in `apply` leaves the state unfit for a snapshot.
        let machine = self.machine.read().ok().filter(|machine| machine.failure().is_none());
        let chunks = machine.map(|machine| machine.snapshot_chunks());
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.members.clone() };
        Builder {
            env: self.env.clone(),
            config: Arc::clone(&self.config),
            saved: Arc::clone(&self.saved),
            progress: Arc::clone(&self.progress),
            meta,
            chunks,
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
        let failed = |text| damaged(format!("could not restore the snapshot: {text}"));
        // Restore first, so that an undecodable snapshot never replaces a valid one.
        let (mut reader, mut restorer) = (snapshot.reader(), S::restorer());
        while !reader.is_done() {
            let chunk = reader.next(CHUNK_BYTES).await?;
            restorer.push(&chunk).map_err(failed)?;
        }
        if self.machine.is_poisoned() {
            return Err(panicked());
        }
        restorer.finish(&self.machine).map_err(failed)?;
        if let Some(last) = meta.last_log_id {
            self.machine.write().map_err(|_| panicked())?.restored_at(last.index);
        }
        keep_newer(&self.env, &self.config, &self.saved, &snapshot).await?;
        self.set_applied(meta.last_log_id);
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
    chunks: Option<SnapshotChunks>,
}

impl<E: Env> Builder<E> {
    /// Writes a durable draft. Leaves no file behind if it fails.
    async fn write(&self, chunks: SnapshotChunks) -> io::Result<SnapshotFile<FileOf<E>>> {
        let (fs, number) = (self.env.fs(), snapshot_file::draft_number(&self.env));
        let mut draft = Draft::create(fs, &self.config.folder, number, (&self.meta).into()).await?;
        let (path, max) = (draft.path.clone(), self.config.limits.snapshot_bytes_max);
        let writing = async move {
            // Waiting for each write lets other tasks run between chunks.
            for chunk in chunks {
                if (max as u64) < draft.header.data_len + chunk.len() as u64 {
                    return Err(io::Error::other(format!("it has more than {max} bytes")));
                }
                draft.append(&chunk).await?;
            }
            draft.finish().await
        };
        let written = writing.await;
        if written.is_err() {
            snapshot_file::discard(fs, &path).await;
        }
        written
    }
}

impl<E: Env> RaftSnapshotBuilder<TC<E::Rt>> for Builder<E> {
    type SnapshotData = SnapshotData<E>;

    async fn build_snapshot(&mut self) -> io::Result<OpenraftSnapshot<E>> {
        let chunks = self.chunks.take().ok_or_else(panicked)?;
        let meta = match self.write(chunks).await {
            // A failure from here on is fatal: it leaves unknown which snapshot is durable.
            Ok(snapshot) => {
                keep_newer(&self.env, &self.config, &self.saved, &snapshot).await?;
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
