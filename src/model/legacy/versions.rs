//! The cluster versions of releases 0.1.0 to 0.4.0, by what each of them has changed.

/// The first cluster version. State of an earlier format has this version.
pub(crate) const CLUSTER_VERSION_FIRST: u8 = 17;
/// The version that adds the configuration history and the site factor script.
pub(crate) const CLUSTER_VERSION_POLICY: u8 = 18;
/// The version that adds federations.
pub(crate) const CLUSTER_VERSION_FEDERATION: u8 = 19;
/// The version from which jobs and steps get their resources by the rules of [`crate::shape`].
pub(crate) const CLUSTER_VERSION_SHAPES: u8 = 20;
/// The version from which every request takes effect once, and replicas survive a panic in `apply`.
pub(crate) const CLUSTER_VERSION_FAULTS: u8 = 21;
/// The version from which limits, job control and accounting follow Slurm 26.05.
pub(crate) const CLUSTER_VERSION_LIMITS: u8 = 22;
/// The version from which scripts and environments are [packed](crate::Cluster::pack).
pub(crate) const CLUSTER_VERSION_PACKING: u8 = 23;
/// The version from which `apply` heeds the [`crate::FabricRules`], and
/// ranks follow the topology.
pub(crate) const CLUSTER_VERSION_FABRIC: u8 = 24;
/// The version from which expedited jobs have leases, and keep their healthy nodes for a restart.
pub(crate) const CLUSTER_VERSION_LEASES: u8 = 25;
/// The version from which the state has the [run times](crate::Cluster::predicted_run_time) of recent jobs.
pub(crate) const CLUSTER_VERSION_RUN_TIMES: u8 = 26;
/// The version from which the state has the details of settings, nodes and jobs, and
/// tells whether it [predates](crate::Cluster::predates_limits) version 22.
pub(crate) const CLUSTER_VERSION_DETAILS: u8 = 27;
