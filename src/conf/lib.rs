//! Parses slurm.conf, flurm.conf and related files into typed settings, with diagnostics that name
//! file and line.
//!
//! The crate is pure: the caller supplies file contents through a [`Loader`].

mod audit;
mod diagnostic;
mod files;
mod keys;
mod limit;
mod slurm;
mod syntax;
#[cfg(test)]
mod tests;

pub use audit::{Verdict, audit, audit_unread};
pub use diagnostic::{Diagnostic, InvalidConf, Place, Severity, errors};
pub use files::associations;
pub use files::burst_buffer::BurstConf;
pub use files::cgroup::CgroupConf;
pub use files::flurm::{FlurmConf, Peer};
pub use files::geometry::{Axes, Geometry, Torus, TorusPlacement};
pub use files::gres::{Detect, GresConf, GresLine};
pub use files::idle_gpu_policy::{IdleGpuAction, IdleGpuPolicy};
pub use files::job_container::JobContainerConf;
pub use files::mpi::MpiConf;
pub use files::node_features::{FeatureHelper, FeatureRules, HelpersConf, KEYS as HELPERS_KEYS};
pub use files::oci::{EnvFile, OciConf};
pub use files::plugstack::{PlugStack, StackLine};
pub use files::resources::{HierarchicalResource, ResourceLayer, ResourceMode, ResourcesConf};
pub use files::slurmdbd::{DbdConf, DbdStorage, Purge, PurgeUnit, Retention};
pub use files::slurmdbd_keys::SLURMDBD as SLURMDBD_KEYS;
pub use files::topologies::{NamedTopology, Topologies, TopologyKind};
pub use files::topology::{SwitchConf, TopologyConf};
pub use flurm_base::slurm::Release;
pub use keys::effect::Effect;
pub use keys::files::KeyFile;
pub use keys::key;
pub use keys::table;
pub use keys::words;
pub use limit::{INFINITE, Limit, MEM_PER_CPU, Memory, NO_VAL};
pub use slurm::conf::{
    Conf, ControllerHost, EnforcePartLimits, JobRules, Paths, PortRange, PropagateLimits,
    ReturnToService, Setting, Times,
};
pub use slurm::connection::parse_connection;
pub use slurm::frequency::task_frequency_s;
pub use slurm::node::{NodeConf, NodeState};
pub use slurm::partition::{PartitionConf, PartitionState, Sharing};
pub use slurm::rate_limit::RateLimit;
pub use slurm::recovery::{Recovery, RecoveryError};
pub use slurm::resolve::parse;
pub use syntax::encoding::{decode, read_text};
pub use syntax::parameters::Parameters;
pub use syntax::source::{FILE_BYTES_MAX, FILES_MAX, INCLUDE_DEPTH_MAX, Loader, includes};
pub use syntax::value;
