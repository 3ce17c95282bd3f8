//! [`Namespaces`] on Linux (mount_namespaces(7)).
#![expect(unsafe_code, reason = "mount, umount2, unshare, setns and mknod are FFI calls")]

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use flurm_rt::{CharacterDevice, MountNamespace, Namespaces, Pending, StreamsOpen};

/// The namespace that this process's children join.
static CONFINED: OnceLock<Joined> = OnceLock::new();

/// A namespace for a child to join.
#[derive(Clone, Debug)]
pub(crate) struct Joined {
    pub(crate) file: Arc<File>,
    pub(crate) streams: StreamsOpen,
}

impl Joined {
    /// Opens the namespace that is mounted on `holder`.
    pub(crate) fn open(holder: &Path, streams: StreamsOpen) -> io::Result<Self> {
        let file = File::open(holder).map_err(|error| naming(holder, &error))?;
        Ok(Self { file: Arc::new(file), streams })
    }

    /// The namespace of [`Namespaces::confine_children`].
    pub(crate) fn of_children() -> Option<Self> {
        CONFINED.get().cloned()
    }
}

/// The mount namespaces of this machine.
pub(crate) struct MountNamespaces;

impl Namespaces for MountNamespaces {
    fn create(&self, namespace: MountNamespace) -> Pending<io::Result<()>> {
        Box::pin(async move { tokio::task::spawn_blocking(move || create(&namespace)).await? })
    }

    fn release(&self, holder: &Path) -> io::Result<()> {
        let path = c_path(holder)?;
        // SAFETY: the path is a C string. Each call removes one of the stacked mounts.
        while unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH | libc::UMOUNT_NOFOLLOW) } == 0
        {
        }
        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            Some(libc::EINVAL | libc::ENOENT) => Ok(()),
            _ => Err(naming(holder, &error)),
        }
    }

    fn confine_children(&self, holder: &Path, streams: StreamsOpen) -> io::Result<()> {
        let joined = Joined::open(holder, streams)?;
        CONFINED.set(joined).map_err(|_| io::ErrorKind::AlreadyExists.into())
    }

    fn confine_children_with(
        &self,
        holder: Option<&Path>,
        streams: StreamsOpen,
        device: &CharacterDevice,
    ) -> io::Result<()> {
        let file = Arc::new(in_own_thread(|| with_device(holder, device))?);
        CONFINED.set(Joined { file, streams }).map_err(|_| io::ErrorKind::AlreadyExists.into())
    }
}

/// The thread that enters a new namespace must not be used for anything else.
fn in_own_thread(enter: impl FnOnce() -> io::Result<File> + Send) -> io::Result<File> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, enter)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the mounting thread panicked")))
    })
}

/// Moves the calling thread to a new namespace with `device`, and opens it.
fn with_device(holder: Option<&Path>, device: &CharacterDevice) -> io::Result<File> {
    let check = |result: libc::c_int, path: &Path| match result {
        -1 => Err(naming(path, &io::Error::last_os_error())),
        _ => Ok(()),
    };
    if let Some(holder) = holder {
        let file = File::open(holder).map_err(|error| naming(holder, &error))?;
        // SAFETY: both affect only this thread's view of the file system.
        check(unsafe { libc::unshare(libc::CLONE_FS) }, holder)?;
        // SAFETY: as above, and the descriptor is open.
        check(unsafe { libc::setns(file.as_raw_fd(), libc::CLONE_NEWNS) }, holder)?;
    }
    let empty =
        MountNamespace { holder: PathBuf::new(), mounts: Vec::new(), follows_machine: true };
    let namespace = populate(&empty)?;
    let directory = device.path.parent().unwrap_or(&device.path);
    std::fs::create_dir_all(directory).map_err(|error| naming(directory, &error))?;
    mount(Path::new("tmpfs"), directory, Some(c"tmpfs"), libc::MS_NOSUID | libc::MS_NOEXEC)?;
    std::fs::set_permissions(directory, PermissionsExt::from_mode(0o755))?;
    let (path, number) = (c_path(&device.path)?, libc::makedev(device.numbers.0, device.numbers.1));
    // SAFETY: the path is a C string.
    check(unsafe { libc::mknod(path.as_ptr(), libc::S_IFCHR, number) }, &device.path)?;
    std::fs::set_permissions(&device.path, PermissionsExt::from_mode(0o666))?;
    Ok(namespace)
}

fn create(namespace: &MountNamespace) -> io::Result<()> {
    let holder = &namespace.holder;
    // A namespace cannot be mounted where the mount would propagate.
    mount(holder, holder, None, libc::MS_BIND)?;
    mount(holder, holder, None, libc::MS_PRIVATE)?;
    let file = in_own_thread(|| populate(namespace))?;
    mount(&path_of(&file), holder, None, libc::MS_BIND)
}

/// Moves the calling thread to a new namespace with the private directories, and opens it.
fn populate(namespace: &MountNamespace) -> io::Result<File> {
    // SAFETY: affects only this thread's view of the file system.
    if unsafe { libc::unshare(libc::CLONE_NEWNS) } == -1 {
        return Err(naming(Path::new("unshare"), &io::Error::last_os_error()));
    }
    let propagation = if namespace.follows_machine { libc::MS_SLAVE } else { libc::MS_PRIVATE };
    mount(Path::new("/"), Path::new("/"), None, libc::MS_REC | propagation)?;
    // Opened first, because one of the mounts may hide them.
    let sources = namespace.mounts.iter().map(|(_, source)| source.as_ref().map(File::open));
    let sources: Vec<Option<File>> = sources.map(Option::transpose).collect::<Result<_, _>>()?;
    for ((target, _), source) in namespace.mounts.iter().zip(&sources) {
        let flags = libc::MS_NOSUID | libc::MS_NODEV;
        match source {
            Some(source) => mount(&path_of(source), target, None, libc::MS_BIND)?,
            None => mount(Path::new("tmpfs"), target, Some(c"tmpfs"), flags)?,
        }
    }
    File::open("/proc/thread-self/ns/mnt")
}

fn mount(
    source: &Path,
    target: &Path,
    kind: Option<&CStr>,
    flags: libc::c_ulong,
) -> io::Result<()> {
    let (from, to) = (c_path(source)?, c_path(target)?);
    let kind = kind.map_or(std::ptr::null(), CStr::as_ptr);
    // SAFETY: the arguments are C strings or null.
    if unsafe { libc::mount(from.as_ptr(), to.as_ptr(), kind, flags, std::ptr::null()) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    Err(io::Error::new(error.kind(), format!("could not mount {}: {error}", target.display())))
}

fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn c_path(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}

fn naming(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
