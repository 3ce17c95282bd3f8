//! Checks that a node's cgroups can track jobs and enforce cgroup.conf.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use flurm_conf::{CgroupConf, InvalidConf};

use super::report::Section;
use super::site::SiteError;
use super::site::{Kind, Site};
use crate::conf_files;

/// The cgroup file systems of this host.
#[derive(Debug, Default, PartialEq, Eq)]
struct Hierarchies {
    /// The mount point of cgroup v2.
    unified: Option<String>,
    /// The options of the cgroup v1 mounts, which include their controllers.
    legacy: BTreeSet<String>,
    /// Whether any hierarchy is mounted for writing.
    is_writable: bool,
}

impl Hierarchies {
    /// Parses `/proc/self/mounts`.
    fn parse(mounts: &str) -> Self {
        let mut found = Self::default();
        for line in mounts.lines() {
            let fields: Vec<&str> = line.split(' ').collect();
            let [_, point, kind @ ("cgroup" | "cgroup2"), options, ..] = fields[..] else {
                continue;
            };
            found.is_writable |= options.split(',').any(|option| option == "rw");
            match kind {
                "cgroup" => found.legacy.extend(options.split(',').map(str::to_owned)),
                _ => found.unified = found.unified.or(Some(point.to_owned())),
            }
        }
        found
    }

    fn layout(&self) -> Option<&'static str> {
        match (self.unified.is_some(), self.legacy.is_empty()) {
            (true, true) => Some("v2"),
            (true, false) => Some("hybrid v1 and v2"),
            (false, false) => Some("v1"),
            (false, true) => None,
        }
    }

    fn has(&self, controller: &str) -> bool {
        let Some(root) = &self.unified else { return self.legacy.contains(controller) };
        let listed = fs::read_to_string(Path::new(root).join("cgroup.controllers"));
        // Version 2 freezes and filters devices without a controller.
        matches!(controller, "devices" | "freezer")
            || self.legacy.contains(controller)
            || listed.unwrap_or_default().split_whitespace().any(|name| name == controller)
    }
}

pub(super) fn check(site: &Site, out: &mut Section<'_>) {
    if !site.runs(Kind::Node) {
        return out.skip("this host is not a node");
    }
    let needed = match needed(site) {
        Ok(needed) => needed,
        Err(errors) => {
            return out.fail(errors.to_string(), "correct the file; see `flurm conf check`");
        }
    };
    let keys = needed.iter().map(|(key, _)| *key).collect::<Vec<_>>().join(", ");
    let found = Hierarchies::parse(&fs::read_to_string("/proc/self/mounts").unwrap_or_default());
    if site.slurmd_user.as_ref().is_some_and(|user| user.uid != 0) {
        return match needed.is_empty() {
            true => out.ok("flurmd runs without root, and cgroup.conf sets no constraints"),
            false => out.warn(
                format!("without root, flurmd enforces {keys} only in a delegated cgroup"),
                "run flurmd as root, or under `systemd-run --user --scope -p Delegate=yes`",
            ),
        };
    }
    let layout = found.layout().filter(|_| found.is_writable && found.has("freezer"));
    let Some(layout) = layout else {
        let remedy = "mount cgroup2 on /sys/fs/cgroup; a container needs it writable";
        return match needed.is_empty() {
            true => out.warn("no usable cgroup hierarchy: processes can escape their job", remedy),
            false => out.fail(format!("no usable cgroup hierarchy for {keys}"), remedy),
        };
    };
    for (key, controller) in needed.iter().filter(|(_, controller)| !found.has(controller)) {
        out.fail(
            format!("{key} needs the {controller} controller, which this host lacks"),
            format!("boot with cgroup_enable={controller}, or remove {key} from cgroup.conf"),
        );
    }
    if found.unified.is_some() && needed.iter().any(|(_, controller)| *controller == "devices") {
        check_device_filter(out);
    }
    out.otherwise_ok(match needed.is_empty() {
        true => format!("cgroup {layout} tracks jobs, and no constraints are configured"),
        false => format!("cgroup {layout} has the controllers for {keys}"),
    });
}

/// flurmd does not start if it cannot load the filter, as in many containers.
fn check_device_filter(out: &mut Section<'_>) {
    if rustix::process::geteuid().is_root()
        && let Err(error) = flurm_rt_tokio::probe_device_filter()
    {
        out.fail(
            format!("ConstrainDevices: {error}"),
            "allow the bpf system call, or remove ConstrainDevices from cgroup.conf",
        );
    }
}

/// The constraints that are switched on, each with its controller.
fn needed(site: &Site) -> Result<Vec<(&'static str, &'static str)>, SiteError> {
    let path = site.path.with_file_name("cgroup.conf");
    let has_plugin = site.conf.task_plugins.iter().any(|name| name.ends_with("cgroup"));
    if !has_plugin || !conf_files::is_present(&path) {
        return Ok(Vec::new());
    }
    let conf = CgroupConf::parse(&conf_files::load, &path.to_string_lossy());
    let conf = conf.map_err(InvalidConf::from)?;
    let all = [
        (conf.constrain_cores, "ConstrainCores", "cpuset"),
        (conf.constrain_ram, "ConstrainRAMSpace", "memory"),
        (conf.constrain_swap, "ConstrainSwapSpace", "memory"),
        (conf.constrain_devices, "ConstrainDevices", "devices"),
    ];
    Ok(all.into_iter().filter_map(|(is_on, key, name)| is_on.then_some((key, name))).collect())
}
