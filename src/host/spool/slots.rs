//! Durable storage for a small, frequently rewritten record.
//!
//! Writes alternate between two files, in place, which needs one sync where write-and-rename needs
//! several. A power loss can tear only the record being written; the other file keeps the previous
//! one.

use std::io;
use std::path::Path;

use flurm_node::slot::{self, Slot};
use flurm_rt::{Env, File, Fs, OpenMode};

use super::error::SpoolError;
use crate::spool::RECORD_MAX;

type FileOf<E> = <<E as Env>::Fs as Fs>::File;

/// The two files.
pub(crate) struct Slots<E: Env> {
    files: [FileOf<E>; 2],
    /// Index of the file to write next; never the one with the newest intact record.
    next: usize,
    /// Sequence number of the last attempted write.
    number: u64,
    /// Whether the newest record may have been unreadable when the files were opened.
    pub(crate) may_be_stale: bool,
}

impl<E: Env> Slots<E> {
    /// Opens `path.a` and `path.b` and returns the newest intact record, if any.
    ///
    /// # Errors
    /// An I/O error, or both files are corrupt.
    pub(crate) async fn open(env: &E, path: &Path) -> Result<(Self, Option<Vec<u8>>), SpoolError> {
        let failed = |source| SpoolError::Open { path: path.to_path_buf(), source };
        let (one, other) = (file(env, path, "a").await, file(env, path, "b").await);
        let files = [one.map_err(failed)?, other.map_err(failed)?];
        let dir = path.parent().unwrap_or(Path::new("/"));
        env.fs().sync_dir(dir).await.map_err(failed)?;
        let (one, other) = (read::<E>(&files[0]).await, read::<E>(&files[1]).await);
        let slots = [one.map_err(failed)?, other.map_err(failed)?];
        let newest = slot::newest(&slots);
        let newest = newest.map_err(|text| SpoolError::Damaged {
            path: path.to_path_buf(),
            reason: text.to_owned(),
        })?;
        let next = newest.map_or(0, |newest| 1 - newest);
        let may_be_stale = slot::may_have_lost_a_write(&slots);
        let [one, other] = slots;
        match if next == 0 { other } else { one } {
            Slot::Whole(number, record) => {
                Ok((Self { files, next, number, may_be_stale }, Some(record)))
            }
            Slot::Empty | Slot::Damaged => {
                Ok((Self { files, next, number: 0, may_be_stale }, None))
            }
        }
    }

    /// Writes a record durably. After an error, either this record or the previous one survives.
    pub(crate) async fn write(&mut self, record: &[u8]) -> io::Result<()> {
        self.number += 1;
        let bytes = slot::encode(self.number, record).ok_or(io::ErrorKind::FileTooLarge)?;
        let file = &self.files[self.next];
        file.write_at(0, bytes).await?;
        file.sync().await?;
        self.next = 1 - self.next;
        Ok(())
    }
}

async fn file<E: Env>(env: &E, path: &Path, extension: &str) -> io::Result<FileOf<E>> {
    env.fs().open(&path.with_extension(extension), OpenMode::Create).await
}

async fn read<E: Env>(file: &FileOf<E>) -> io::Result<Slot> {
    let length = usize::try_from(file.len().await?).unwrap_or(usize::MAX);
    Ok(slot::decode(&file.read_at(0, length.min(RECORD_MAX)).await?))
}
