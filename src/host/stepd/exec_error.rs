//! slurmstepd's messages for a process that could not be started.

use std::io;
use std::path::Path;

use flurm_rt::{Env, File, Fs, OpenMode};

/// Working directory used if the requested one is inaccessible, as in slurmstepd.
pub(crate) const FALLBACK_DIR: &str = "/tmp";
/// Bytes read from a script to find its interpreter.
const FIRST_LINE_MAX: usize = 256;

/// Formats an OS error like `strerror`.
pub(crate) fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// Returns the message for a failed `chdir`.
pub(crate) fn chdir_message(dir: &str, error: &io::Error) -> String {
    format!("couldn't chdir to `{dir}': {}: going to {FALLBACK_DIR} instead", plain(error))
}

/// Returns the message for a failed `execve`. `ENOENT` for an existing script means that its
/// interpreter is missing.
pub(crate) async fn exec_message<E: Env>(env: &E, program: &str, error: &io::Error) -> String {
    let interpreter = match error.kind() {
        io::ErrorKind::NotFound => interpreter(env, Path::new(program)).await,
        _ => None,
    };
    match interpreter {
        Some(name) => format!("execve(): bad interpreter({name}): {}", plain(error)),
        None => format!("execve(): {program}: {}", plain(error)),
    }
}

async fn interpreter<E: Env>(env: &E, script: &Path) -> Option<String> {
    let file = env.fs().open(script, OpenMode::Read).await.ok()?;
    let start = file.read_at(0, FIRST_LINE_MAX).await.ok()?;
    let line = start.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    Some(String::from_utf8_lossy(line).into_owned())
}
