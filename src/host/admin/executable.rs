//! A daemon's executable, and its replacement by the one that is installed.

use std::sync::Arc;

use flurm_base::{BoxError, Time};
use flurm_model::{CLUSTER_VERSION_OLDEST, FORMAT_VERSION};
use flurm_raft::{ApplyProgress, Pending};
use serde::{Deserialize, Serialize};

use super::DaemonInfo;
use super::error::RequestError;

/// The identity of an executable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Build {
    /// The name of the daemon.
    pub program: String,
    /// The release.
    pub version: String,
    /// The lowest cluster version that it supports.
    pub cluster_version_min: u8,
    /// The highest.
    pub cluster_version_max: u8,
}

impl Build {
    /// This release of `program`.
    pub fn of(program: &str) -> Self {
        Self {
            program: program.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_version_min: CLUSTER_VERSION_OLDEST,
            cluster_version_max: FORMAT_VERSION,
        }
    }
}

/// Watchdog checks of a daemon with a replicated state. Neither depends on a quorum.
pub trait Liveness: Send + Sync + 'static {
    /// Completes unless the daemon is stuck or has a backlog of entries to apply.
    fn check(&self) -> Pending<'_, ()>;

    /// Tells a backlog from a hang. Never blocks.
    fn progress(&self) -> ApplyProgress;

    /// The daemon's index among the controllers, if it has others that a
    /// [guard](crate::guard) could send its clients to.
    fn guarded_position(&self) -> Option<usize> {
        None
    }
}

/// The process that a daemon runs in.
pub trait Executable: Send + Sync + 'static {
    /// The executable that is running.
    fn running(&self) -> Build;

    /// Identifies the running code. Executables with equal IDs must panic on the same log entries.
    /// The default, a hash of the release number, suits a program whose daemons share one build.
    fn build_id(&self) -> u64 {
        flurm_base::fnv1a(env!("CARGO_PKG_VERSION").bytes()).into()
    }

    /// The panics that a test has planted in this controller; none by default.
    fn planted_panics(&self) -> crate::PlantedPanics {
        crate::PlantedPanics::default()
    }

    /// Whether a reload started it, so that clients are waiting on its sockets.
    fn is_reloaded(&self) -> bool {
        false
    }

    /// Reports that the daemon has loaded its state and listens. Without `liveness`, it counts as
    /// alive while its runtime runs tasks.
    fn serving(&self, _liveness: Option<Arc<dyn Liveness>>) {}

    /// Selects the jobs whose traces this process exports; `None` if tracing is off.
    fn trace_sampler(&self) -> Option<crate::trace::Sampler> {
        None
    }

    /// Has the installed executable validate this daemon's arguments and configuration.
    fn check_installed(&self) -> Pending<'_, Result<Build, BoxError>>;

    /// Keeps the listening sockets open, and arranges for the installed executable to run as soon
    /// as the daemon has ended.
    fn prepare_exec(&self) -> Result<(), BoxError>;
}

/// A daemon of this name that is part of another program, and cannot be replaced.
#[derive(Clone, Copy, Debug)]
pub struct Linked(pub &'static str);

impl Executable for Linked {
    fn running(&self) -> Build {
        Build::of(self.0)
    }

    fn check_installed(&self) -> Pending<'_, Result<Build, BoxError>> {
        Box::pin(async { self.prepare_exec().map(|()| self.running()) })
    }

    fn prepare_exec(&self) -> Result<(), BoxError> {
        Err(format!("this {} is part of another program; restart that", self.0).into())
    }
}

pub(crate) fn describe(executable: &dyn Executable, started: Time, is_ready: bool) -> DaemonInfo {
    DaemonInfo { build: executable.running(), started: started.micros(), is_ready }
}

/// Checks that the installed executable can take over in a cluster of version `cluster_version`.
pub(crate) async fn check_installed(
    executable: &dyn Executable,
    cluster_version: u8,
) -> Result<Build, RequestError> {
    let (running, build) = (
        executable.running(),
        executable.check_installed().await.map_err(RequestError::Executable)?,
    );
    let Build { program, version, cluster_version_min: min, cluster_version_max: max } = &build;
    if *program != running.program {
        return Err(RequestError::OtherProgram {
            installed: program.clone(),
            running: running.program.clone(),
        });
    }
    if !(*min..=*max).contains(&cluster_version) {
        return Err(RequestError::UnsupportedVersion {
            program: program.clone(),
            version: version.clone(),
            min: *min,
            max: *max,
            cluster_version,
        });
    }
    Ok(build)
}
