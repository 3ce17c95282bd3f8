//! A file that holds disk space, which the member takes back when the file system is full.
//!
//! One part is for the log, so that a member can vote and commit the commands that free space. The
//! rest is for the next snapshot, after which the log can be removed. The file has no content.

use std::io::{self, ErrorKind};
use std::path::Path;

use flurm_rt::{File, Fs, OpenMode};

/// File name of the reserve.
pub const RESERVE_FILE: &str = "reserve";
/// The log's part on all but small disks.
const LOG_BYTES_MAX: u64 = 16 << 20;
/// The least that is taken back at once.
const STEP_BYTES: u64 = 16 << 10;

/// The log's part of the reserve on a file system of this capacity.
pub fn log_reserve(capacity: u64) -> u64 {
    LOG_BYTES_MAX.min(capacity / 16)
}

/// Brings the reserve towards the log's part plus `snapshot` bytes, as far as there is space.
/// It does not shrink if those are unknown. Returns whether little space is left beside it.
pub(crate) async fn refill<F: Fs>(fs: &F, dir: &Path, snapshot: Option<u64>) -> io::Result<bool> {
    let (log, available) = (log_reserve(fs.capacity(dir).await?), fs.available(dir).await?);
    if flurm_base::planted::is("raft_keeps_no_reserve") {
        return Ok(false);
    }
    let file = fs.open(&dir.join(RESERVE_FILE), OpenMode::Create).await?;
    let len = file.len().await?;
    let wanted = log + snapshot.unwrap_or(0).next_multiple_of(log / 4 + 1);
    let growth = wanted.saturating_sub(len).min(available.saturating_sub(2 * STEP_BYTES));
    if growth > 0 {
        file.allocate(len + growth).await?;
    } else if len > 2 * wanted && snapshot.is_some() {
        file.set_len(wanted).await?;
    }
    Ok(available - growth < log)
}

/// Frees up to `bytes`, and keeps `floor`. Returns whether it freed any.
async fn release<F: Fs>(fs: &F, dir: &Path, bytes: u64, floor: u64) -> io::Result<bool> {
    let file = fs.open(&dir.join(RESERVE_FILE), OpenMode::Update).await?;
    let len = file.len().await?;
    if len > floor {
        flurm_base::sometimes!("a member took disk space from its reserve");
        file.set_len(len.saturating_sub(bytes).max(floor)).await?;
    }
    Ok(len > floor)
}

/// Repeats a write of the log, of about `bytes`, while the reserve has space to give.
pub(crate) async fn retry<F: Fs, T, W: Future<Output = io::Result<T>>>(
    fs: &F,
    (dir, bytes): (&Path, u64),
    mut write: impl FnMut() -> W,
) -> io::Result<T> {
    loop {
        let result = write().await;
        let kind = result.as_ref().err().map(io::Error::kind);
        if !matches!(kind, Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
            || !release(fs, dir, bytes + STEP_BYTES, 0).await.unwrap_or(false)
        {
            return result;
        }
    }
}

/// Frees what a snapshot of `bytes` lacks. The log keeps half of its part.
pub(crate) async fn release_for_snapshot<F: Fs>(fs: &F, dir: &Path, bytes: u64) -> io::Result<()> {
    let log = log_reserve(fs.capacity(dir).await?);
    match (bytes + log / 4).saturating_sub(fs.available(dir).await?) {
        0 => Ok(()),
        missing => release(fs, dir, missing, log / 2).await.map(drop),
    }
}
