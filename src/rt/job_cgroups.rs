//! Slurm's cgroup paths for a job, by which monitoring tools find it.

use std::io;

use crate::Pending;

/// What the paths of a job's cgroups are made from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobCgroup {
    /// The job ID.
    pub job: u32,
    /// The job's owner.
    pub uid: u32,
    /// The SLUID, which names the v2 cgroup. `None` with `CgroupJobIdPaths=yes`.
    pub sluid: Option<String>,
    /// Whether the v1 hierarchies count CPU time and memory without a limit (`jobacct_gather/cgroup`).
    pub accounts: bool,
}

/// Moves the containers of jobs to Slurm's paths. Their names do not change.
pub trait JobCgroups: Send + Sync {
    /// Places the parent container `name`, unless it exists. No other process may use it yet.
    fn place(&self, name: &str, job: JobCgroup) -> Pending<io::Result<()>>;
    /// Undoes [`Self::place`], if that was called. Fails while the container has processes.
    fn release(&self, name: &str) -> Pending<io::Result<()>>;
}
