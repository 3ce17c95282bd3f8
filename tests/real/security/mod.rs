//! Authentication and permissions.

pub(crate) mod access;
mod extreme_requests;
pub(crate) mod hostile;
pub(crate) mod keys;
mod node_files;
mod node_requests;
mod open_files;
pub(crate) mod ownership;
mod permissions;
pub(crate) mod rights;
pub(crate) mod slurm_auth;
