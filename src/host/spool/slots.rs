//! A small record that is written again and again, and must survive a loss of power each time.
//!
//! Two files take turns. Each is overwritten in place, which asks less of a disk than a new file under the
//! old name: one wait instead of several. What a loss of power cuts off is the record being written, and the
//! other file still has the one before.

use std::io;
use std::path::Path;

use flurm_node::slot::{self, Slot};
use flurm_rt::{Env, File, Fs, OpenMode};

use crate::spool::RECORD_MAX;

type FileOf<E> = <<E as Env>::Fs as Fs>::File;

/// The two files.
pub(crate) struct Slots<E: Env> {
    files: [FileOf<E>; 2],
    /// Which is written next: never the one with the newest whole record.
    next: usize,
    /// The number of the newest record that was tried.
    number: u64,
}

impl<E: Env> Slots<E> {
    /// Opens the files of this path with another ending each, and finds the newest record; `None` where none
    /// was ever whole.
    ///
    /// # Errors
    /// The files cannot be used, or both are damaged.
    pub(crate) async fn open(env: &E, path: &Path) -> Result<(Self, Option<Vec<u8>>), String> {
        let failed = |error: io::Error| format!("could not use {}: {error}", path.display());
        let (one, other) = (file(env, path, "a").await, file(env, path, "b").await);
        let files = [one.map_err(failed)?, other.map_err(failed)?];
        let folder = path.parent().unwrap_or(Path::new("/"));
        env.fs().sync_dir(folder).await.map_err(failed)?;
        let (one, other) = (read::<E>(&files[0]).await, read::<E>(&files[1]).await);
        let slots = [one.map_err(failed)?, other.map_err(failed)?];
        let newest = slot::newest(&slots);
        let newest = newest.map_err(|text| format!("{}: {text}", path.display()))?;
        let next = newest.map_or(0, |newest| 1 - newest);
        let [one, other] = slots;
        match if next == 0 { other } else { one } {
            Slot::Whole(number, record) => Ok((Self { files, next, number }, Some(record))),
            Slot::Empty | Slot::Damaged => Ok((Self { files, next, number: 0 }, None)),
        }
    }

    /// Writes a record. It survives once this returns; where it fails, this one or the one before does.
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

async fn file<E: Env>(env: &E, path: &Path, ending: &str) -> io::Result<FileOf<E>> {
    env.fs().open(&path.with_extension(ending), OpenMode::Create).await
}

async fn read<E: Env>(file: &FileOf<E>) -> io::Result<Slot> {
    let length = usize::try_from(file.len().await?).unwrap_or(usize::MAX);
    Ok(slot::decode(&file.read_at(0, length.min(RECORD_MAX)).await?))
}
