//! Reads and writes snapshot files in bounded chunks.
//!
//! A snapshot is written under a temporary name as a [`Draft`], and renamed once it is durable. An
//! open [`SnapshotFile`] stays readable after a newer snapshot has replaced it.

use std::io;
use std::path::{Path, PathBuf};

use flurm_rt::{Env, File, Fs, OpenMode};

use crate::storage::snapshot::{FIXED, Header, SNAPSHOT_FILE};
use crate::storage::stored::StoredSnapshotMeta;

/// Start of the names of drafts.
const DRAFT_PREFIX: &str = "snapshot-draft-";
/// The most that is read or written at once.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// A draft is synced after this many bytes. One large sync would delay those of the log.
const SYNC_BYTES: u64 = 8 << 20;

/// The file type of an [`Env`].
pub(crate) type FileOf<E> = <<E as Env>::Fs as Fs>::File;

fn damaged(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    flurm_base::sometimes!("a damaged snapshot was noticed");
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

/// A complete snapshot on disk.
pub(crate) struct SnapshotFile<F> {
    file: F,
    pub(crate) header: Header,
    data_at: u64,
    /// Its temporary name; `None` if it was opened as the member's snapshot.
    pub(crate) draft: Option<PathBuf>,
}

impl<F: File> SnapshotFile<F> {
    /// Opens the member's snapshot and validates its header; `None` if there is none.
    pub(crate) async fn open(fs: &impl Fs<File = F>, dir: &Path) -> io::Result<Option<Self>> {
        let file = match fs.open(&dir.join(SNAPSHOT_FILE), OpenMode::Read).await {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let data_at = Header::len_in(&file.read_at(0, FIXED).await?).map_err(damaged)?;
        let bytes = file.read_at(0, data_at).await?;
        let header = Header::decode(&bytes, file.len().await?).map_err(damaged)?;
        Ok(Some(Self { file, header, data_at: data_at as u64, draft: None }))
    }

    /// Starts reading the data.
    pub(crate) fn reader(&self) -> Reader<'_, F> {
        Reader { snapshot: self, offset: 0, crc: 0, is_done: false }
    }

    /// Reads all data to compare its checksum.
    pub(crate) async fn verify(&self) -> io::Result<()> {
        let mut reader = self.reader();
        while !reader.is_done() {
            reader.next(CHUNK_BYTES).await?;
        }
        Ok(())
    }
}

/// Reads the data of a snapshot in order.
pub(crate) struct Reader<'a, F> {
    snapshot: &'a SnapshotFile<F>,
    offset: u64,
    crc: u32,
    is_done: bool,
}

impl<F: File> Reader<'_, F> {
    /// Whether the last chunk has been read. Empty data has one empty chunk.
    pub(crate) fn is_done(&self) -> bool {
        self.is_done
    }

    /// Reads up to `max` bytes. The last chunk is returned only if the checksum is right.
    pub(crate) async fn next(&mut self, max: usize) -> io::Result<Vec<u8>> {
        let SnapshotFile { file, header, data_at, .. } = self.snapshot;
        let len = usize::try_from(header.data_len - self.offset).map_or(max, |left| left.min(max));
        let chunk = file.read_at(data_at + self.offset, len).await?;
        if chunk.len() < len {
            return Err(damaged("the snapshot is truncated".to_owned()));
        }
        self.offset += len as u64;
        self.crc = crc32c::crc32c_append(self.crc, &chunk);
        if self.offset == header.data_len {
            header.check(self.crc).map_err(damaged)?;
            self.is_done = true;
        }
        Ok(chunk)
    }
}

/// A snapshot that is being written. Its owner renames it or calls [`discard`].
pub(crate) struct Draft<F> {
    file: F,
    pub(crate) path: PathBuf,
    /// Describes the data written so far.
    pub(crate) header: Header,
    data_at: u64,
    synced: u64,
}

/// Draws the number of a draft. A member may build one snapshot while it receives others.
pub(crate) fn draft_number(env: &impl Env) -> u64 {
    let mut bytes = [0; 8];
    env.random(&mut bytes);
    u64::from_le_bytes(bytes)
}

impl<F: File> Draft<F> {
    /// Creates an empty draft.
    pub(crate) async fn create(
        fs: &impl Fs<File = F>,
        dir: &Path,
        number: u64,
        meta: StoredSnapshotMeta,
    ) -> io::Result<Self> {
        let path = dir.join(format!("{DRAFT_PREFIX}{number:016x}"));
        let file = fs.open(&path, OpenMode::CreateNew).await?;
        let header = Header { meta, data_len: 0, data_crc: 0 };
        Ok(Self { file, path, data_at: header.encode().len() as u64, header, synced: 0 })
    }

    /// Appends data.
    pub(crate) async fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            self.file.write_at(self.data_at + self.header.data_len, chunk.to_vec()).await?;
            self.header.data_len += chunk.len() as u64;
            self.header.data_crc = crc32c::crc32c_append(self.header.data_crc, chunk);
            if self.synced + SYNC_BYTES <= self.header.data_len {
                self.file.sync().await?;
                self.synced = self.header.data_len;
            }
        }
        Ok(())
    }

    /// Writes the header and makes the content durable.
    pub(crate) async fn finish(self) -> io::Result<SnapshotFile<F>> {
        let Self { file, path, header, data_at, .. } = self;
        file.write_at(0, header.encode()).await?;
        file.sync().await?;
        Ok(SnapshotFile { file, header, data_at, draft: Some(path) })
    }
}

/// Removes a draft unless it has been renamed. If that fails, the next start removes it.
pub(crate) async fn discard(fs: &impl Fs, path: &Path) {
    if let Err(error) = fs.remove(path).await
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!("could not remove {}: {error}", path.display());
    }
}

/// Removes the drafts that an earlier process left behind.
pub(crate) async fn discard_all(fs: &impl Fs, dir: &Path) -> io::Result<()> {
    for entry in fs.list(dir).await? {
        if entry.name.starts_with(DRAFT_PREFIX) {
            discard(fs, &dir.join(entry.name)).await;
        }
    }
    Ok(())
}
