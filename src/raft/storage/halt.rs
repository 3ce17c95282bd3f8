//! A marker that keeps a member from starting on a data directory that must not be used.

use std::io;
use std::path::Path;

use flurm_rt::Fs;

/// The marker holds the reason, for the administrator.
pub(crate) const HALT_FILE: &str = "halted";
const REASON_BYTES_MAX: usize = 4 << 10;

/// Makes [`crate::Node::start`] refuse `dir` with `reason`.
pub async fn halt<F: Fs>(fs: &F, dir: &Path, reason: &str) -> io::Result<()> {
    fs.replace(&dir.join(HALT_FILE), format!("{reason}\n").as_bytes(), 0o600).await
}

/// Returns the reason that was given to [`halt`], if any.
pub async fn halt_reason<F: Fs>(fs: &F, dir: &Path) -> io::Result<Option<String>> {
    match fs.read(&dir.join(HALT_FILE), REASON_BYTES_MAX).await {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).trim_end().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
