//! Reads a data directory or a backup into memory. Files are only ever opened for reading.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use flurm_host::admin::backup::{self, Header};
use flurm_model::Cluster;
use flurm_raft::Archive;
use flurm_rt::{Env, Fs, OpenMode};
use flurm_rt_tokio::Tokio;

use super::error::OfflineError;

const MARK_FILE: &str = "log-mark";
const SEGMENT_PREFIX: &str = "log-";
const SNAPSHOT_FILE: &str = "snapshot";
/// A running controller may delete or extend a file between two reads.
const ATTEMPTS: usize = 4;

/// Reads and validates the log and the snapshot.
pub(super) fn archive(directory: &Path) -> Result<Archive, OfflineError> {
    let attempt = || {
        let files = read_files(directory).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => OfflineError::Forbidden(error),
            _ => error.into(),
        })?;
        if files.keys().all(|name| name == MARK_FILE) {
            return Err(without_log(directory));
        }
        Archive::read(&files).map_err(|error| OfflineError::Damaged(error.into()))
    };
    (1..ATTEMPTS).fold(attempt(), |result, _| result.or_else(|_| attempt()))
}

/// Reads in an order that is consistent while a controller writes: the log reaches at least its
/// earlier watermark, and the later snapshot covers whatever was purged.
fn read_files(directory: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut read = |name: &str| {
        let path = directory.join(name);
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_file() => {
                drop(files.insert(name.to_owned(), fs::read(path)?))
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
        Ok(())
    };
    read(MARK_FILE)?;
    let is_segment = |name: &&String| name.starts_with(SEGMENT_PREFIX) && *name != MARK_FILE;
    names(directory)?.iter().filter(is_segment).try_for_each(|name| read(name))?;
    read(SNAPSHOT_FILE)?;
    Ok(files)
}

fn names(directory: &Path) -> io::Result<Vec<String>> {
    let name =
        |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let mut names = fs::read_dir(directory)?.map(name).collect::<io::Result<Vec<String>>>()?;
    names.sort();
    Ok(names)
}

fn without_log(directory: &Path) -> OfflineError {
    let inner = names(directory).unwrap_or_default().into_iter().map(|name| directory.join(name));
    let hint = match inner.into_iter().find(|inner| inner.join(MARK_FILE).is_file()) {
        Some(inner) => format!("try {}", inner.display()),
        None => String::from("give a controller's DataDir"),
    };
    OfflineError::NoLog { hint }
}

/// Verifies a backup and decodes its state.
pub(super) async fn backup(path: &Path) -> Result<(Header, Cluster), OfflineError> {
    if !fs::metadata(path)?.is_file() {
        return Err(OfflineError::NotAFile);
    }
    let env = Tokio::new();
    let file = env.fs().open(path, OpenMode::Read).await?;
    backup::read_state(&file).await.map_err(|error| OfflineError::Damaged(error.into()))
}

/// Why the directory's controller has halted, if it has.
pub(super) async fn halt_reason(directory: &Path) -> Option<String> {
    flurm_raft::halt_reason(Tokio::new().fs(), directory).await.ok().flatten()
}
