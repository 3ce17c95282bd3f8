//! The transient systemd scope that is delegated to jobs and step daemons.
//!
//! The node daemon's own unit cannot serve: systemd restarts a service in the unit's cgroup, which
//! the no-internal-processes rule forbids once controllers are enabled for jobs below it.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::layout::{self, Layout};
use super::mounts::{Mount, Mounts};
use super::{CgroupSettings, LEAF, PARENT, evacuate, procs_for_writing};

const UNIT: &str = "flurmstepd.scope";
/// Leaves one process behind, because systemd removes an empty scope.
const KEEPER: &str = "sleep infinity > /dev/null 2>&1 &";
/// Where systemd's tools are looked for.
const PATH: &str = "/usr/local/bin:/usr/bin:/bin:/run/current-system/sw/bin";

/// Returns whether systemd is the service manager (sd_booted(3)).
pub(crate) fn is_systemd_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The scope, which all node daemons of a host share.
#[derive(Debug)]
pub(crate) struct Scope {
    /// Its cgroup, as in `/proc/<pid>/cgroup`.
    cgroup: PathBuf,
    mounts: Mounts,
    settings: CgroupSettings,
}

impl Scope {
    /// Finds or starts the scope.
    pub(crate) fn start(mounts: &Mounts, settings: &CgroupSettings) -> io::Result<Self> {
        let cgroup = find_or_start(UNIT, settings.slice.as_deref())?;
        Ok(Self { cgroup, mounts: mounts.clone(), settings: settings.clone() })
    }

    /// Enables the controllers and creates the containers' parent cgroups.
    pub(crate) fn prepare(&self) -> io::Result<Option<Layout>> {
        let mut parent = None;
        if let Some(mount) = self.mounts.v2().next() {
            let base = mount.dir(&self.cgroup);
            evacuate(&base)?;
            if self.settings.enable_controllers {
                layout::enable_above(&mount.point, &base);
            }
            super::make(&base.join(PARENT))?;
            layout::enable_below(&base);
            parent = Some(base.join(PARENT));
        }
        // systemd does not manage the v1 cpuset and freezer hierarchies.
        let base = |mount: &Mount| self.v1_dir(mount).unwrap_or_else(|| mount.point.clone());
        Ok(Layout::create(parent, &self.mounts, base))
    }

    /// Starts the scope again if somebody has stopped it.
    pub(crate) fn revive(&self) -> io::Result<()> {
        let tracker = self.mounts.v2().next().or_else(|| self.mounts.v1("name=systemd"));
        if tracker.is_none_or(|mount| mount.dir(&self.cgroup).is_dir()) {
            return Ok(());
        }
        tracing::warn!("{UNIT} was stopped; starting it again");
        find_or_start(UNIT, self.settings.slice.as_deref())?;
        self.prepare().map(drop)
    }

    /// Opens the `cgroup.procs` files that a step daemon writes to in order to join the scope.
    pub(crate) fn enter(&self) -> io::Result<Vec<OwnedFd>> {
        let v2 = self.mounts.v2().take(1).map(|mount| mount.dir(&self.cgroup).join(LEAF));
        let v1 = self.mounts.all_v1().filter_map(|mount| self.v1_dir(mount));
        v2.chain(v1).map(|group| procs_for_writing(&group)).collect()
    }

    /// Returns the scope's directory in a v1 hierarchy, if systemd has created one.
    fn v1_dir(&self, mount: &Mount) -> Option<PathBuf> {
        Some(mount.dir(&self.cgroup)).filter(|dir| dir.is_dir())
    }
}

/// Returns the cgroup of a scope, after starting it if necessary.
pub(super) fn find_or_start(unit: &str, slice: Option<&str>) -> io::Result<PathBuf> {
    if let Some(cgroup) = find(unit)? {
        return Ok(cgroup);
    }
    let mut command = Command::new("systemd-run");
    command.args(["--scope", "--quiet", "--collect", "--unit", unit]);
    command.args(["--slice", slice.unwrap_or("system.slice")]);
    command.args(["--description", "FLURM jobs and step daemons"]);
    command.args(["--property", "Delegate=yes", "--property", "TasksMax=infinity"]);
    let started = run(command.args(["/bin/sh", "-c", KEEPER]));
    // Another node daemon may have been faster.
    match find(unit)? {
        Some(cgroup) => Ok(cgroup),
        None => started.and(Err(io::Error::other(format!("{unit} stopped at once")))),
    }
}

fn find(unit: &str) -> io::Result<Option<PathBuf>> {
    let show = ["show", "--property", "ControlGroup", "--value", unit];
    let cgroup = run(Command::new("systemctl").args(show))?;
    Ok((!cgroup.is_empty()).then(|| cgroup.into()))
}

/// Runs one of systemd's tools and returns its output.
fn run(command: &mut Command) -> io::Result<String> {
    // The keeper must not inherit `NOTIFY_SOCKET`, a terminal's signals or a working directory.
    command.env_clear().env("PATH", PATH).process_group(0).current_dir("/").stdin(Stdio::null());
    let output = command.output();
    let failed = |cause: &str| {
        io::Error::other(format!("{}: {}", command.get_program().display(), cause.trim()))
    };
    let output = output.map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(&String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
