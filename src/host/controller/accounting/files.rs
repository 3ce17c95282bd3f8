//! The files of the embedded store, of a copy in progress, and of a store that was replaced.

use std::io;
use std::path::PathBuf;

use flurm_rt::{Env, Fs};
use flurm_store::StoreError;

use super::STORE_FILE;
use crate::controller::state::Controller;

/// A copy that is being received.
pub(super) const DRAFT: &str = "accounting.db.copy";
/// The last store that was replaced because of a fault.
pub(super) const DAMAGED: &str = "accounting.db.damaged";
/// A database's files. The main one goes first and arrives last, so a crash never leaves it in
/// place without its write-ahead log. SQLite discards a log that has no database.
const SUFFIXES: [&str; 3] = ["", "-wal", "-shm"];

/// The store's directory. A database must be closed before it is moved or removed.
pub(super) struct Files<'a, E: Env> {
    env: &'a E,
    directory: PathBuf,
}

impl<'a, E: Env> Files<'a, E> {
    pub(super) fn of(controller: &'a Controller<E>) -> Self {
        Self { env: controller.env(), directory: controller.accounting().lock().directory.clone() }
    }

    pub(super) fn path(&self, name: &str, suffix: &str) -> PathBuf {
        self.directory.join(format!("{name}{suffix}"))
    }

    /// Whether a second store of this size would leave less than `margin` bytes available.
    pub(super) async fn lacks_space(&self, margin: u64) -> bool {
        let (fs, directory) = (self.env.fs(), &self.directory);
        let Ok(1..) = fs.capacity(directory).await else { return false };
        let files = fs.list(directory).await.unwrap_or_default();
        let size = files.iter().find(|file| file.name == STORE_FILE).map_or(0, |file| file.len);
        fs.available(directory).await.is_ok_and(|available| available < size + margin)
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), StoreError> {
        for suffix in SUFFIXES {
            self.check(self.env.fs().remove(&self.path(name, suffix)).await)?;
        }
        Ok(())
    }

    /// Renames the store to [`DAMAGED`].
    pub(super) async fn set_aside(&self) -> Result<(), StoreError> {
        self.remove(DAMAGED).await?;
        for suffix in SUFFIXES {
            self.rename(STORE_FILE, DAMAGED, suffix).await?;
        }
        Ok(())
    }

    /// Renames the [`DRAFT`] to the store, which must not exist.
    pub(super) async fn install_draft(&self) -> Result<(), StoreError> {
        for suffix in SUFFIXES.into_iter().rev() {
            self.rename(DRAFT, STORE_FILE, suffix).await?;
        }
        Ok(())
    }

    async fn rename(&self, old: &str, new: &str, suffix: &str) -> Result<(), StoreError> {
        let fs = self.env.fs();
        self.check(fs.rename(&self.path(old, suffix), &self.path(new, suffix)).await)?;
        self.check(fs.sync_dir(&self.directory).await)
    }

    /// A missing file is no failure.
    fn check(&self, result: io::Result<()>) -> Result<(), StoreError> {
        match result {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(StoreError::Unavailable(format!("{}: {error}", self.directory.display())))
            }
            _ => Ok(()),
        }
    }
}
