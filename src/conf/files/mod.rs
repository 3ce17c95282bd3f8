//! Configuration files other than slurm.conf.

pub mod associations;
pub(crate) mod blocks;
pub(crate) mod burst_buffer;
pub(crate) mod cgroup;
pub(crate) mod flurm;
pub(crate) mod geometry;
pub(crate) mod gres;
pub(crate) mod idle_gpu_policy;
pub(crate) mod job_container;
pub(crate) mod mpi;
pub(crate) mod node_features;
pub(crate) mod oci;
pub(crate) mod plugstack;
pub(crate) mod resources;
pub(crate) mod slurmdbd;
pub(crate) mod slurmdbd_keys;
#[cfg(test)]
mod slurmdbd_tests;
mod slurmdbd_tls;
pub(crate) mod switches;
pub(crate) mod topologies;
pub(crate) mod topology;
#[cfg(test)]
mod topology_tests;
pub(crate) mod topology_yaml;
