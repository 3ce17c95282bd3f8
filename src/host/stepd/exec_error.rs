//! slurmstepd's messages for a process that could not be started.

use std::io;
use std::path::PathBuf;

use flurm_rt::{Env, Output, Spawn};

use crate::stepd::task_programs::{self, helper_of};

/// Working directory used if the requested one is inaccessible, as in slurmstepd.
pub(crate) const FALLBACK_DIR: &str = "/tmp";
/// Prints the start of the first argument that is an executable file.
const PRINT_START: &str =
    r#"for file; do [ -f "$file" ] && [ -x "$file" ] && exec head -c 256 < "$file"; done"#;

/// Formats an OS error like `strerror`.
pub(crate) fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// Returns the message for a failed `chdir`.
pub(crate) fn chdir_message(dir: &str, error: &io::Error) -> String {
    format!("couldn't chdir to `{dir}': {}: going to {FALLBACK_DIR} instead", plain(error))
}

/// Returns the message for a failed `execve` of `task`, whose program was searched for among
/// `candidates`. `ENOENT` for an existing script means that its interpreter is missing.
pub(crate) async fn exec_message<E: Env>(
    env: &E,
    task: &Spawn,
    candidates: &[PathBuf],
    error: &io::Error,
) -> String {
    let interpreter = match error.kind() {
        io::ErrorKind::NotFound => interpreter(env, task, candidates).await,
        _ => None,
    };
    match interpreter {
        Some(name) => format!("execve(): bad interpreter({name}): {}", plain(error)),
        None => format!("execve(): {}: {}", task.program.display(), plain(error)),
    }
}

/// Reads the script's `#!` line as the task's user, who may not be allowed to read it, and in its
/// container, so that a cancellation ends a read that hangs.
async fn interpreter<E: Env>(env: &E, task: &Spawn, candidates: &[PathBuf]) -> Option<String> {
    let files = candidates.iter().chain([&task.program]).map(|path| path.display().to_string());
    let reader = Spawn {
        argv: ["sh", "-c", PRINT_START, "sh"].map(str::to_owned).into_iter().chain(files).collect(),
        environment: vec!["PATH=/usr/bin:/bin".to_owned()],
        stdout: Output::Pipe,
        stderr: Output::Null,
        ..helper_of(task, "/bin/sh", "task")
    };
    let (_, start) = task_programs::run(env, reader).await;
    Some(start.strip_prefix("#!")?.split('\n').next()?.to_owned())
}
