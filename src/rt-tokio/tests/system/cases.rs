//! The list of tests, and shared fixtures.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flurm_rt::{Env, Ident, Output, Spawn, User};
use flurm_rt_tokio::{Containment, Tokio};

use crate::harness::Case;

/// Deadline for [`eventually`], generous enough for an overloaded machine.
const DEADLINE: Duration = Duration::from_secs(120);

pub(crate) fn all() -> Vec<Case> {
    let parts = [
        crate::identity::cases(),
        crate::processes::cases(),
        crate::fork_server::cases(),
        crate::containers::cases(),
        crate::sockets::cases(),
        crate::files::cases(),
        crate::munge::cases(),
    ];
    parts.into_iter().flatten().collect()
}

/// Runs a future on a runtime like the daemons'.
pub(crate) fn run<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2).enable_all().build().unwrap().block_on(future)
}

pub(crate) fn machine(containment: Containment) -> Tokio {
    Tokio::contained_by(containment)
}

/// A world-writable temporary directory, removed on drop.
pub(crate) struct TempDir(PathBuf);

impl TempDir {
    pub(crate) fn new(word: &str) -> Self {
        use std::os::unix::fs::PermissionsExt;
        let name = format!("flurm-rt-{word}-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        // Left by a killed process with the same PID.
        if path.exists() {
            std::fs::remove_dir_all(&path).unwrap();
        }
        std::fs::create_dir(&path).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o1777)).unwrap();
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(crate) fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.join(name)).unwrap()
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// A shell that runs `script` in `dir` and writes to the files `out` and `err` there.
pub(crate) fn shell(dir: &TempDir, script: &str) -> Spawn {
    Spawn {
        environment: vec!["PATH=/usr/bin:/bin:/usr/sbin:/sbin".to_owned()],
        work_dir: dir.path().to_path_buf(),
        stdout: Output::File { path: "out".into(), append: false },
        stderr: Output::File { path: "err".into(), append: false },
        ..Spawn::new("/bin/sh", ["sh", "-c", script].map(str::to_owned).to_vec())
    }
}

pub(crate) async fn nobody(env: &Tokio) -> User {
    env.ident().user_by_name("nobody").await.unwrap().expect("every Linux has nobody")
}

/// Polls until `condition` holds; panics at the deadline.
pub(crate) async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < DEADLINE, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// True while the process exists and has not ended.
pub(crate) fn lives(pid: u32) -> bool {
    let Ok(text) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else { return false };
    let rest = text.rsplit(')').next().unwrap().trim_start();
    !rest.starts_with(['Z', 'X'])
}

pub(crate) fn parent_of(pid: u32) -> u32 {
    stat_after_name(pid, 1)
}

/// Returns the session ID of a process.
pub(crate) fn session_of(pid: u32) -> u32 {
    stat_after_name(pid, 3)
}

/// Returns a numeric field of `/proc/<pid>/stat`, where the state is field 0.
fn stat_after_name(pid: u32, field: usize) -> u32 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let rest = text.rsplit(')').next().unwrap();
    rest.split_ascii_whitespace().nth(field).unwrap().parse().unwrap()
}

/// Sends SIGKILL with kill(1).
pub(crate) fn kill(pid: u32) {
    let status = std::process::Command::new("kill").args(["-9", &pid.to_string()]).status();
    assert!(status.unwrap().success(), "no process {pid} to kill");
}
