//! Reads and replaces the data directory of a stopped member, to recover from a lost quorum.
//!
//! The new directory holds one snapshot, in which this member is the only voter. Its term begins a
//! new epoch: members of different epochs refuse each other, and the older one halts.
//!
//! A replacement first copies the old files to a subdirectory. If it is interrupted, the member
//! refuses to start and [`read`] returns the copy, so the operation can be repeated.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use flurm_rt::{Env, File, Fs, OpenMode};

use crate::codec::Text;
use crate::config::Config;
use crate::machine::SnapshotChunks;
use crate::membership::join::JOINING_FILE;
use crate::storage::archive::Archive;
use crate::storage::error::ArchiveError;
use crate::storage::halt::{HALT_FILE, halt};
use crate::storage::isolated::{ISOLATED_FILE, Marker};
use crate::storage::log::{self, Log, LogConfig};
use crate::storage::segment::Record;
use crate::storage::snapshot::SNAPSHOT_FILE;
use crate::storage::snapshot_file::{self, CHUNK_BYTES, Draft, SnapshotFile};
use crate::storage::stored::{StoredLogId, StoredMembers, StoredSnapshotMeta, StoredVote};

/// A term holds the epoch above this many bits.
const ELECTION_BITS: u32 = 32;
/// Names the complete copy of the old files while they are being replaced.
const REPLACING_FILE: &str = "replacing";
const NAME_BYTES_MAX: usize = 256;
const INTERRUPTED: &str = "`flurm recover`, `flurm restore`, `flurm rejoin`, \
    `flurm migrate import` or `flurmctld -c` was interrupted; run it again";

/// The epoch of a term; 0 until the cluster has been recovered.
pub(crate) fn epoch_of(term: u64) -> u64 {
    term >> ELECTION_BITS
}

/// The part of a term that counts the elections of its epoch. Output uses this, because the whole
/// term exceeds 2^53 after a recovery, where a double no longer tells consecutive terms apart.
pub fn term_in_epoch(term: u64) -> u64 {
    term & ((1 << ELECTION_BITS) - 1)
}

/// Makes a new `dir` durable. Its ancestors may be new too, and losing one directory entry loses
/// everything below it.
pub(crate) async fn sync_ancestors<F: Fs>(fs: &F, dir: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    const UNWRITABLE: [io::ErrorKind; 3] = [PermissionDenied, ReadOnlyFilesystem, InvalidInput];
    for parent in dir.ancestors().skip(1).filter(|parent| *parent != Path::new("")) {
        match fs.sync_dir(parent).await {
            // This process cannot have created an entry there. A read-only image gives EINVAL.
            Err(error) if UNWRITABLE.contains(&error.kind()) => break,
            synced => synced?,
        }
    }
    Ok(())
}

/// Lists the log and snapshot files in `dir`.
async fn raft_files<F: Fs>(fs: &F, dir: &Path) -> io::Result<Vec<String>> {
    let names = fs.list(dir).await?.into_iter().map(|entry| entry.name);
    let is_own = |name: &String| {
        log::is_log_file(name)
            || [SNAPSHOT_FILE, JOINING_FILE, ISOLATED_FILE].contains(&name.as_str())
    };
    Ok(names.filter(is_own).collect())
}

/// Whether the member has a log or snapshot of a cluster that it has joined.
pub async fn has_state<F: Fs>(fs: &F, dir: &Path) -> io::Result<bool> {
    let names = raft_files(fs, dir).await?;
    Ok(!names.is_empty() && names.iter().all(|name| name != JOINING_FILE))
}

/// The copy that an interrupted replacement has left.
async fn interrupted_copy<F: Fs>(fs: &F, dir: &Path) -> io::Result<Option<PathBuf>> {
    match fs.read(&dir.join(REPLACING_FILE), NAME_BYTES_MAX).await {
        Ok(name) => Ok(Some(dir.join(&*String::from_utf8_lossy(&name)))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads the log and snapshot of a stopped member; `None` if it has none.
///
/// # Errors
/// A file cannot be read or is corrupt.
pub async fn read<F: Fs>(fs: &F, dir: &Path) -> Result<Option<Archive>, ArchiveError> {
    let files = async {
        let copy = interrupted_copy(fs, dir).await?;
        read_files(fs, copy.as_deref().unwrap_or(dir)).await
    };
    let failed = |error| ArchiveError::In(dir.to_owned(), Box::new(error));
    let files = files.await.map_err(|error| failed(ArchiveError::Io(error)))?;
    if files.keys().all(|name| name == JOINING_FILE) {
        return Ok(None);
    }
    Archive::read(&files).map(Some).map_err(failed)
}

/// Reads the log and snapshot files in `dir`, for [`Archive::read`].
pub async fn read_files<F: Fs>(fs: &F, dir: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for name in raft_files(fs, dir).await? {
        let bytes = fs.read(&dir.join(&name), usize::MAX >> 1).await?;
        files.insert(name, bytes);
    }
    Ok(files)
}

/// Reads the first `len` bytes of the state in the snapshot, if there is one.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the file is damaged.
pub async fn snapshot_start<F: Fs>(fs: &F, dir: &Path, len: usize) -> io::Result<Option<Vec<u8>>> {
    match SnapshotFile::open(fs, dir).await? {
        Some(file) => file.reader().next(len).await.map(Some),
        None => Ok(None),
    }
}

/// Makes `copy` a durable copy of the log and snapshot in `dir`, in place of any earlier one.
pub async fn copy_files<F: Fs>(fs: &F, dir: &Path, copy: &Path) -> io::Result<()> {
    fs.create_folder(copy, 0o700).await?;
    for file in raft_files(fs, copy).await? {
        fs.remove(&copy.join(file)).await?;
    }
    for file in raft_files(fs, dir).await? {
        copy_file(fs, &dir.join(&file), &copy.join(&file)).await?;
    }
    fs.sync_dir(copy).await?;
    fs.sync_dir(dir).await
}

/// Returns how many entries at the end of `archive`, which [`read`] returned, this member appended
/// as a leader without a quorum and did not acknowledge.
pub async fn unacknowledged<F: Fs>(fs: &F, dir: &Path, archive: &Archive) -> usize {
    let copy = interrupted_copy(fs, dir).await.ok().flatten();
    let marker = Marker::read(fs, copy.as_deref().unwrap_or(dir)).await;
    marker.map_or(0, |marker| marker.covered(archive))
}

/// A replacement in progress. The member cannot start until [`Replacement::finish`] has succeeded.
#[must_use]
pub struct Replacement<'a, E: Env> {
    env: &'a E,
    config: &'a Config,
    copy: PathBuf,
}

impl<'a, E: Env> Replacement<'a, E> {
    /// Moves the log and snapshot to the subdirectory `name`. The caller must hold the directory's
    /// lock.
    pub async fn begin(env: &'a E, config: &'a Config, name: &str) -> io::Result<Self> {
        let (fs, dir) = (env.fs(), &config.folder);
        sync_ancestors(fs, dir).await?;
        let copy = match interrupted_copy(fs, dir).await? {
            Some(copy) => copy,
            None => {
                let copy = dir.join(name);
                copy_files(fs, dir, &copy).await?;
                halt(fs, dir, INTERRUPTED).await?;
                fs.replace(&dir.join(REPLACING_FILE), name.as_bytes(), 0o600).await?;
                copy
            }
        };
        for file in raft_files(fs, dir).await? {
            fs.remove(&dir.join(file)).await?;
        }
        fs.sync_dir(dir).await?;
        Ok(Self { env, config, copy })
    }

    /// The directory that holds the old files.
    pub fn copy(&self) -> &Path {
        &self.copy
    }

    /// Writes `state` as the snapshot that begins `epoch`, with this member as the only voter.
    pub async fn seed(&self, epoch: u32, state: SnapshotChunks) -> io::Result<()> {
        let (fs, config) = (self.env.fs(), self.config);
        let last = StoredLogId { term: u64::from(epoch) << ELECTION_BITS, index: 1 };
        let own = config.member(config.id).ok_or(io::ErrorKind::InvalidInput)?;
        let members = StoredMembers {
            voters: vec![[own.id].into()],
            nodes: [(own.id, (Text(own.name.clone()), Text(own.addr.to_string())))].into(),
        };
        let meta = StoredSnapshotMeta { last: Some(last), members_at: Some(last), members };
        let number = snapshot_file::draft_number(self.env);
        let mut draft = Draft::create(fs, &config.folder, number, meta).await?;
        for chunk in state {
            draft.append(&chunk).await?;
        }
        let path = draft.path.clone();
        draft.finish().await?;
        fs.rename(&path, &config.folder.join(SNAPSHOT_FILE)).await?;
        let env = self.env.clone();
        let salts = Box::new(move || snapshot_file::draft_number(&env));
        let opened = Log::open(fs, LogConfig::of(config), salts).await;
        let (mut log, _) = opened.map_err(io::Error::other)?;
        let vote = StoredVote { term: last.term, node: own.id, committed: false };
        log.write(fs, &[Record::Vote(vote), Record::Reset(last), Record::Committed(Some(last))])
            .await?;
        log.set_mark().await
    }

    /// Lets the member start. Without [`Self::seed`], it joins its peers as an empty member.
    pub async fn finish(self) -> io::Result<()> {
        let (fs, dir) = (self.env.fs(), &self.config.folder);
        for file in [REPLACING_FILE, HALT_FILE] {
            fs.sync_dir(dir).await?;
            fs.remove(&dir.join(file)).await?;
        }
        fs.sync_dir(dir).await
    }
}

async fn copy_file<F: Fs>(fs: &F, source: &Path, target: &Path) -> io::Result<()> {
    let source = fs.open(source, OpenMode::Read).await?;
    let target = fs.open(target, OpenMode::Create).await?;
    let mut offset = 0;
    loop {
        let chunk = source.read_at(offset, CHUNK_BYTES).await?;
        let len = chunk.len() as u64;
        if len == 0 {
            target.set_len(offset).await?;
            return target.sync().await;
        }
        target.write_at(offset, chunk).await?;
        offset += len;
    }
}
