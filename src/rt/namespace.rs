//! Mount namespaces that give a job private directories.

use std::io;
use std::path::{Path, PathBuf};

use crate::plugins::Pending;

/// A mount namespace to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountNamespace {
    /// An existing file. The namespace is mounted on it, and so outlives every process.
    pub holder: PathBuf,
    /// Each private directory, and the directory to bind there; `None` mounts a new tmpfs.
    pub mounts: Vec<(PathBuf, Option<PathBuf>)>,
    /// Whether the machine's later mounts appear in the namespace.
    pub follows_machine: bool,
}

/// Where a process in a namespace opens the files of its standard streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsOpen {
    /// Before it joins the namespace. The paths must be absolute.
    Outside,
    /// After it has joined.
    Inside,
}

/// The mount namespaces of one machine. All operations need root.
pub trait Namespaces: Send + Sync {
    /// Creates a namespace.
    fn create(&self, namespace: MountNamespace) -> Pending<io::Result<()>>;
    /// Unmounts `holder`, if it is mounted. The namespace ends with its last process.
    fn release(&self, holder: &Path) -> io::Result<()>;
    /// Makes every later child of this process join the namespace, if it has a [`crate::Spawn::user`].
    fn confine_children(&self, holder: &Path, streams: StreamsOpen) -> io::Result<()>;
    /// Like [`Self::confine_children`], for a new namespace in which the directory of `device` holds
    /// nothing else. It is a copy of the one on `holder`, or else of this process's.
    fn confine_children_with(
        &self,
        _holder: Option<&Path>,
        _streams: StreamsOpen,
        _device: &CharacterDevice,
    ) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A character device that everybody may open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CharacterDevice {
    /// Its file.
    pub path: PathBuf,
    /// Its major and minor number.
    pub numbers: (u32, u32),
}

impl CharacterDevice {
    /// Describes a device.
    pub const fn new(path: PathBuf, numbers: (u32, u32)) -> Self {
        Self { path, numbers }
    }
}
