//! Why a process of a job could not be started, in the words that slurmstepd writes where the user
//! looks.

use std::io;
use std::path::Path;

use flurm_rt::{Env, File, Fs, OpenMode};

/// Where a process runs whose working directory cannot be entered (slurmstepd's own choice).
pub(crate) const FALLBACK_DIR: &str = "/tmp";
/// How much of a script is looked at for the program that is to read it.
const FIRST_LINE_MAX: usize = 256;

/// An error of the operating system without its number.
pub(crate) fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// The folder could not be entered, and another is taken.
pub(crate) fn folder_text(folder: &str, error: &io::Error) -> String {
    format!("couldn't chdir to `{folder}': {}: going to {FALLBACK_DIR} instead", plain(error))
}

/// The program could not be run. Where it is a script that is there, the program that its first line
/// names is what is missing.
pub(crate) async fn program_text<E: Env>(env: &E, program: &str, error: &io::Error) -> String {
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
