//! A private munged with its own key and socket.

use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::Daemon;
use crate::wait::eventually;

/// Length of a generated key, in bytes.
const KEY_LEN: u64 = 128;

/// Path of the socket in a munged directory.
pub fn socket(dir: &Path) -> PathBuf {
    dir.join("munge.socket.2")
}

/// Starts a munged with all its files in `dir`, reusing an existing key.
pub fn start(dir: &Path) -> Daemon {
    fs::create_dir_all(dir).expect("create the munge directory");
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).expect("set permissions");
    let key = dir.join("key");
    if !key.exists() {
        let mut bytes = Vec::new();
        let source = fs::File::open("/dev/urandom").expect("open /dev/urandom");
        source.take(KEY_LEN).read_to_end(&mut bytes).expect("read /dev/urandom");
        fs::write(&key, bytes).expect("write the key");
        fs::set_permissions(&key, fs::Permissions::from_mode(0o400)).expect("protect the key");
    }
    let mut command = Command::new("munged");
    command.args(["--foreground", "--force", "--num-threads=10"]);
    for (option, name) in [
        ("key-file", "key"),
        ("socket", "munge.socket.2"),
        ("log-file", "log"),
        ("pid-file", "pid"),
        ("seed-file", "seed"),
    ] {
        command.arg(format!("--{option}={}", dir.join(name).display()));
    }
    let daemon = Daemon::start(command, &dir.join("out"));
    let path = socket(dir);
    eventually("munged answers", || {
        let encoded = Command::new("munge").arg("-n").arg("-S").arg(&path).output();
        let encoded = encoded.expect("run munge");
        if encoded.status.success() { Ok(()) } else { Err(encoded.stderr) }
    });
    daemon
}
