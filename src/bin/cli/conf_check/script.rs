//! Checks a Lua script with `flurmlua --check`, which compiles it without running it.

use std::io::{self, Read};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Time allowed for `flurmlua --check`.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Size limit of the output that is kept, in bytes.
const OUTPUT_MAX: u64 = 64 << 10;

/// Why a Lua script does not load.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScriptError {
    #[error("could not run {program}: {source}")]
    Run { program: PathBuf, source: io::Error },
    #[error("did not load within {0} s")]
    Timeout(u64),
    #[error("flurmlua failed: {0}")]
    Status(ExitStatus),
    /// The interpreter's message.
    #[error("{0}")]
    Invalid(String),
}

/// Returns why the script at `path` cannot be used, if it cannot.
pub(super) fn check(path: &str) -> Result<(), ScriptError> {
    let program = std::env::current_exe().unwrap_or_default().with_file_name("flurmlua");
    let failed = |source| ScriptError::Run { program: program.to_path_buf(), source };
    let mut command = Command::new(&program);
    command.args(["--check", path]).stdin(Stdio::null()).stdout(Stdio::null());
    let mut child = command.stderr(Stdio::piped()).spawn().map_err(failed)?;
    let mut stderr = child.stderr.take().expect("stderr is piped");
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut output = Vec::new();
        // After a read error, the exit status still decides.
        let _ = stderr.by_ref().take(OUTPUT_MAX).read_to_end(&mut output);
        let _ = io::copy(&mut stderr, &mut io::sink());
        let _ = sender.send(output);
    });
    let Ok(output) = receiver.recv_timeout(LOAD_TIMEOUT) else {
        child.kill().and_then(|()| child.wait()).map_err(failed)?;
        return Err(ScriptError::Timeout(LOAD_TIMEOUT.as_secs()));
    };
    let status = child.wait().map_err(failed)?;
    match String::from_utf8_lossy(&output).trim() {
        _ if status.success() => Ok(()),
        "" => Err(ScriptError::Status(status)),
        text => Err(ScriptError::Invalid(text.to_owned())),
    }
}
