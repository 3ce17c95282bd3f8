//! `flurm dev`, `flurm init` and `flurm doctor`, run from installed binaries.

mod dev;
mod doctor;
mod init;
mod manual;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use flurm_tests::client::identity;
use flurm_tests::cluster::binary;
use flurm_tests::{Client, Ran, process};

use crate::ALICE;

/// A temporary directory with FLURM's programs in `bin`, and [`ALICE`]'s home in `home`.
struct Installation(PathBuf);

impl Installation {
    fn new() -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let root =
            std::env::temp_dir().join(format!("flurm-setup-{}-{number}", std::process::id()));
        for part in ["", "bin", "home"] {
            fs::create_dir_all(root.join(part)).unwrap();
            fs::set_permissions(root.join(part), fs::Permissions::from_mode(0o755)).unwrap();
        }
        for name in ["flurm", "flurmctld", "flurmd", "flurmstepd"] {
            let (from, to) = (binary(name), root.join("bin").join(name));
            if fs::hard_link(&from, &to).is_ok() {
                continue;
            }
            // In another process: a child that this one forks would keep the copy open for writing.
            assert!(std::process::Command::new("cp").args([from, to]).status().unwrap().success());
        }
        let (uid, gid) = identity(ALICE);
        std::os::unix::fs::chown(root.join("home"), Some(uid), Some(gid)).unwrap();
        Self(root)
    }

    fn path(&self, part: &str) -> String {
        self.0.join(part).display().to_string()
    }

    /// Root's client for the configuration in the directory `part`.
    fn root(&self, part: &str) -> Client {
        Client::new(&self.0.join(part).join("slurm.conf"), &self.0.join("home"))
    }

    /// [`ALICE`]'s client, with an ordinary user's `PATH`.
    fn alice(&self, part: &str) -> Client {
        self.root(part).user(ALICE).with("PATH", "/usr/bin:/bin")
    }

    fn flurm(&self, client: &Client, arguments: &[&str]) -> Ran {
        client.run(&self.path("bin/flurm"), arguments)
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        for pid in process::of_cluster(&self.0) {
            process::signal(pid, "KILL");
        }
        if !std::thread::panicking() {
            // A process that is being killed may still create a file.
            let _ = fs::remove_dir_all(&self.0);
        }
    }
}
