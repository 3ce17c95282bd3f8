//! Memory, cpuset and device limits for containers.
//!
//! Each controller is in the v2 hierarchy or in its own v1 hierarchy. A container has the same
//! cgroup name in all of them.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use flurm_base::{BitSet, Bounds};

use crate::cgroup::{PARENT, enable_controller, procs_for_writing};
use crate::devices;

/// Exclusive upper bound on CPU IDs.
const CPUS_MAX: usize = 1 << 16;

/// The hierarchy of each available controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Controllers {
    memory: Option<Hierarchy>,
    cpus: Option<Hierarchy>,
}

/// The containers' parent cgroup for one controller.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Hierarchy {
    /// In a separate v1 hierarchy.
    V1(PathBuf),
    /// In the v2 hierarchy, which also tracks the processes.
    V2(PathBuf),
}

impl Hierarchy {
    fn root(&self) -> &Path {
        match self {
            Self::V1(root) | Self::V2(root) => root,
        }
    }
}

impl Controllers {
    /// Detects the controllers. `parent` is the containers' v2 parent cgroup.
    pub(crate) fn find(parent: &Path) -> Self {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let there = fs::read_to_string(parent.join("cgroup.controllers")).unwrap_or_default();
        let hierarchy = |name: &str| {
            if there.split_whitespace().any(|word| word == name) {
                return Some(Hierarchy::V2(parent.to_path_buf()));
            }
            let root = v1_mount(&mounts, name)?.join(PARENT);
            make(&root).ok().map(|()| Hierarchy::V1(root))
        };
        let found = Self { memory: hierarchy("memory"), cpus: hierarchy("cpuset") };
        if let Some(Hierarchy::V1(root)) = &found.cpus {
            // A failure here is reported when a container is constrained.
            let _ = inherit_cpuset(root.parent().unwrap_or(root), root);
        }
        found
    }

    /// Describes the available limits for the log.
    pub(crate) fn describe(&self) -> String {
        let of = |hierarchy: &Option<Hierarchy>| match hierarchy {
            None => "unavailable",
            Some(Hierarchy::V1(_)) => "cgroup v1",
            Some(Hierarchy::V2(_)) => "cgroup v2",
        };
        format!("memory limits: {}; CPU limits: {}", of(&self.memory), of(&self.cpus))
    }

    /// Opens `cgroup.procs` of each v1 cgroup that a new process of the container must join.
    pub(crate) fn enter(&self, name: &str) -> io::Result<Vec<OwnedFd>> {
        let own = [&self.memory, &self.cpus].into_iter().flatten();
        let mut lists = Vec::new();
        for root in
            own.filter_map(
                |hierarchy| if let Hierarchy::V1(root) = hierarchy { Some(root) } else { None },
            )
        {
            let group = root.join(name);
            // Only constrained containers have v1 cgroups.
            if group.exists() {
                lists.push(procs_for_writing(&group)?);
            }
        }
        Ok(lists)
    }

    /// Applies `bounds` to a container whose v2 cgroup is `group`.
    pub(crate) fn constrain(&self, group: &Path, name: &str, bounds: &Bounds) -> io::Result<()> {
        let mut failures = Vec::new();
        let mut tried = |what: &str, result: io::Result<()>| {
            if let Err(error) = result {
                failures.push(format!("{what}: {error}"));
            }
        };
        if bounds.memory.is_some() || bounds.memory_and_swap.is_some() {
            tried("memory", self.constrain_memory(name, bounds));
        }
        if !bounds.cpus.is_empty() {
            tried("CPUs", self.constrain_cpus(name, &bounds.cpus));
        }
        if !bounds.closed_devices.is_empty() {
            tried("devices", devices::deny(group, &bounds.closed_devices));
        }
        if failures.is_empty() { Ok(()) } else { Err(io::Error::other(failures.join("; "))) }
    }

    fn constrain_memory(&self, name: &str, bounds: &Bounds) -> io::Result<()> {
        let hierarchy = self.memory.as_ref().ok_or_else(missing)?;
        let group = create_group(hierarchy, name)?;
        let Some(memory) = bounds.memory.or(bounds.memory_and_swap) else { return Ok(()) };
        match hierarchy {
            Hierarchy::V2(_) => {
                fs::write(group.join("memory.max"), memory.to_string())?;
                if let Some(both) = bounds.memory_and_swap {
                    let swap = both.saturating_sub(memory).to_string();
                    fs::write(group.join("memory.swap.max"), swap)?;
                }
            }
            Hierarchy::V1(_) => {
                fs::write(group.join("memory.limit_in_bytes"), memory.to_string())?;
                if let Some(both) = bounds.memory_and_swap {
                    fs::write(group.join("memory.memsw.limit_in_bytes"), both.to_string())?;
                }
            }
        }
        Ok(())
    }

    fn constrain_cpus(&self, name: &str, cpus: &BitSet) -> io::Result<()> {
        let hierarchy = self.cpus.as_ref().ok_or_else(missing)?;
        let group = create_group(hierarchy, name)?;
        match hierarchy {
            Hierarchy::V2(parent) => enable_controller(parent, name, "cpuset"),
            Hierarchy::V1(root) => {
                // A v1 cpuset must lie within its parent's, which may be the job's by now.
                let above = group.parent().unwrap_or(root);
                if above != root.as_path() {
                    inherit_cpuset(root, above)?;
                }
                let written = fs::write(group.join("cpuset.cpus"), list(cpus));
                return inherit_cpuset(above, &group).and(written);
            }
        }
        fs::write(group.join("cpuset.cpus"), list(cpus))
    }

    /// Returns the number of OOM kills in a container.
    pub(crate) fn killed_for_memory(&self, name: &str) -> io::Result<u64> {
        let Some(hierarchy) = &self.memory else { return Ok(0) };
        let file = match hierarchy {
            Hierarchy::V1(_) => "memory.oom_control",
            Hierarchy::V2(_) => "memory.events",
        };
        match fs::read_to_string(hierarchy.root().join(name).join(file)) {
            Ok(text) => Ok(kills(&text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Removes the v1 cgroups of an empty container, and their parents if empty.
    pub(crate) fn remove(&self, name: &str) {
        for hierarchy in [&self.memory, &self.cpus].into_iter().flatten() {
            if let Hierarchy::V1(root) = hierarchy {
                remove_group(root, name);
            }
        }
    }
}

/// Removes a container's cgroup and tries to remove its parent, which may still have children.
pub(crate) fn remove_group(root: &Path, name: &str) {
    let names = [Some(name), name.split_once('/').map(|(outer, _)| outer)];
    for name in names.into_iter().flatten() {
        let _ = fs::remove_dir(root.join(name));
    }
}

/// Copies CPUs and memory nodes from `root`. A new v1 cpuset has none and rejects processes.
fn inherit_cpuset(root: &Path, group: &Path) -> io::Result<()> {
    for file in ["cpuset.mems", "cpuset.cpus"] {
        if fs::read_to_string(group.join(file))?.trim().is_empty() {
            fs::write(group.join(file), fs::read_to_string(root.join(file))?.trim())?;
        }
    }
    Ok(())
}

fn missing() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "cgroup controller not available")
}

fn make(group: &Path) -> io::Result<()> {
    match fs::create_dir(group) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Creates a container's cgroup and its parent.
fn create_group(hierarchy: &Hierarchy, name: &str) -> io::Result<PathBuf> {
    let root = hierarchy.root();
    if let Some((outer, _)) = name.split_once('/') {
        make(&root.join(outer))?;
    }
    let group = root.join(name);
    make(&group)?;
    Ok(group)
}

/// Finds the mount point of a v1 controller in `/proc/self/mountinfo`.
fn v1_mount(mounts: &str, controller: &str) -> Option<PathBuf> {
    mounts.lines().find_map(|line| {
        let (before, after) = line.split_once(" - ")?;
        let mut words = after.split(' ');
        let kind = words.next()?;
        let options = words.nth(1)?;
        let has = kind == "cgroup" && options.split(',').any(|word| word == controller);
        let path = before.split(' ').nth(4).filter(|path| !path.contains('\\'))?;
        has.then(|| PathBuf::from(path))
    })
}

/// Parses the `oom_kill` counter.
fn kills(text: &str) -> u64 {
    let count = text.lines().find_map(|line| line.strip_prefix("oom_kill "));
    count.and_then(|count| count.trim().parse().ok()).unwrap_or(0)
}

/// Formats CPUs in the kernel's list format: `0-3,8`.
fn list(cpus: &BitSet) -> String {
    let mut runs: Vec<(usize, usize)> = Vec::new();
    for cpu in cpus.iter().take_while(|cpu| *cpu < CPUS_MAX) {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == cpu => *last = cpu,
            _ => runs.push((cpu, cpu)),
        }
    }
    let run = |(first, last): &(usize, usize)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    runs.iter().map(run).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_v1_mount_of_a_controller() {
        let mounts = "26 25 0:23 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
             27 25 0:24 / /sys/fs/cgroup/memory rw,nosuid shared:9 - cgroup cgroup rw,memory\n\
             28 25 0:25 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw,memory";
        assert_eq!(v1_mount(mounts, "memory"), Some("/sys/fs/cgroup/memory".into()));
        assert_eq!(v1_mount(mounts, "cpu"), Some("/sys/fs/cgroup/cpu,cpuacct".into()));
        assert_eq!(v1_mount(mounts, "cpuset"), None);
    }

    #[test]
    fn counts_and_lists_have_the_kernels_form() {
        assert_eq!(kills("oom_kill_disable 0\nunder_oom 0\noom_kill 2\n"), 2);
        assert_eq!(kills("low 0\nhigh 0\nmax 12\noom 1\noom_kill 1\noom_group_kill 0\n"), 1);
        assert_eq!(kills(""), 0);
        let cpus: BitSet = [0, 1, 2, 5, 7, 8].into_iter().collect();
        assert_eq!(list(&cpus), "0-2,5,7-8");
    }
}
