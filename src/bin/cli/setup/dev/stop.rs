//! `flurm dev down`.
//!
//! The controllers stop first, so that no pending job takes the place of one that is killed.

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::directory::Directory;
use super::error::DevError;
use super::members::{self, Role};
use crate::cli::setup::processes::Process;

/// Time between SIGTERM and SIGKILL for a daemon.
const GRACE: Duration = Duration::from_secs(10);
/// How long processes may take to die of SIGKILL.
const KILL_MAX: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(20);
/// Depth below `/sys/fs/cgroup` to which the jobs' cgroups are searched for.
const CGROUP_DEPTH_MAX: u32 = 10;

/// Stops the cluster in `dir`, even if the directory has been removed.
pub(super) fn down(dir: &Directory) -> Result<(), DevError> {
    let lock = dir.open()?;
    let shown = dir.path().display();
    match (stop_all(dir)?, lock) {
        (true, _) => eprintln!("Stopped the cluster in {shown}."),
        (false, Some(_)) => eprintln!("The cluster in {shown} is not running."),
        (false, None) => return Err(DevError::NoCluster(dir.path().to_path_buf())),
    }
    Ok(())
}

/// Ends every process of the cluster. Returns whether there were any.
pub(super) fn stop_all(dir: &Directory) -> Result<bool, DevError> {
    // Orphans are recognized only while their ancestors live, so remember every process.
    let mut known = members::find(dir);
    if known.is_empty() {
        return Ok(false);
    }
    terminate(&known, |role| matches!(role, Role::Controller(_)));
    terminate(&known, |role| matches!(role, Role::Node(_)));
    terminate(&known, |role| *role == Role::Munged);
    let deadline = Instant::now() + KILL_MAX;
    while Instant::now() < deadline {
        // Stopped processes cannot fork, and step daemons cannot record the kill as a job's exit.
        known.extend(members::find(dir));
        known.iter().for_each(|(_, process)| process.signal(Signal::STOP));
        known.extend(members::find(dir));
        known.retain(|(_, process)| process.is_alive());
        if known.is_empty() {
            let prefix = members::container_prefix(dir);
            remove_cgroups(Path::new("/sys/fs/cgroup"), &prefix, CGROUP_DEPTH_MAX);
            return Ok(true);
        }
        known.sort_by_key(|(_, process)| process.pid);
        known.dedup_by(|one, other| one.1 == other.1);
        known.iter().for_each(|(_, process)| process.signal(Signal::KILL));
        std::thread::sleep(POLL_PAUSE);
    }
    let pids: Vec<String> = known.iter().map(|(_, process)| process.pid.to_string()).collect();
    Err(DevError::Survivors(pids.join(", ")))
}

/// Sends SIGTERM to the processes with a role, and waits for them for at most [`GRACE`].
fn terminate(all: &[(Role, Process)], has_role: impl Fn(&Role) -> bool) {
    let chosen = || all.iter().filter(|(role, _)| has_role(role)).map(|(_, process)| process);
    for process in chosen() {
        process.signal(Signal::TERM);
        process.signal(Signal::CONT);
    }
    let deadline = Instant::now() + GRACE;
    while chosen().any(Process::is_alive) && Instant::now() < deadline {
        std::thread::sleep(POLL_PAUSE);
    }
}

/// Removes the empty cgroups below `group` whose names start with `prefix`, with their descendants.
fn remove_cgroups(group: &Path, prefix: &str, depth: u32) {
    let entries = std::fs::read_dir(group).into_iter().flatten().flatten();
    for entry in entries.filter(|it| depth > 0 && it.file_type().is_ok_and(|kind| kind.is_dir())) {
        let is_ours = entry.file_name().to_string_lossy().starts_with(prefix);
        remove_cgroups(&entry.path(), if is_ours { "" } else { prefix }, depth - 1);
        if is_ours {
            // An empty cgroup that stays does no harm.
            let _ = std::fs::remove_dir(entry.path());
        }
    }
}
