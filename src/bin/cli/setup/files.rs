//! Creates configuration files, keys and directories with exact modes, whatever the umask.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use flurm_rt::Env;
use flurm_rt_tokio::Tokio;

use super::error::SetupError;

/// Mode of a configuration file, which clients read.
pub(super) const PUBLIC: u32 = 0o644;
/// Length of a generated key: the most that munged accepts without a warning.
const KEY_BYTES: usize = 1024;

/// Replaces the file at `path` atomically. A symbolic link is replaced, not followed.
pub(super) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), SetupError> {
    let temporary = path.with_added_extension(format!("new-{}", std::process::id()));
    let replace = || {
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    replace().map_err(|error| {
        // The temporary file may not have been created.
        let _ = fs::remove_file(&temporary);
        SetupError::Write { path: path.to_path_buf(), source: error }
    })
}

/// Writes a random key for MUNGE or auth/slurm that only its owner can read.
pub(super) fn write_key(path: &Path) -> Result<(), SetupError> {
    let mut key = [0; KEY_BYTES];
    Tokio::new().random(&mut key);
    write(path, &key, 0o600)
}

/// Creates a directory and its missing ancestors, all with `mode`. Existing ones are left alone.
pub(super) fn create_dir(path: &Path, mode: u32) -> Result<(), SetupError> {
    let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.is_dir()).collect();
    for dir in missing.into_iter().rev() {
        let created = match DirBuilder::new().mode(mode).create(dir) {
            Ok(()) => fs::set_permissions(dir, Permissions::from_mode(mode)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => Ok(()),
            Err(error) => Err(error),
        };
        created.map_err(|source| SetupError::CreateDir { dir: dir.to_path_buf(), source })?;
    }
    Ok(())
}

/// Whether anything has this name, even a dangling link.
pub(super) fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}
