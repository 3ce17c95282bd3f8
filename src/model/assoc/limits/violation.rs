//! The limit that keeps a job from starting, with its numbers.

use crate::Reason;

/// A limit that starting a job would violate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitViolation {
    /// Slurm's pending reason.
    pub reason: Reason,
    /// The limit as sacctmgr(1) names it, such as `GrpTRES`.
    pub name: &'static str,
    /// The TRES, such as `cpu` or `gres/gpu`; `None` for limits on jobs and wall time.
    pub tres: Option<String>,
    /// The value of the limit: a count, MB or minutes.
    pub limit: u64,
    /// Other jobs' usage; `None` for a limit per job.
    pub used: Option<u64>,
    /// The job's request; `u64::MAX` if that depends on a time limit and it has none.
    pub requested: u64,
    /// The QOS or association that sets the limit.
    pub owner: LimitOwner,
}

/// The record that sets a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitOwner {
    /// An index into [`crate::Cluster::qos_all`].
    Qos(usize),
    /// An index into [`crate::Cluster::associations`].
    Association(usize),
}
