//! Containers backed by cgroups.
//!
//! Processes are tracked in the v2 hierarchy, which needs no controller for that, or else by the v1
//! freezer. This module operates on single cgroups; [`Placement`] decides where they are.

mod controllers;
mod devices;
mod layout;
mod mounts;
mod placement;
mod scope;
mod slurm_paths;

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flurm_rt::Usage;

pub use self::devices::probe as probe_device_filter;
pub(crate) use self::layout::Layout;
pub use self::placement::{CgroupSettings, Constraints};
pub(crate) use self::placement::{Placement, SetupError};
pub(crate) use self::slurm_paths::{CLAIMS, Claim};
use crate::{procfs, wait};

/// Name of the parent cgroup of all containers.
const PARENT: &str = "flurm";
/// Name of its sibling, which holds the processes that belong to no container.
const LEAF: &str = "system";
/// Maximum wait for a killed cgroup to become empty.
const KILL_SETTLE: Duration = Duration::from_millis(500);
/// Polling interval during that wait.
const KILL_PAUSE: Duration = Duration::from_millis(2);
/// Maximum passes over a cgroup whose processes fork while they are moved.
const EVACUATE_PASSES: u32 = 100;
/// Maximum depth of descendant cgroups that is scanned.
const DEPTH_MAX: usize = 32;

/// Creates a cgroup that does not exist. Whatever the umask, jobs and monitoring tools can read it.
fn make_new(group: &Path) -> io::Result<()> {
    fs::create_dir(group)?;
    fs::set_permissions(group, fs::Permissions::from_mode(0o755))
}

fn make(group: &Path) -> io::Result<()> {
    match make_new(group) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Like [`make`], with its ancestors.
fn make_all(group: &Path) -> io::Result<()> {
    let missing: Vec<_> = group.ancestors().take_while(|dir| !dir.is_dir()).collect();
    missing.into_iter().rev().try_for_each(make)
}

/// Writes to an interface file. The error names the file.
fn write(group: &Path, file: &str, value: &str) -> io::Result<()> {
    let path = group.join(file);
    let opened = fs::OpenOptions::new().write(true).open(&path);
    let written = opened.and_then(|mut file| io::Write::write_all(&mut file, value.as_bytes()));
    written.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

/// Enables a v2 controller for the children of `group`.
fn enable(group: &Path, controller: &str) -> io::Result<()> {
    if lists_controller(group, "cgroup.subtree_control", controller) {
        return Ok(());
    }
    write(group, "cgroup.subtree_control", &format!("+{controller}"))
}

/// Moves the processes of a v2 cgroup to its [`LEAF`], because controllers can be enabled only in a
/// cgroup without processes.
fn evacuate(group: &Path) -> io::Result<()> {
    let leaf = group.join(LEAF);
    make(&leaf)?;
    for _ in 0..EVACUATE_PASSES {
        let pids = fs::read_to_string(group.join("cgroup.procs"))?;
        if pids.is_empty() {
            return Ok(());
        }
        for pid in pids.lines().filter(|pid| *pid != "0") {
            // The process may have exited; the next pass tells.
            let _ = write(&leaf, "cgroup.procs", pid);
        }
    }
    Err(io::Error::other(format!("could not move all processes out of {}", group.display())))
}

/// Returns whether `file` lists `controller`. Reading is cheap, whereas even a no-op write briefly
/// blocks all cgroup changes.
fn lists_controller(group: &Path, file: &str, controller: &str) -> bool {
    let text = fs::read_to_string(group.join(file)).unwrap_or_default();
    text.split_whitespace().any(|name| name == controller)
}

/// Opens `cgroup.procs`, to which a process writes to join the cgroup.
fn procs_for_writing(group: &Path) -> io::Result<OwnedFd> {
    let file = fs::OpenOptions::new().write(true).open(group.join("cgroup.procs"))?;
    Ok(file.into())
}

/// Descriptors of the cgroup in which a new process starts.
#[derive(Debug)]
pub(crate) struct TargetCgroup {
    /// The directory, for `CLONE_INTO_CGROUP`, which is much faster than migrating.
    pub(crate) dir: OwnedFd,
    /// `cgroup.procs`, as the fallback.
    pub(crate) list: OwnedFd,
}

impl TargetCgroup {
    fn open(group: &Path) -> io::Result<Self> {
        Ok(Self { dir: fs::File::open(group)?.into(), list: procs_for_writing(group)? })
    }
}

/// Returns the cgroup and its descendants, deepest last.
fn groups(group: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = vec![(group.to_path_buf(), 0)];
    let mut next = 0;
    while let Some((path, depth)) = all.get(next).cloned() {
        next += 1;
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries.flatten() {
            let below = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if below && depth < DEPTH_MAX {
                all.push((entry.path(), depth + 1));
            }
        }
    }
    Ok(all.into_iter().map(|(path, _)| path).collect())
}

/// Returns the PIDs in the cgroup and its descendants.
pub(crate) fn pids(group: &Path) -> io::Result<Vec<u32>> {
    let mut pids = Vec::new();
    for group in groups(group)? {
        let text = match fs::read_to_string(group.join("cgroup.procs")) {
            Err(error) if removed(&error) => continue,
            text => text?,
        };
        pids.extend(text.lines().filter_map(|line| line.parse::<u32>().ok()));
    }
    // Processes in another PID namespace appear as 0.
    pids.retain(|pid| *pid != 0);
    pids.sort_unstable();
    pids.dedup();
    Ok(pids)
}

/// Returns whether the error means that the cgroup was removed concurrently.
fn removed(error: &io::Error) -> bool {
    let errno = error.raw_os_error();
    errno == Some(libc::ENOENT) || errno == Some(libc::ENODEV)
}

/// Signals every process. Returns whether there were any.
pub(crate) fn signal(group: &Path, signal: i32) -> io::Result<bool> {
    let pids = pids(group)?;
    for pid in &pids {
        match wait::send_signal(*pid, signal) {
            Err(error) if error.raw_os_error() != Some(libc::ESRCH) => return Err(error),
            _ => {}
        }
    }
    Ok(!pids.is_empty())
}

/// Kills every process. Returns whether there were any.
pub(crate) fn kill(group: &Path) -> io::Result<bool> {
    if pids(group)?.is_empty() {
        return Ok(false);
    }
    if group.join("freezer.state").exists() {
        return wait_until_empty(group, kill_frozen).map(|()| true);
    }
    match write(group, "cgroup.kill", "1") {
        Ok(()) => wait_until_empty(group, |_| Ok(()))?,
        // Kernels before 5.14 lack `cgroup.kill`: send SIGKILL until the cgroup is empty.
        Err(error) if error.kind() == io::ErrorKind::NotFound || !group.exists() => {
            wait_until_empty(group, kill_each)?;
        }
        Err(error) => return Err(error),
    }
    Ok(true)
}

fn kill_each(group: &Path) -> io::Result<()> {
    signal(group, libc::SIGKILL).map(|_| ())
}

/// Kills the processes of a v1 freezer cgroup, which cannot fork while it is frozen and die once it
/// is thawed.
fn kill_frozen(group: &Path) -> io::Result<()> {
    // Without freezing, repeated signals still converge.
    let _ = write(group, "freezer.state", "FROZEN");
    let killed = kill_each(group);
    match write(group, "freezer.state", "THAWED") {
        Err(error) if group.exists() => Err(error),
        _ => killed,
    }
}

/// Calls `each` until the cgroup is empty. Gives up after [`KILL_SETTLE`], because a process may be
/// in uninterruptible sleep.
fn wait_until_empty(group: &Path, each: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let started = Instant::now();
    while !pids(group)?.is_empty() && started.elapsed() < KILL_SETTLE {
        each(group)?;
        std::thread::sleep(KILL_PAUSE);
    }
    Ok(())
}

/// Returns a container's resource usage, including that of exited processes. The CPU time is zero on
/// a v1 host without cpuacct.
pub(crate) fn usage(layout: &Layout, name: &str) -> io::Result<Usage> {
    let group = layout.tracker.join(name);
    let cpuacct = layout.v1("cpuacct").filter(|_| layout.v2().is_none());
    let cpuacct = cpuacct.map(|parent| parent.join(name).join("cpuacct.stat"));
    let text = match fs::read_to_string(cpuacct.unwrap_or_else(|| group.join("cpu.stat"))) {
        Err(error) if removed(&error) => String::new(),
        text => text?,
    };
    let (user_us, system_us) = cpu_time(&text);
    // Not `memory.peak`, which is the sum of all processes and their page cache.
    let max_rss_kib = pids(&group)?.into_iter().filter_map(procfs::peak_rss_kib).max().unwrap_or(0);
    Ok(Usage { user_us, system_us, max_rss_kib })
}

/// Parses user and system time from `cpu.stat` or `cpuacct.stat`, in microseconds.
fn cpu_time(text: &str) -> (u64, u64) {
    let value = |key: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
        line.and_then(|value| value.trim().parse().ok())
    };
    let time = |v2, v1| value(v2).or_else(|| value(v1).map(procfs::ticks_us)).unwrap_or(0);
    (time("user_usec", "user"), time("system_usec", "system"))
}

/// Removes the cgroup and its descendants, which must be empty.
fn remove(group: &Path) -> io::Result<()> {
    for below in groups(group)?.iter().rev() {
        match fs::remove_dir(below) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_by_name() {
        let text = "usage_usec 30\nuser_usec 10\nsystem_usec 20\nnice_usec 0\n";
        assert_eq!(cpu_time(text), (10, 20));
        assert_eq!(cpu_time("user 3\nsystem 1\n"), (procfs::ticks_us(3), procfs::ticks_us(1)));
        assert_eq!(cpu_time(""), (0, 0));
    }

    /// Skipped without a writable cgroup.
    #[test]
    fn repeated_sigkill_substitutes_for_cgroup_kill() {
        let Some(layout) = Placement::detect().current else {
            println!("skipped: no writable cgroup");
            return;
        };
        let name = format!("rounds-{}", std::process::id());
        let group = layout::create_group(&layout.tracker, &name).unwrap();
        let enter = format!("echo $$ > {}/cgroup.procs; sleep 1000 & sleep 1000", group.display());
        let mut child = std::process::Command::new("sh").args(["-c", &enter]).spawn().unwrap();
        while pids(&group).unwrap().len() < 3 {
            std::thread::sleep(KILL_PAUSE);
        }
        // One call waits for `KILL_SETTLE` at most.
        (0..200).for_each(|_| wait_until_empty(&group, kill_each).unwrap());
        assert!(pids(&group).unwrap().is_empty());
        child.wait().unwrap();
        remove(&group).unwrap();
    }
}
