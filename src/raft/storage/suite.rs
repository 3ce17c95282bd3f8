//! openraft's storage test suite, on [`Store`] and [`Applier`] over real files.
//!
//! The suite skips indexes, which Raft never does and these two refuse. [`Padded`] fills the gaps
//! with blank entries.

use std::io;
use std::sync::{Arc, RwLock};

use flurm_base::BoxError;
use flurm_rt::{Env, Fs};
use flurm_rt_tokio::{Tokio, TokioRuntime};
use futures_util::{Stream, TryStreamExt, stream};
use openraft::StorageError;
use openraft::storage::{
    EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftLogStorageExt,
    RaftStateMachine,
};
use openraft::testing::log::{StoreBuilder, Suite};

use super::disk::Disk;
use super::log::{Log, LogConfig};
use super::snapshot_file::{Draft, draft_number};
use super::store::Store;
use super::stored::StoredLogId;
use crate::applier::{Applier, Builder, OpenraftSnapshot, SnapshotData};
use crate::codec::Blob;
use crate::types::{Command, Entry, LogId, Payload, SnapshotMeta, StoredMembership, TC, Vote};
use crate::{Config, StateMachine};

type Types = TC<TokioRuntime>;

/// A part of the storage, and its directory.
struct Padded<T>(T, std::path::PathBuf);

/// Returns `entries`, after blank ones from `last` up to the first of them.
fn padded(last: Option<LogId>, entries: Vec<Entry>) -> Vec<Entry> {
    let first = entries[0].log_id;
    let blank = |index| Entry { log_id: LogId { index, ..first }, payload: Payload::Blank };
    (last.map_or(0, |id| id.index + 1)..first.index).map(blank).chain(entries).collect()
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(async fn $name(&mut self, $($argument: $type),*) -> $result {
            self.0.$name($($argument),*).await
        })*
    };
}

impl RaftLogStorage<Types> for Padded<Store<Tokio>> {
    type LogReader = Store<Tokio>;

    forward! {
        get_log_state() -> io::Result<LogState<Types>>;
        get_log_reader() -> Store<Tokio>;
        save_vote(vote: &Vote) -> io::Result<()>;
        save_committed(last: Option<LogId>) -> io::Result<()>;
        read_committed() -> io::Result<Option<LogId>>;
        truncate_after(last: Option<LogId>) -> io::Result<()>;
        purge(last: LogId) -> io::Result<()>;
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let entries = Vec::from_iter(entries);
        let last = self.0.get_log_state().await?.last_log_id;
        self.0.append(padded(last, entries), done).await
    }
}

impl RaftStateMachine<Types> for Padded<Applier<Tokio, Stateless>> {
    type SnapshotData = SnapshotData<Tokio>;
    type SnapshotBuilder = Builder<Tokio>;

    forward! {
        applied_state() -> io::Result<(Option<LogId>, StoredMembership)>;
        try_create_snapshot_builder(force: bool) -> Option<Builder<Tokio>>;
        get_snapshot_builder() -> Builder<Tokio>;
        get_current_snapshot() -> io::Result<Option<OpenraftSnapshot<Tokio>>>;
    }

    /// The suite passes another member's file, for which the transport would write a draft.
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData<Tokio>,
    ) -> io::Result<()> {
        let env = Tokio::default();
        let mut draft = Draft::create(env.fs(), &self.1, 0, meta.into()).await?;
        draft.append(&data.unwrap().reader().next(usize::MAX).await?).await?;
        self.0.install_snapshot(meta, Some(draft.finish().await?)).await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let entries = entries.map_ok(|(entry, _)| entry).try_collect().await?;
        let entries = padded(self.0.applied_state().await?.0, entries);
        self.0.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await
    }
}

/// The suite applies no command.
struct Stateless;

impl StateMachine for Stateless {
    fn apply(&mut self, _index: u64, _term: u64, _command: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        b"state".to_vec()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        assert_eq!(bytes, b"state");
        Ok(())
    }
}

type Parts = ((), Padded<Store<Tokio>>, Padded<Applier<Tokio, Stateless>>);

/// Builds each store in a new subdirectory.
impl StoreBuilder<Types, Padded<Store<Tokio>>, Padded<Applier<Tokio, Stateless>>> for Config {
    async fn build(&self) -> Result<Parts, StorageError<Types>> {
        let env = Tokio::default();
        let folder = self.folder.join(draft_number(&env).to_string());
        let config = Config { folder: folder.clone(), ..self.clone() };
        env.fs().create_folder(&config.folder, 0o700).await.unwrap();
        let opened = Log::open(env.fs(), LogConfig::of(&config), Box::new(|| 1)).await;
        let (log, recovered) = opened.unwrap();
        let disk = Disk::start(env.clone(), config.id, log, Arc::default());
        let store = Store::new(config.id, recovered.contents, disk).unwrap();
        let applier =
            Applier::new(env, config.into(), RwLock::new(Stateless).into(), Arc::default());
        Ok(((), Padded(store, folder.clone()), Padded(applier, folder)))
    }
}

#[tokio::test]
async fn the_store_passes_the_suite_of_openraft() {
    let dir = std::env::temp_dir().join(format!("flurm-raft-suite-{}", std::process::id()));
    Suite::test_all(Config::new("suite", 0, Vec::new(), dir.clone())).await.unwrap();
    Tokio::default().fs().remove_tree(&dir).await.unwrap();
}

#[tokio::test]
async fn a_read_from_disk_returns_what_a_concurrent_purge_or_truncation_leaves() {
    let dir = std::env::temp_dir().join(format!("flurm-raft-race-{}", std::process::id()));
    let config = Config::new("race", 0, Vec::new(), dir.clone());
    let id = |index| LogId::from(StoredLogId { term: 1, index });
    for (is_purge, first) in [(true, 2), (false, 0)] {
        let ((), Padded(mut store, _), _) = config.build().await.unwrap();
        // The last entry exceeds the cache, so all are evicted.
        let payload = Payload::Normal(Command(Blob(vec![0; 5 << 20].into())));
        let entries = padded(None, vec![Entry { log_id: id(4), payload }]);
        store.blocking_append(entries).await.unwrap();
        store.evict(4);
        let mut reader = store.clone();
        let mut read = std::pin::pin!(reader.limited_get_log_entries(0, 4));
        assert!(futures_util::FutureExt::now_or_never(&mut read).is_none());
        match is_purge {
            true => store.purge(id(1)).await.unwrap(),
            false => store.truncate_after(Some(id(1))).await.unwrap(),
        }
        let ids: Vec<_> = read.await.unwrap().iter().map(|entry| entry.log_id).collect();
        assert_eq!(ids, [id(first), id(first + 1)]);
        store.close().await;
    }
    Tokio::default().fs().remove_tree(&dir).await.unwrap();
}
