//! [`Fs`] on the real file system.
//!
//! By default, operations run on tokio's blocking pool so that a slow disk does not stall other
//! tasks; on a single-threaded runtime they run inline. OS errors are returned unchanged.

use std::ffi::OsString;
use std::fs::{DirBuilder, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_base::spill::SpillStore;
use flurm_rt::{Access, Entry, File, FolderLock, Fs, OpenMode};
use rustix::fs::FlockOperation;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::spill::SpillFile;

/// Suffix of the temporary files of [`Fs::replace`]. A crash may leave one behind, so listings skip
/// them.
const UNFINISHED: &str = ".flurm-unfinished";
/// Permission bits of files made by [`Fs::open`].
const FILE_MODE: u32 = 0o600;

/// The machine's file systems.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// Whether operations that usually hit the page cache run on the calling thread.
    pub(crate) in_place: bool,
}

/// An open file.
#[derive(Clone, Debug)]
pub struct DiskFile(Arc<std::fs::File>);

/// Runs `work` on the blocking pool. A single-threaded runtime has little else to do and runs it
/// inline, which is cheaper than another thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => work(),
        _ => tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?,
    }
}

impl Disk {
    /// Runs work that blocks only on a busy disk. The thread handoff can cost more than the work,
    /// so only latency-sensitive daemons pay for it.
    async fn brief<T: Send + 'static>(
        self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if self.in_place { work() } else { blocking(work).await }
    }
}

/// Restores the bytes that [`flurm_base::text`] escaped in a path made from a string.
pub(crate) fn os_path(path: &Path) -> PathBuf {
    match path.to_str() {
        Some(text) => OsString::from_vec(flurm_base::text::to_bytes(text)).into(),
        None => path.to_path_buf(),
    }
}

impl Fs for Disk {
    type File = DiskFile;

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<DiskFile> {
        let path = os_path(path);
        self.brief(move || {
            let mut options = OpenOptions::new();
            options.read(true).mode(FILE_MODE);
            match mode {
                OpenMode::Read => {}
                OpenMode::Update => {
                    options.write(true);
                }
                OpenMode::Create => {
                    options.write(true).create(true);
                }
                OpenMode::CreateNew => {
                    options.write(true).create_new(true);
                }
            }
            options.open(path).map(|file| DiskFile(Arc::new(file)))
        })
        .await
    }

    async fn read(&self, path: &Path, max: usize) -> io::Result<Vec<u8>> {
        let path = os_path(path);
        self.brief(move || {
            let file = std::fs::File::open(&path)?;
            let mut bytes = Vec::new();
            let limit = u64::try_from(max).unwrap_or(u64::MAX).saturating_add(1);
            file.take(limit).read_to_end(&mut bytes)?;
            if bytes.len() > max {
                let text = format!("{} is longer than {max} bytes", path.display());
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
            }
            Ok(bytes)
        })
        .await
    }

    async fn replace(&self, path: &Path, bytes: &[u8], unix_mode: u32) -> io::Result<()> {
        let (path, bytes) = (os_path(path), bytes.to_vec());
        blocking(move || replace(&path, &bytes, unix_mode, true)).await
    }

    async fn put(&self, path: &Path, bytes: &[u8], unix_mode: u32) -> io::Result<()> {
        let (path, bytes) = (os_path(path), bytes.to_vec());
        self.brief(move || replace(&path, &bytes, unix_mode, false)).await
    }

    async fn rename(&self, source: &Path, target: &Path) -> io::Result<()> {
        let (source, target) = (os_path(source), os_path(target));
        self.brief(move || std::fs::rename(source, target)).await
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        let path = os_path(path);
        self.brief(move || std::fs::remove_file(path)).await
    }

    async fn remove_tree(&self, path: &Path) -> io::Result<()> {
        let path = os_path(path);
        blocking(move || std::fs::remove_dir_all(path)).await
    }

    async fn create_folder(&self, path: &Path, unix_mode: u32) -> io::Result<()> {
        let path = os_path(path);
        self.brief(move || create_folder(&path, unix_mode)).await
    }

    /// `flock(2)` on the directory itself, so there is no lock file that could be deleted.
    async fn lock_folder(&self, path: &Path) -> io::Result<FolderLock> {
        let path = os_path(path);
        self.brief(move || {
            let dir = std::fs::File::open(path)?;
            rustix::fs::flock(&dir, FlockOperation::NonBlockingLockExclusive)?;
            Ok(FolderLock::new(dir))
        })
        .await
    }

    async fn create_spill_store(&self, path: &Path) -> io::Result<Option<Arc<dyn SpillStore>>> {
        let path = os_path(path);
        Ok(Some(Arc::new(blocking(move || SpillFile::create(path)).await?)))
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let path = os_path(path);
        self.brief(move || list(&path)).await
    }

    async fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let path = os_path(path);
        blocking(move || sync_dir(&path)).await
    }

    async fn access(&self, path: &Path) -> io::Result<Access> {
        let path = os_path(path);
        let metadata = self.brief(move || std::fs::metadata(path)).await?;
        Ok(Access { uid: metadata.uid(), unix_mode: metadata.mode() & 0o7777 })
    }

    async fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        let path = os_path(path);
        self.brief(move || std::fs::read_link(path)).await
    }

    async fn capacity(&self, path: &Path) -> io::Result<u64> {
        let path = path.to_path_buf();
        let found = blocking(move || Ok(rustix::fs::statvfs(&path)?)).await?;
        Ok(found.f_blocks.saturating_mul(found.f_frsize))
    }

    async fn available(&self, path: &Path) -> io::Result<u64> {
        let path = path.to_path_buf();
        let found = blocking(move || Ok(rustix::fs::statvfs(&path)?)).await?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }

    async fn set_mode(&self, path: &Path, unix_mode: u32) -> io::Result<()> {
        let path = os_path(path);
        self.brief(move || std::fs::set_permissions(path, Permissions::from_mode(unix_mode))).await
    }

    async fn set_owner(&self, path: &Path, uid: u32, gid: u32) -> io::Result<()> {
        let path = os_path(path);
        self.brief(move || std::os::unix::fs::lchown(path, Some(uid), Some(gid))).await
    }
}

impl File for DiskFile {
    async fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let file = self.0.clone();
        blocking(move || {
            let mut bytes = vec![0; len];
            let mut filled = 0;
            while filled < len {
                match file.read_at(&mut bytes[filled..], offset.saturating_add(filled as u64)) {
                    Ok(0) => break,
                    Ok(count) => filled += count,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            bytes.truncate(filled);
            Ok(bytes)
        })
        .await
    }

    async fn write_at(&self, offset: u64, bytes: Vec<u8>) -> io::Result<()> {
        let file = self.0.clone();
        blocking(move || file.write_all_at(&bytes, offset)).await
    }

    async fn len(&self) -> io::Result<u64> {
        let file = self.0.clone();
        blocking(move || file.metadata().map(|metadata| metadata.len())).await
    }

    async fn allocate(&self, len: u64) -> io::Result<()> {
        let (file, flags) = (self.0.clone(), rustix::fs::FallocateFlags::empty());
        blocking(move || Ok(rustix::fs::fallocate(&*file, flags, 0, len)?)).await
    }

    async fn set_len(&self, len: u64) -> io::Result<()> {
        let file = self.0.clone();
        blocking(move || file.set_len(len)).await
    }

    /// `fdatasync(2)`: persists the data and the length, but not timestamps.
    async fn sync(&self) -> io::Result<()> {
        let file = self.0.clone();
        blocking(move || file.sync_data()).await
    }

    async fn write_and_sync(&self, offset: u64, bytes: Vec<u8>) -> io::Result<()> {
        let file = self.0.clone();
        blocking(move || file.write_all_at(&bytes, offset).and_then(|()| file.sync_data())).await
    }
}

/// Replaces a file atomically. The result survives a power loss only if `durable` is set.
fn replace(path: &Path, bytes: &[u8], unix_mode: u32, durable: bool) -> io::Result<()> {
    let (Some(name), Some(parent)) = (path.file_name(), path.parent()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let dir = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    let unfinished = dir.join(unfinished_name(&name.to_string_lossy()));
    let placed = write_whole(&unfinished, bytes, unix_mode, durable)
        .and_then(|()| std::fs::rename(&unfinished, path));
    if let Err(error) = placed {
        // Report the original error; listings skip a leftover file.
        let _ = std::fs::remove_file(&unfinished);
        return Err(error);
    }
    if durable { sync_dir(dir) } else { Ok(()) }
}

/// Returns a temporary name that is unique among running processes and calls.
fn unfinished_name(name: &str) -> String {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let call = CALLS.fetch_add(1, Ordering::Relaxed);
    format!(".{name}.{}-{call}{UNFINISHED}", std::process::id())
}

fn write_whole(path: &Path, bytes: &[u8], unix_mode: u32, durable: bool) -> io::Result<()> {
    // A leftover with this name can only come from an earlier process with the same id.
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(FILE_MODE);
    let mut file = options.custom_flags(libc::O_NOFOLLOW).open(path)?;
    file.write_all(bytes)?;
    file.set_permissions(Permissions::from_mode(unix_mode))?;
    if durable { file.sync_all() } else { Ok(()) }
}

fn sync_dir(path: &Path) -> io::Result<()> {
    std::fs::File::open(path)?.sync_all()
}

fn create_folder(path: &Path, unix_mode: u32) -> io::Result<()> {
    let mut missing: Vec<PathBuf> = Vec::new();
    let mut reached = path;
    while !reached.as_os_str().is_empty() && !reached.is_dir() {
        missing.push(reached.to_path_buf());
        match reached.parent() {
            Some(parent) => reached = parent,
            None => break,
        }
    }
    for dir in missing.iter().rev() {
        match DirBuilder::new().mode(unix_mode).create(dir) {
            // mkdir applies the umask, but the requested mode must be exact.
            Ok(()) => std::fs::set_permissions(dir, Permissions::from_mode(unix_mode))?,
            Err(_) if dir.is_dir() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn list(path: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        if name.ends_with(UNFINISHED) {
            continue;
        }
        let metadata = match entry.metadata() {
            Ok(metadata) => metadata,
            // Removed concurrently.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        let dir = metadata.is_dir();
        entries.push(Entry { name, folder: dir, len: if dir { 0 } else { metadata.len() } });
    }
    entries.sort();
    Ok(entries)
}
