//! Chooses where the cgroups of jobs and step daemons go.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

use super::layout::{self, Layout};
use super::mounts::Mounts;
use super::scope::{self, Scope};
use super::slurm_paths::SlurmPaths;

#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error(
        "CgroupMountpoint: no cgroup hierarchy is mounted in {0}; correct cgroup.conf, or set \
         CgroupPlugin=disabled"
    )]
    NotMounted(PathBuf),
    #[error(
        "could not get a cgroup from systemd: {0}; check `systemctl status flurmstepd.scope`, or \
         set IgnoreSystemdOnFailure=yes in cgroup.conf"
    )]
    Systemd(io::Error),
    #[error("cgroups are already in use")]
    InUse,
}

/// Environment variable by which the node daemon gives its placement to step daemons.
const VARIABLE: &str = "FLURM_CGROUPS";
/// Line prefixes in [`VARIABLE`].
const CURRENT: &str = "current.";
const EARLIER: &str = "earlier.";

/// The resources that cgroup.conf constrains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Constraints {
    /// `ConstrainRAMSpace`.
    pub memory: bool,
    /// `ConstrainSwapSpace`.
    pub swap: bool,
    /// `ConstrainCores`.
    pub cores: bool,
    /// `ConstrainDevices`.
    pub devices: bool,
}

/// The settings of cgroup.conf that decide where cgroups are created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CgroupSettings {
    /// `CgroupPlugin`.
    pub plugin: String,
    /// `CgroupMountpoint`; `None` accepts a hierarchy wherever it is mounted.
    pub mountpoint: Option<PathBuf>,
    /// `CgroupSlice`.
    pub slice: Option<String>,
    /// `IgnoreSystemd`.
    pub ignore_systemd: bool,
    /// `IgnoreSystemdOnFailure`.
    pub ignore_systemd_on_failure: bool,
    /// `EnableControllers`.
    pub enable_controllers: bool,
    /// The limits that jobs will get.
    pub constraints: Constraints,
}

/// Where this process keeps containers. The default uses no cgroups.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    /// Where new jobs go; `None` if they are tracked by process tree.
    pub(crate) current: Option<Arc<Layout>>,
    /// Below the roots, where jobs of an earlier version may still run.
    earlier: Option<Arc<Layout>>,
    scope: Option<Scope>,
    /// Only a node daemon that runs as root has them.
    pub(crate) slurm_paths: Option<SlurmPaths>,
    /// The value of [`VARIABLE`]. Only the node daemon has one.
    exported: Option<String>,
}

impl Placement {
    /// Takes the node daemon's placement in a step daemon, and probes the system otherwise.
    #[expect(clippy::disallowed_methods, reason = "the runtime's own variable")]
    pub(crate) fn detect() -> Self {
        if let Ok(text) = std::env::var(VARIABLE) {
            let decode = |prefix| Layout::decode(&text, prefix).map(Arc::new);
            return Self { current: decode(CURRENT), earlier: decode(EARLIER), ..Self::default() };
        }
        let mounts = Mounts::read();
        let current = match must_ask_systemd() {
            // Nothing is delegated. A node daemon of an earlier version expects its own parent.
            true => Layout::left_at_root(&mounts),
            false => Layout::unmanaged(&mounts, false),
        };
        Self { current: current.map(Arc::new), ..Self::default() }
    }

    /// Sets up the node daemon's cgroups.
    pub(crate) fn configure(settings: &CgroupSettings) -> Result<Self, SetupError> {
        let mounts = (settings.plugin != "disabled").then(|| mounts_of(settings)).transpose()?;
        let created = mounts.as_ref().map(|mounts| create(mounts, settings)).transpose()?;
        let (current, scope) = created.unwrap_or_default();
        let is_other =
            |earlier: &Layout| current.as_ref().is_none_or(|own| own.v2() != earlier.v2());
        let earlier = Layout::left_at_root(&Mounts::read()).filter(is_other);
        let encoded = [(&current, CURRENT), (&earlier, EARLIER)].into_iter();
        let encoded = encoded.filter_map(|(layout, prefix)| Some(layout.as_ref()?.encode(prefix)));
        let exported = Some(encoded.collect());
        let (current, earlier) = (current.map(Arc::new), earlier.map(Arc::new));
        let usable = current.clone().zip(mounts).filter(|_| rustix::process::geteuid().is_root());
        let slurm_paths = usable.map(|(own, mounts)| SlurmPaths {
            own,
            earlier: earlier.clone(),
            mounts: Arc::new(mounts),
            settings: settings.clone(),
            has_systemd: scope.is_some(),
        });
        Ok(Self { current, earlier, scope, slurm_paths, exported })
    }

    /// Returns the layout of a container. A job stays where it started, so that its later steps
    /// share its limits.
    pub(crate) fn layout_of(&self, name: &str) -> Option<&Arc<Layout>> {
        let has = |layout: &Layout, name: &str| layout.tracker.join(name).is_dir();
        let is_earlier = |earlier: &&Arc<Layout>| {
            has(earlier, name)
                || (layout::outer(name).is_some_and(|job| has(earlier, job))
                    && self.current.as_ref().is_some_and(|current| !has(current, name)))
        };
        self.earlier.as_ref().filter(is_earlier).or(self.current.as_ref())
    }

    /// Returns the claim of a container's job on Slurm's paths.
    pub(crate) fn claim_of(&self, name: &str) -> io::Result<Option<super::Claim>> {
        let mut claims = self.current.iter().chain(&self.earlier);
        claims.find_map(|own| super::Claim::of(own, name).transpose()).transpose()
    }

    /// Returns whether an earlier version may have tracked the container by process tree, as it did
    /// on hosts without cgroup v2.
    pub(crate) fn may_be_tree(&self, name: &str) -> bool {
        let is_new = |own: &Arc<Layout>| own.v2().is_none() && !own.tracker.join(name).is_dir();
        self.exported.is_some() && self.current.as_ref().is_some_and(is_new)
    }

    /// Makes sure that the scope, if one is used, still exists.
    pub(crate) fn revive(&self) -> io::Result<()> {
        self.scope.as_ref().map_or(Ok(()), Scope::revive)
    }

    /// Opens the `cgroup.procs` files that a new step daemon must join.
    pub(crate) fn enter_as_step_daemon(&self) -> io::Result<Vec<OwnedFd>> {
        self.revive()?;
        self.scope.as_ref().map_or(Ok(Vec::new()), Scope::enter)
    }

    /// Returns the `NAME=value` entry for the environment of a step daemon.
    pub(crate) fn variable(&self) -> Option<String> {
        self.exported.as_ref().map(|value| format!("{VARIABLE}={value}"))
    }
}

/// Returns whether this process could write to cgroups that belong to systemd.
fn must_ask_systemd() -> bool {
    rustix::process::geteuid().is_root() && scope::is_systemd_running()
}

/// Returns the hierarchies that the settings allow.
fn mounts_of(settings: &CgroupSettings) -> Result<Mounts, SetupError> {
    let mut mounts = Mounts::read();
    if let Some(dir) = &settings.mountpoint {
        mounts = mounts.at(dir);
        if mounts.is_empty() {
            return Err(SetupError::NotMounted(dir.clone()));
        }
    }
    // A controller is bound to one hierarchy, so the host decides.
    let is_absent = match settings.plugin.as_str() {
        "cgroup/v1" => mounts.all_v1().next().is_none(),
        "cgroup/v2" => mounts.v2().next().is_none(),
        _ => false,
    };
    if is_absent {
        let plugin = &settings.plugin;
        tracing::warn!("CgroupPlugin={plugin}: that version is not mounted; using autodetect");
    }
    Ok(mounts)
}

fn create(
    mounts: &Mounts,
    settings: &CgroupSettings,
) -> Result<(Option<Layout>, Option<Scope>), SetupError> {
    if must_ask_systemd() && !settings.ignore_systemd && !mounts.is_empty() {
        match Scope::start(mounts, settings).and_then(|scope| Ok((scope.prepare()?, Some(scope)))) {
            Ok(created) => return Ok(created),
            Err(error) if settings.ignore_systemd_on_failure => {
                tracing::warn!(
                    "creating cgroups without systemd (IgnoreSystemdOnFailure): {error}"
                );
            }
            Err(error) => return Err(SetupError::Systemd(error)),
        }
    }
    let Constraints { memory, swap, cores, .. } = settings.constraints;
    let layout = Layout::unmanaged(mounts, memory || swap || cores);
    if mounts.v2().any(|mount| super::layout::kills_as_group(&mount.point)) {
        tracing::warn!(
            "an OOM kill ends all jobs of this container (memory.oom.group); make it privileged, \
             or set singleProcessOOMKill in the kubelet's configuration"
        );
    }
    Ok((layout, None))
}
