//! Processes of a cluster: started in their own process group, found by the cluster's directory.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::wait::eventually;

/// Handle to a daemon process. It remains valid in another program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Daemon {
    /// Process id.
    pub pid: u32,
    /// Start time in clock ticks, which guards against PID reuse.
    pub born: u64,
}

impl Daemon {
    /// Starts `command` in a new process group and appends its output to `log`.
    pub fn start(mut command: Command, log: &Path) -> Self {
        let out = File::options().create(true).append(true).open(log).expect("open the log");
        let err = out.try_clone().expect("share the log");
        let mut child = command
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .process_group(0)
            .spawn()
            .unwrap_or_else(|e| panic!("could not start {:?}: {e}", command.get_program()));
        let pid = child.id();
        let born = born(pid).expect("an unreaped child is in /proc");
        // Reap the child so that it does not become a zombie.
        std::thread::spawn(move || child.wait());
        Self { pid, born }
    }

    /// Handle to a running process; `None` if it has exited.
    pub fn found(pid: u32) -> Option<Self> {
        Some(Self { pid, born: born(pid)? })
    }

    /// Whether the process is running.
    pub fn alive(&self) -> bool {
        born(self.pid) == Some(self.born)
    }

    /// Sends a signal by name, such as `KILL`; returns false if the process has exited.
    pub fn signal(&self, name: &str) -> bool {
        self.alive() && signal(self.pid, name)
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&self) {
        self.signal("KILL");
        self.wait_gone();
    }

    /// Waits for the process to exit.
    pub fn wait_gone(&self) {
        eventually(&format!("process {} is gone", self.pid), || {
            if self.alive() { Err("still there") } else { Ok(()) }
        });
    }
}

/// Sends a signal; returns false if the process does not exist.
pub fn signal(pid: u32, name: &str) -> bool {
    let status = Command::new("kill")
        .args([&format!("-{name}"), &pid.to_string()])
        .stderr(Stdio::null())
        .status()
        .expect("run kill");
    status.success()
}

/// Start time in clock ticks since boot; `None` if the process has exited or is a zombie.
fn born(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The command name in parentheses may contain any character, so count fields after it.
    let (_, fields) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    // A process whose main thread has exited keeps its sockets until the last thread exits.
    let threads: u32 = fields.get(17)?.parse().ok()?;
    let ended = match *fields.first()? {
        "X" => true,
        "Z" => threads <= 1,
        _ => false,
    };
    if ended { None } else { fields.get(19)?.parse().ok() }
}

/// Programs that belong to a cluster if their arguments or environment mention its directory.
const DAEMONS: [&str; 11] = [
    "flurmctld",
    "flurmd",
    "flurmdbd",
    "mariadbd",
    "postgres",
    "slurmdbd",
    "flurmstepd",
    "munged",
    "slurmctld",
    "slurmd",
    "slurmstepd",
];

/// PIDs of the daemons and job processes of the cluster in `dir`. Shells and clients that merely
/// have `SLURM_CONF` set are excluded.
pub fn of_cluster(dir: &Path) -> Vec<u32> {
    let needle = dir.display().to_string();
    let needle = needle.trim_end_matches('/');
    assert!(needle.len() > 4, "too short to tell clusters apart: {needle}");
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").expect("list /proc").flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        if born(pid).is_none() {
            continue;
        }
        let has = |file: &str, wanted: &str| {
            let bytes = fs::read(entry.path().join(file)).unwrap_or_default();
            bytes.windows(wanted.len()).any(|window| window == wanted.as_bytes())
        };
        let program = arguments(pid).first().cloned().unwrap_or_default();
        let program = program.rsplit('/').next().unwrap_or_default().trim_end_matches(':');
        let named = ["cmdline", "environ"].iter().any(|file| {
            let bytes = fs::read(entry.path().join(file)).unwrap_or_default();
            mentions_directory(&String::from_utf8_lossy(&bytes), needle)
        });
        let of_job = || has("environ", "SLURM_JOB_ID=") && has("environ", "SLURMD_NODENAME=");
        if named && (DAEMONS.contains(&program) || of_job()) {
            found.push(pid);
        }
    }
    found
}

/// Whether `text` contains `directory` or a path below it, not merely a path that resembles it.
fn mentions_directory(text: &str, directory: &str) -> bool {
    text.match_indices(directory).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + directory.len()..]);
        (before.is_empty() || before.ends_with(['\0', '=', ' ', ':']))
            && (after.is_empty() || after.starts_with(['\0', '/']))
    })
}

/// Command line of a process; empty if it has exited.
pub fn arguments(pid: u32) -> Vec<String> {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    bytes
        .split(|byte| *byte == 0)
        .filter(|part| !part.is_empty())
        .map(|part| String::from_utf8_lossy(part).into_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_paths_belong_to_other_clusters() {
        assert!(mentions_directory("A=1\0SLURM_CONF=/tmp/try/slurm.conf\0", "/tmp/try"));
        assert!(!mentions_directory("SLURM_CONF=/tmp/try2/slurm.conf\0", "/tmp/try"));
        assert!(!mentions_directory("SLURM_CONF=/var/tmp/try/slurm.conf\0", "/tmp/try"));
    }

    #[test]
    fn a_killed_daemon_is_seen_to_be_gone() {
        let log = std::env::temp_dir().join(format!("flurm-process-{}", std::process::id()));
        let mut command = Command::new("sleep");
        command.arg("1000");
        let daemon = Daemon::start(command, &log);
        assert!(daemon.alive());
        daemon.kill();
        assert!(!daemon.alive());
        assert!(!daemon.signal("KILL"));
        fs::remove_file(log).unwrap();
    }

    #[test]
    fn a_job_belongs_to_its_cluster_and_a_shell_with_its_configuration_does_not() {
        let dir = std::env::temp_dir().join(format!("flurm-belongs-{}", std::process::id()));
        let log = std::env::temp_dir().join(format!("flurm-belongs-{}.log", std::process::id()));
        let sleeper = |more: &[(&str, &str)]| {
            let mut command = Command::new("sleep");
            command.arg("1000").env("SLURM_CONF", dir.join("slurm.conf"));
            command.envs(more.iter().copied());
            Daemon::start(command, &log)
        };
        let shell = sleeper(&[]);
        let job = sleeper(&[("SLURM_JOB_ID", "1"), ("SLURMD_NODENAME", "n1")]);
        // The environment appears in /proc only at the end of execve.
        let found = eventually("the job is found", || {
            let found = of_cluster(&dir);
            if found.is_empty() { Err(()) } else { Ok(found) }
        });
        shell.kill();
        job.kill();
        assert_eq!(found, [job.pid]);
        fs::remove_file(log).unwrap();
    }
}
