//! Memory, cpuset and device limits for containers.
//!
//! Each controller is in the v2 hierarchy or in its own v1 hierarchy. A container has the same
//! cgroup name in all of them.

use std::fs;
use std::io;
use std::path::Path;

use flurm_base::{BitSet, Bounds};

use super::layout::{Hierarchy, Layout, create_group, enable_for};
use super::{Constraints, devices, write};

/// Exclusive upper bound on CPU IDs.
const CPUS_MAX: usize = 1 << 16;
const V1_SWAP_LIMIT: &str = "memory.memsw.limit_in_bytes";
const V2_SWAP_LIMIT: &str = "memory.swap.max";

impl Layout {
    /// Describes the tracking and the available limits for the log.
    pub(crate) fn describe(&self) -> String {
        let of = |hierarchy| match hierarchy {
            None => "unavailable",
            Some(Hierarchy::V1(_)) => "cgroup v1",
            Some(Hierarchy::V2(_)) => "cgroup v2",
        };
        format!(
            "cgroup {} in {}; memory limits: {}; CPU limits: {}",
            if self.v2().is_some() { "v2" } else { "v1" },
            self.tracker.display(),
            of(self.hierarchy("memory")),
            of(self.hierarchy("cpuset")),
        )
    }

    /// Returns a message for each of `constraints` that cannot be enforced.
    pub(crate) fn unenforceable(&self, constraints: Constraints) -> Vec<String> {
        let has = |controller| self.require(controller).map(drop);
        let swap = || self.require("memory").and_then(|memory| swap_limit(memory).map(drop));
        let devices = || if self.v2().is_some() { devices::probe() } else { has("devices") };
        let checks = [
            ("ConstrainRAMSpace", constraints.memory.then(|| has("memory"))),
            ("ConstrainSwapSpace", constraints.swap.then(swap)),
            ("ConstrainCores", constraints.cores.then(|| has("cpuset"))),
            ("ConstrainDevices", constraints.devices.then(devices)),
        ];
        let failed = checks.into_iter().filter_map(|(key, check)| Some((key, check?.err()?)));
        failed.map(|(key, error)| format!("{key}: {error}")).collect()
    }

    /// Returns the hierarchy of a controller, or an error with the remedy.
    fn require(&self, controller: &str) -> io::Result<Hierarchy<'_>> {
        self.hierarchy(controller).ok_or_else(|| {
            let remedy = match self.v2() {
                Some(parent) => format!(
                    "delegate it to {} (see EnableControllers), or mount its v1 hierarchy",
                    parent.display()
                ),
                None => "mount its v1 hierarchy".to_owned(),
            };
            let text = format!("the {controller} controller is not available: {remedy}");
            io::Error::new(io::ErrorKind::Unsupported, text)
        })
    }

    /// Applies `bounds` to an open container.
    pub(crate) fn constrain(&self, name: &str, bounds: &Bounds) -> io::Result<()> {
        let results = [
            self.constrain_memory(name, bounds),
            self.constrain_cpus(name, &bounds.cpus),
            self.constrain_devices(name, &bounds.closed_devices),
        ];
        let failures = results.into_iter().filter_map(|result| Some(result.err()?.to_string()));
        let failures: Vec<_> = failures.collect();
        if failures.is_empty() { Ok(()) } else { Err(io::Error::other(failures.join("; "))) }
    }

    fn constrain_memory(&self, name: &str, bounds: &Bounds) -> io::Result<()> {
        let Some(memory) = bounds.memory.or(bounds.memory_and_swap) else { return Ok(()) };
        let hierarchy = self.require("memory")?;
        let swap = match hierarchy {
            Hierarchy::V2(parent) => {
                enable_for(parent, name, "memory")?;
                write(&parent.join(name), "memory.max", &memory.to_string())?;
                bounds.memory_and_swap.map(|both| both.saturating_sub(memory))
            }
            Hierarchy::V1(parent) => {
                // Before Linux 5.11, a job's limit covers its steps only with this setting.
                let flat = fs::read_to_string(parent.join("memory.use_hierarchy"));
                if flat.is_ok_and(|value| value.trim() == "0") {
                    write(parent, "memory.use_hierarchy", "1")?;
                }
                write(&create_group(parent, name)?, "memory.limit_in_bytes", &memory.to_string())?;
                bounds.memory_and_swap
            }
        };
        if let Some(swap) = swap
            && let Some(file) = swap_limit(hierarchy)?
        {
            write(&hierarchy.parent().join(name), file, &swap.to_string())?;
        }
        Ok(())
    }

    fn constrain_cpus(&self, name: &str, cpus: &BitSet) -> io::Result<()> {
        if cpus.is_empty() {
            return Ok(());
        }
        match self.require("cpuset")? {
            Hierarchy::V2(parent) => {
                enable_for(parent, name, "cpuset")?;
                write(&parent.join(name), "cpuset.cpus", &list(cpus))
            }
            Hierarchy::V1(parent) => {
                let group = create_group(parent, name)?;
                // A v1 cpuset must lie within its parent's, which may be the job's by now.
                inherit_cpuset(group.parent().unwrap_or(parent))?;
                let written = write(&group, "cpuset.cpus", &list(cpus));
                inherit_cpuset(&group).and(written)
            }
        }
    }

    fn constrain_devices(&self, name: &str, paths: &[String]) -> io::Result<()> {
        match self.v2() {
            _ if paths.is_empty() => Ok(()),
            Some(parent) => {
                if let Some(v1) = self.v1("devices") {
                    // Only for tools: the filter enforces the limit.
                    let _ = create_group(v1, name).and_then(|it| devices::deny_v1(&it, paths));
                }
                devices::deny(&parent.join(name), paths)
            }
            None => {
                devices::deny_v1(&create_group(self.require("devices")?.parent(), name)?, paths)
            }
        }
    }

    /// Returns the number of OOM kills in a container.
    pub(crate) fn killed_for_memory(&self, name: &str) -> io::Result<u64> {
        let Some(hierarchy) = self.hierarchy("memory") else { return Ok(0) };
        let file = match hierarchy {
            Hierarchy::V1(_) => "memory.oom_control",
            Hierarchy::V2(_) => "memory.events",
        };
        match fs::read_to_string(hierarchy.parent().join(name).join(file)) {
            Ok(text) => Ok(kills(&text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }
}

/// Returns the interface file that limits swap; `None` if there is neither that file nor any swap.
fn swap_limit(memory: Hierarchy<'_>) -> io::Result<Option<&'static str>> {
    let file = match memory {
        Hierarchy::V1(_) => V1_SWAP_LIMIT,
        Hierarchy::V2(_) => V2_SWAP_LIMIT,
    };
    if memory.parent().join(file).exists() {
        return Ok(Some(file));
    }
    // The first line is a header.
    if fs::read_to_string("/proc/swaps").unwrap_or_default().lines().count() <= 1 {
        return Ok(None);
    }
    let text = "the kernel does not account for swap: boot it with swapaccount=1";
    Err(io::Error::new(io::ErrorKind::Unsupported, text))
}

/// Copies CPUs and memory nodes from the ancestors. A new v1 cpuset has none and rejects processes.
pub(super) fn inherit_cpuset(group: &Path) -> io::Result<()> {
    ["cpuset.mems", "cpuset.cpus"].iter().try_for_each(|file| inherit(group, file).map(drop))
}

/// Returns the value of `file`, after copying it from the parent if it is empty.
fn inherit(group: &Path, file: &str) -> io::Result<String> {
    let own = fs::read_to_string(group.join(file))?;
    let Some(parent) = group.parent().filter(|_| own.trim().is_empty()) else { return Ok(own) };
    let value = inherit(parent, file)?;
    write(group, file, value.trim()).map(|()| value)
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
    fn counts_and_lists_have_the_kernels_form() {
        assert_eq!(kills("oom_kill_disable 0\nunder_oom 0\noom_kill 2\n"), 2);
        assert_eq!(kills("low 0\nhigh 0\nmax 12\noom 1\noom_kill 1\noom_group_kill 0\n"), 1);
        assert_eq!(kills(""), 0);
        let cpus: BitSet = [0, 1, 2, 5, 7, 8].into_iter().collect();
        assert_eq!(list(&cpus), "0-2,5,7-8");
    }
}
