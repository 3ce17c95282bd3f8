//! A private munged that signs node address credentials.

#![expect(clippy::disallowed_types, reason = "a real munged is a real process")]

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A fixed key, used only by this test.
const KEY: [u8; 64] = [7; 64];
/// Only the owner may read a key.
const KEY_MODE: u32 = 0o600;

/// A running munged, up to [`Sealer::stop`].
#[derive(Debug)]
pub(crate) struct Sealer {
    socket: PathBuf,
}

impl Sealer {
    /// Path of the socket in `dir`.
    pub(crate) fn socket(dir: &Path) -> PathBuf {
        dir.join("munge.socket")
    }

    /// Starts munged with its files in `dir`. It daemonizes once it is ready.
    #[expect(clippy::disallowed_methods, reason = "a real munged reads a real key")]
    pub(crate) fn start(dir: &Path) -> Self {
        let (socket, key) = (Self::socket(dir), dir.join("munge.key"));
        std::fs::write(&key, KEY).unwrap();
        std::fs::set_permissions(&key, PermissionsExt::from_mode(KEY_MODE)).unwrap();
        let mut command = munged(&socket);
        command.arg("--force");
        for option in ["key-file", "log-file", "pid-file", "seed-file"] {
            let name = format!("munge.{}", option.trim_end_matches("-file"));
            command.arg(format!("--{option}={}", dir.join(name).display()));
        }
        let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status().unwrap();
        assert!(status.success(), "munged: {status}");
        Self { socket }
    }

    /// A credential that holds `payload`.
    pub(crate) fn seal(&self, payload: &[u8]) -> String {
        let mut child = Command::new("munge")
            .arg(format!("--socket={}", self.socket.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(payload).unwrap();
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "munge: {}", output.status);
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Stops munged; its directory must still exist.
    pub(crate) fn stop(&self) {
        // It may have exited already.
        let _ =
            munged(&self.socket).arg("--stop").stdout(Stdio::null()).stderr(Stdio::null()).status();
    }
}

/// A munged command for `socket`.
fn munged(socket: &Path) -> Command {
    let mut command = Command::new("munged");
    command.arg(format!("--socket={}", socket.display()));
    command
}
