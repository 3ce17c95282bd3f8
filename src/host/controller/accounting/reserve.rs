//! Divides a disk between the Raft log and the embedded store.

use flurm_raft::Config;
use flurm_rt::{Database, Env, Fs};

use super::STORE_FILE;
use crate::controller::state::Controller;

/// The log's share for a small state: the entries before and after a snapshot, twice over.
const SHARE_MIN: u64 = 512 << 20;
/// The share grows by this multiple of the snapshot: for itself, for one that is being written or
/// received, and for a log that grows as large.
const SNAPSHOT_COPIES: u64 = 4;
/// The part of a small disk that the entries between two snapshots may take.
const COMPACTION_DIVISOR: u64 = 16;
const COMPACTION_BYTES_MIN: u64 = 1 << 20;

/// Compacts the log sooner on a small disk, so that it stays within its share.
pub(crate) async fn fit_log<E: Env>(env: &E, mut config: Config) -> Config {
    if let Ok(capacity @ 1..) = env.fs().capacity(&config.folder).await {
        let bytes = (capacity / COMPACTION_DIVISOR).max(COMPACTION_BYTES_MIN);
        let limits = &mut config.limits;
        limits.snapshot_after_bytes = limits.snapshot_after_bytes.min(bytes);
        limits.segment_bytes = limits.segment_bytes.min(bytes / 4);
    }
    config
}

/// The bytes that must stay available in the data directory; `None` if it cannot be measured.
pub(super) async fn measure<E: Env>(controller: &Controller<E>) -> Option<u64> {
    let (fs, directory) = (controller.env().fs(), controller.data_dir());
    let capacity = fs.capacity(directory).await.ok()?;
    let mut files = fs.list(directory).await.unwrap_or_default();
    files.retain(|file| !file.name.starts_with(STORE_FILE));
    let snapshots = files.iter().filter(|file| file.name.starts_with("snapshot"));
    let snapshot = snapshots.map(|file| file.len).max().unwrap_or(0);
    let share = (SHARE_MIN + SNAPSHOT_COPIES * snapshot).min(capacity / 2);
    let used = files.iter().map(|file| file.len).sum();
    // A log that has outgrown its share must still be able to write its next snapshot.
    Some(share.saturating_sub(used).max(share / 4 + snapshot))
}

/// Keeps `database` out of the log's share.
pub(super) async fn impose<E: Env>(controller: &Controller<E>, database: &dyn Database) {
    if let Some(bytes) = measure(controller).await {
        database.reserve_space(controller.data_dir(), bytes);
    }
}
