//! Checks a Lua script with `flurmlua --check`, which compiles it without running it.

use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Time allowed for `flurmlua --check`.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Size limit of the output that is kept, in bytes.
const OUTPUT_MAX: u64 = 64 << 10;

/// Returns why the script at `path` cannot be used, if it cannot.
pub(super) fn check(path: &str) -> Result<(), String> {
    let program = std::env::current_exe().unwrap_or_default().with_file_name("flurmlua");
    let failed = |error: io::Error| format!("could not run {}: {error}", program.display());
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
        return Err(format!("did not load within {} s", LOAD_TIMEOUT.as_secs()));
    };
    let status = child.wait().map_err(failed)?;
    match String::from_utf8_lossy(&output).trim() {
        _ if status.success() => Ok(()),
        "" => Err(format!("flurmlua failed: {status}")),
        text => Err(text.to_owned()),
    }
}
