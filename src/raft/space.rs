//! Keeps the [`reserve`] filled, and removes the log when space is short.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env, WatchReceiver};

use crate::applier::Progress;
use crate::config::Config;
use crate::machine::StateMachine;
use crate::storage::reserve;
use crate::storage::store::Store;
use crate::transport::link::StopWatch;
use crate::transport::server::Raft;

const INTERVAL: Duration = Duration::from_secs(1);
/// While space is short, snapshots are a further interval apart for each this many bytes of theirs.
const SNAPSHOT_BYTES_PER_INTERVAL: u64 = 20 << 20;

/// The task that watches the free space of the data directory.
pub(crate) struct SpaceMonitor<E: Env, S: StateMachine> {
    pub(crate) env: E,
    pub(crate) config: Arc<Config>,
    pub(crate) raft: Raft<E, S>,
    pub(crate) store: Store<E>,
    pub(crate) progress: Arc<Progress>,
}

impl<E: Env, S: StateMachine> SpaceMonitor<E, S> {
    pub(crate) async fn run(self, mut stopping: StopWatch<E>) {
        let (dir, progress) = (&self.config.folder, &*self.progress);
        let (mut pause, mut compacted) = (0_u64, 0);
        while E::Rt::timeout(INTERVAL, stopping.changed()).await.is_err() {
            // A snapshot that is being written has taken its space from the reserve.
            if progress.is_building.load(Ordering::Acquire) {
                continue;
            }
            let snapshot = progress.next_snapshot_bytes();
            let is_short = match reserve::refill(self.env.fs(), dir, Some(snapshot)).await {
                Ok(is_short) => is_short,
                Err(error) if error.kind() == ErrorKind::Unsupported => return,
                Err(error) => error.kind() == ErrorKind::StorageFull,
            };
            if !progress.is_short_of_space.swap(is_short, Ordering::AcqRel) && is_short {
                tracing::warn!("the file system of {} is nearly full", dir.display());
            }
            let applied = progress.applied.load(Ordering::Acquire);
            pause = pause.saturating_sub(1);
            if is_short && pause == 0 && compacted < applied {
                (pause, compacted) = (2 + snapshot / SNAPSHOT_BYTES_PER_INTERVAL, applied);
                self.store.start_segment().await;
                progress.is_requested.store(true, Ordering::Release);
                // Fails only if the node has stopped.
                drop(self.raft.trigger().snapshot().await);
            }
        }
    }
}
