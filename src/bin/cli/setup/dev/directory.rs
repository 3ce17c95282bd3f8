//! The directory of a local cluster: where it is, whether it is safe to use, and its lock.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use flurm_base::fnv1a;

use super::error::DevError;
use crate::cli::setup::files;
use crate::daemon::startup::{own_gid, own_uid};

/// The file that marks a directory as a cluster's. It holds the directory's path, and is the lock.
const MARKER: &str = ".flurm-dev";
/// Root's default directory. Other users cannot reach one in root's home.
const ROOT_DEFAULT: &str = "/var/lib/flurm-dev";
/// Maximum length of the path of a Unix socket (unix(7)).
pub(super) const SOCKET_PATH_MAX: usize = 107;
const STICKY: u32 = 0o1000;
pub(super) const REMEDY: &str = "choose another directory with --dir";

/// The canonical path of a cluster's directory, which need not exist.
#[derive(Debug)]
pub(super) struct Directory(PathBuf);

/// Excludes other `flurm dev` commands from the directory until it is dropped.
pub(super) struct Lock {
    _marker: File,
}

impl Directory {
    /// Resolves `--dir`, or the default.
    pub(super) fn locate(given: Option<PathBuf>) -> Result<Self, DevError> {
        let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.has_root());
        let state =
            variable("XDG_STATE_HOME").or(variable("HOME").map(|it| it.join(".local/state")));
        let path = match (given, state) {
            (Some(path), _) => path,
            (None, _) if own_uid() == 0 => ROOT_DEFAULT.into(),
            (None, Some(state)) => state.join("flurm/dev"),
            (None, None) => return Err(DevError::NoHome),
        };
        let absolute = std::path::absolute(&path);
        let absolute =
            absolute.map_err(|source| DevError::File { path: path.to_path_buf(), source })?;
        let mut canonical = PathBuf::new();
        for part in absolute.components() {
            if part == Component::ParentDir {
                canonical.pop();
            } else {
                canonical.push(part);
                canonical = canonical.canonicalize().unwrap_or(canonical);
            }
        }
        Ok(Self(canonical))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn slurm_conf(&self) -> PathBuf {
        self.0.join("slurm.conf")
    }

    pub(super) fn munge_socket(&self) -> PathBuf {
        self.0.join("munge.socket")
    }

    /// The log file of the daemon `name`.
    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.0.join(format!("log/{name}.log"))
    }

    /// `ClusterName`. It differs between directories, because it is part of the names of the jobs'
    /// containers, which all clusters of a machine share.
    pub(super) fn cluster_name(&self) -> String {
        format!("dev{:08x}", fnv1a(self.0.as_os_str().as_encoded_bytes().iter().copied()))
    }

    /// Creates the directory if necessary, and locks it.
    pub(super) fn create(&self) -> Result<Lock, DevError> {
        self.check_name()?;
        self.check_ancestors()?;
        // Without root, this mode keeps other users from munged, and so from every daemon.
        let mode = if own_uid() == 0 { 0o755 } else { 0o700 };
        files::create_dir(&self.0, mode).map_err(DevError::Create)?;
        self.check_owner()?;
        let (marker, shown) = (self.0.join(MARKER), self.0.display());
        let failed = |source| DevError::Directory { dir: self.0.to_path_buf(), source };
        let is_empty = fs::read_dir(&self.0).map_err(failed)?.next().is_none();
        if !is_empty && !files::exists(&marker) {
            return Err(DevError::NotEmpty(self.0.to_path_buf()));
        }
        fs::set_permissions(&self.0, fs::Permissions::from_mode(mode)).map_err(failed)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut file = options.open(&marker).map_err(failed)?;
        file.lock().map_err(failed)?;
        let mut origin = String::new();
        file.read_to_string(&mut origin).map_err(failed)?;
        if origin.is_empty() {
            writeln!(file, "{shown}").map_err(failed)?;
        } else if Path::new(origin.trim_end()) != self.0 {
            let origin = origin.trim_end();
            return Err(DevError::Moved { dir: self.0.to_path_buf(), origin: origin.to_owned() });
        }
        Ok(Lock { _marker: file })
    }

    /// Locks the directory; `None` if it holds no cluster.
    pub(super) fn open(&self) -> Result<Option<Lock>, DevError> {
        let marker = self.0.join(MARKER);
        if self.0.exists() {
            self.check_owner()?;
        }
        if !files::exists(&marker) {
            return Ok(None);
        }
        let failed = |source| DevError::File { path: marker.to_path_buf(), source };
        let file = OpenOptions::new().write(true).open(&marker).map_err(failed)?;
        file.lock().map_err(failed)?;
        Ok(Some(Lock { _marker: file }))
    }

    /// The path appears unquoted in slurm.conf, in lists of options and in a shell command.
    fn check_name(&self) -> Result<(), DevError> {
        let text = self.0.to_string_lossy();
        if let Some(bad) = text.chars().find(|c| !c.is_alphanumeric() && !"/._-+@".contains(*c)) {
            return Err(DevError::InvalidCharacter { bad, path: text.to_string() });
        }
        let socket = self.munge_socket();
        match socket.as_os_str().len() {
            length if length > SOCKET_PATH_MAX => {
                Err(DevError::SocketPathTooLong { socket: socket.to_path_buf(), length })
            }
            _ => Ok(()),
        }
    }

    fn check_owner(&self) -> Result<(), DevError> {
        match self
            .0
            .metadata()
            .map_err(|source| DevError::Directory { dir: self.0.to_path_buf(), source })?
            .uid()
        {
            uid if uid == own_uid() => Ok(()),
            uid => Err(DevError::ForeignOwner { dir: self.0.to_path_buf(), uid }),
        }
    }

    /// Refuses a parent directory that another user can write to. That user could replace the
    /// configuration, and so run programs as the caller.
    fn check_ancestors(&self) -> Result<(), DevError> {
        for dir in self.0.ancestors().skip(1) {
            let Ok(found) = dir.metadata() else { continue };
            let shared_bits = if found.gid() == own_gid() { 0o002 } else { 0o022 };
            let is_shared = found.mode() & shared_bits != 0 && found.mode() & STICKY == 0;
            if is_shared || ![0, own_uid()].contains(&found.uid()) {
                return Err(DevError::SharedAncestor {
                    dir: dir.to_path_buf(),
                    uid: found.uid(),
                    mode: found.mode() & 0o7777,
                });
            }
        }
        Ok(())
    }
}
