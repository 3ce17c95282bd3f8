//! File I/O with explicit durability. Only synced data survives a power loss; a create, rename or
//! remove is durable only after [`Fs::sync_dir`] on its directory.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_base::spill::SpillStore;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Existing file, reading only.
    Read,
    /// Existing file, reading and writing.
    Update,
    /// Reading and writing; created when missing (mode 0600).
    Create,
    /// Reading and writing; must not exist (mode 0600).
    CreateNew,
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// File name, without the directory.
    pub name: String,
    /// Whether it is a directory.
    pub folder: bool,
    /// Length in bytes; 0 for a directory.
    pub len: u64,
}

/// Owner and permissions of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// UID of the owner.
    pub uid: u32,
    /// Permission bits.
    pub unix_mode: u32,
}

/// An exclusive lock on a directory. It ends when it is dropped or its process dies.
pub struct FolderLock {
    _held: Box<dyn Send + Sync>,
}

impl FolderLock {
    /// Wraps a value that holds the lock until it is dropped.
    pub fn new(held: impl Send + Sync + 'static) -> Self {
        Self { _held: Box::new(held) }
    }
}

/// The file system of one machine.
pub trait Fs: Send + Sync + 'static {
    /// An open file.
    type File: File;

    /// Opens a file.
    fn open(
        &self,
        path: &Path,
        mode: OpenMode,
    ) -> impl Future<Output = io::Result<Self::File>> + Send;
    /// Reads a whole file of at most `max` bytes; a longer one is an error.
    fn read(&self, path: &Path, max: usize) -> impl Future<Output = io::Result<Vec<u8>>> + Send;
    /// Replaces a file atomically and durably: writes and syncs a temporary file in the same
    /// directory, renames it, and syncs the directory. `unix_mode` holds the permission bits.
    fn replace(
        &self,
        path: &Path,
        bytes: &[u8],
        unix_mode: u32,
    ) -> impl Future<Output = io::Result<()>> + Send;
    /// Like [`Fs::replace`], but without syncing. Atomic if the process crashes; after a power loss
    /// the file may be corrupt, stale or missing.
    fn put(
        &self,
        path: &Path,
        bytes: &[u8],
        unix_mode: u32,
    ) -> impl Future<Output = io::Result<()>> + Send {
        self.replace(path, bytes, unix_mode)
    }
    /// Renames within one file system, replacing the target.
    fn rename(&self, source: &Path, target: &Path) -> impl Future<Output = io::Result<()>> + Send;
    /// Removes a file. A missing one is an error of kind `NotFound`.
    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send;
    /// Removes a directory recursively. Fails with `NotFound` if it does not exist.
    fn remove_tree(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send;
    /// Creates a directory and its missing parents with mode `unix_mode`.
    fn create_folder(
        &self,
        path: &Path,
        unix_mode: u32,
    ) -> impl Future<Output = io::Result<()>> + Send;
    /// Takes an advisory lock on a directory, without waiting or writing anything. Fails with
    /// `WouldBlock` if it is locked, and with `Unsupported` if the implementation has no locks.
    fn lock_folder(&self, _path: &Path) -> impl Future<Output = io::Result<FolderLock>> + Send {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// Creates a [`SpillStore`] on the file system of a directory, without an entry in it. There is
    /// none in simulation.
    fn create_spill_store(
        &self,
        _path: &Path,
    ) -> impl Future<Output = io::Result<Option<Arc<dyn SpillStore>>>> + Send {
        async { Ok(None) }
    }
    /// Lists a directory, sorted by name.
    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<Entry>>> + Send;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send;
    /// Returns the owner and permissions of a path, following symbolic links.
    fn access(&self, path: &Path) -> impl Future<Output = io::Result<Access>> + Send;
    /// Returns the target of a symbolic link. Unsupported in simulation.
    fn read_link(&self, _path: &Path) -> impl Future<Output = io::Result<PathBuf>> + Send {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// Returns the total size in bytes of the file system that holds `path`. Unsupported in
    /// simulation.
    fn capacity(&self, _path: &Path) -> impl Future<Output = io::Result<u64>> + Send {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// Like [`Fs::capacity`], for the bytes that an unprivileged user can still write.
    fn available(&self, _path: &Path) -> impl Future<Output = io::Result<u64>> + Send {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// Sets the permission bits of a file, directory or Unix socket.
    fn set_mode(&self, path: &Path, unix_mode: u32) -> impl Future<Output = io::Result<()>> + Send;
    /// Sets the owner and group of a file or directory.
    fn set_owner(
        &self,
        path: &Path,
        uid: u32,
        gid: u32,
    ) -> impl Future<Output = io::Result<()>> + Send;
}

/// An open file. Operations on one file are issued one at a time by its owner.
#[expect(clippy::len_without_is_empty, reason = "a length takes a round trip; empty is len 0")]
pub trait File: Send + Sync + 'static {
    /// Reads up to `len` bytes at `offset`; fewer at the end of the file.
    fn read_at(&self, offset: u64, len: usize) -> impl Future<Output = io::Result<Vec<u8>>> + Send;
    /// Writes all of `bytes` at `offset`, growing the file.
    fn write_at(&self, offset: u64, bytes: Vec<u8>) -> impl Future<Output = io::Result<()>> + Send;
    /// Length in bytes.
    fn len(&self) -> impl Future<Output = io::Result<u64>> + Send;
    /// Extends the file to `len`, and takes the disk space for all of it.
    fn allocate(&self, len: u64) -> impl Future<Output = io::Result<()>> + Send {
        self.set_len(len)
    }
    /// Truncates or extends the file.
    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + Send;
    /// Makes the content durable.
    fn sync(&self) -> impl Future<Output = io::Result<()>> + Send;
    /// [`File::write_at`] followed by [`File::sync`], which a runtime can do in one step.
    fn write_and_sync(
        &self,
        offset: u64,
        bytes: Vec<u8>,
    ) -> impl Future<Output = io::Result<()>> + Send {
        async move {
            self.write_at(offset, bytes).await?;
            self.sync().await
        }
    }
}
