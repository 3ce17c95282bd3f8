//! Authentication and permissions.

pub(crate) mod access;
mod corrections;
mod disclosure;
mod extreme_requests;
pub(crate) mod hostile;
mod jwt_options;
pub(crate) mod keys;
mod node_files;
mod node_requests;
mod open_files;
pub(crate) mod ownership;
mod permissions;
mod restrictions;
mod revocation;
pub(crate) mod rights;
mod slow_requests;
pub(crate) mod slurm_auth;
mod users_text;
mod write_cost;
