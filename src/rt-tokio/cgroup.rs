//! Containers backed by cgroup v2.
//!
//! Process tracking needs no controller, so the v2 hierarchy of a hybrid system works too. Resource
//! limits are in [`crate::controllers`].

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flurm_rt::Usage;

use crate::{procfs, wait};

/// Name of the parent cgroup of all containers.
pub(crate) const PARENT: &str = "flurm";
/// Maximum wait for a killed cgroup to become empty.
const KILL_SETTLE: Duration = Duration::from_millis(500);
/// Polling interval during that wait.
const KILL_PAUSE: Duration = Duration::from_millis(2);
/// Retries when creating a cgroup races with the removal of its parent.
const OPEN_TRIES: u32 = 100;
/// Maximum depth of descendant cgroups that is scanned.
const DEPTH_MAX: usize = 32;

/// Finds a parent under which this process can create cgroups and move processes.
pub(crate) fn find() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    let places = mount_points(&mounts).into_iter().flat_map(|mount| {
        let below_own = own_group(&own).map(|group| mount.join(group.trim_start_matches('/')));
        [Some(mount), below_own].into_iter().flatten()
    });
    places.map(|place| place.join(PARENT)).find(|parent| usable(parent))
}

/// Parses the cgroup2 mount points from `/proc/self/mountinfo`.
fn mount_points(mounts: &str) -> Vec<PathBuf> {
    let point = |line: &str| {
        let (before, after) = line.split_once(" - ")?;
        let kind = after.split(' ').next()?;
        let path = before.split(' ').nth(4)?;
        // Skip paths with octal escapes (whitespace), which cgroup mounts do not have in practice.
        (kind == "cgroup2" && !path.contains('\\')).then(|| PathBuf::from(path))
    };
    mounts.lines().filter_map(point).collect()
}

/// Parses this process's v2 cgroup from `/proc/self/cgroup`.
fn own_group(groups: &str) -> Option<&str> {
    groups.lines().find_map(|line| line.strip_prefix("0::"))
}

/// Probes `parent` by creating a cgroup and opening its `cgroup.procs` for writing.
fn usable(parent: &Path) -> bool {
    if make(parent).is_err() {
        return false;
    }
    // Migration also requires write access to `cgroup.procs` of the common ancestor.
    let above = parent.parent().unwrap_or(parent).join("cgroup.procs");
    let movable = fs::OpenOptions::new().write(true).open(above).is_ok();
    let probe = parent.join(format!(".probe-{}", std::process::id()));
    let tried = movable && make(&probe).is_ok() && procs_for_writing(&probe).is_ok();
    // Fails harmlessly if the probe was not created.
    let _ = fs::remove_dir(&probe);
    tried
}

fn make(group: &Path) -> io::Result<()> {
    match fs::create_dir(group) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Creates a container's cgroup and its parent, unless they exist.
pub(crate) fn open(parent: &Path, name: &str) -> io::Result<PathBuf> {
    let group = parent.join(name);
    if group.is_dir() {
        return Ok(group);
    }
    let mut tries = 0;
    loop {
        make(parent)?;
        if let Some((outer, _)) = name.split_once('/') {
            make(&parent.join(outer))?;
        }
        // Best effort: `memory.peak` exists only with the memory controller enabled.
        enable_controller(parent, name, "memory");
        match make(&group) {
            // The parent was removed along with its last child.
            Err(error) if error.kind() == io::ErrorKind::NotFound && tries < OPEN_TRIES => {
                tries += 1
            }
            made => return made.map(|()| group),
        }
    }
}

/// Enables `controller` in the `cgroup.subtree_control` of a container's ancestors. On failure the
/// container lacks the controller's interface files.
pub(crate) fn enable_controller(parent: &Path, name: &str, controller: &str) {
    let outer = name.split_once('/').map(|(outer, _)| parent.join(outer));
    let above = [Some(parent.parent().unwrap_or(parent).to_path_buf()), Some(parent.into()), outer];
    for group in above.into_iter().flatten() {
        if lists_controller(&group, "cgroup.controllers", controller)
            && !lists_controller(&group, "cgroup.subtree_control", controller)
        {
            let _ = fs::write(group.join("cgroup.subtree_control"), format!("+{controller}"));
        }
    }
}

/// Returns whether `file` lists `controller`. Reading is cheap, whereas even a no-op write briefly
/// blocks all cgroup changes.
fn lists_controller(group: &Path, file: &str, controller: &str) -> bool {
    let text = fs::read_to_string(group.join(file)).unwrap_or_default();
    text.split_whitespace().any(|name| name == controller)
}

/// Opens `cgroup.procs`, to which a process writes to join the cgroup.
pub(crate) fn procs_for_writing(group: &Path) -> io::Result<OwnedFd> {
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
    pub(crate) fn open(group: &Path) -> io::Result<Self> {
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
    match fs::write(group.join("cgroup.kill"), "1") {
        Ok(()) => wait_until_empty(group, |_| Ok(()))?,
        // Kernels before 5.14 lack `cgroup.kill`: send SIGKILL until the cgroup is empty.
        Err(error) if removed(&error) => wait_until_empty(group, kill_each)?,
        Err(error) => return Err(error),
    }
    Ok(true)
}

fn kill_each(group: &Path) -> io::Result<()> {
    signal(group, libc::SIGKILL).map(|_| ())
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

/// Returns the resource usage, including that of exited processes.
pub(crate) fn usage(group: &Path) -> io::Result<Usage> {
    let text = match fs::read_to_string(group.join("cpu.stat")) {
        Err(error) if removed(&error) => return Ok(Usage::default()),
        text => text?,
    };
    let (user_us, system_us) = cpu_time(&text);
    let peak = fs::read_to_string(group.join("memory.peak")).ok();
    let counted = peak.and_then(|text| text.trim().parse::<u64>().ok()).map(|bytes| bytes / 1_024);
    let max_rss_kib = match counted {
        Some(kib) => kib,
        None => pids(group)?.into_iter().filter_map(procfs::peak_rss_kib).max().unwrap_or(0),
    };
    Ok(Usage { user_us, system_us, max_rss_kib })
}

/// User and system time, microseconds.
fn cpu_time(text: &str) -> (u64, u64) {
    let value = |key: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
        line.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
    };
    (value("user_usec"), value("system_usec"))
}

/// Removes the cgroup and its descendants, which must be empty.
pub(crate) fn remove(group: &Path) -> io::Result<()> {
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
    fn finds_v2_mounts_on_unified_and_hybrid_systems() {
        let pure = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
        assert_eq!(mount_points(pure), [PathBuf::from("/sys/fs/cgroup")]);
        let mixed = "25 20 0:22 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755\n\
             26 25 0:23 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
             27 25 0:24 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw";
        assert_eq!(mount_points(mixed), [PathBuf::from("/sys/fs/cgroup/unified")]);
        assert!(mount_points("garbage\n\n - \n1 2 - cgroup2").is_empty());
    }

    #[test]
    fn the_own_group_is_the_one_without_controllers_listed() {
        assert_eq!(own_group("4:memory:/a\n0::/system.slice/x\n"), Some("/system.slice/x"));
        assert_eq!(own_group("4:memory:/a\n"), None);
    }

    #[test]
    fn cpu_time_is_read_by_name() {
        let text = "usage_usec 30\nuser_usec 10\nsystem_usec 20\nnice_usec 0\n";
        assert_eq!(cpu_time(text), (10, 20));
        assert_eq!(cpu_time(""), (0, 0));
    }

    /// Skipped without a writable cgroup.
    #[test]
    fn repeated_sigkill_substitutes_for_cgroup_kill() {
        let Some(parent) = find() else {
            println!("skipped: no writable cgroup");
            return;
        };
        let group = open(&parent, &format!("rounds-{}", std::process::id())).unwrap();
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
