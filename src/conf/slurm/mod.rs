//! Typed settings of slurm.conf.

pub(crate) mod conf;
pub(crate) mod connection;
pub(crate) mod frequency;
pub(crate) mod node;
pub(crate) mod node_lines;
mod options;
pub(crate) mod partition;
pub(crate) mod partition_lines;
pub(crate) mod rate_limit;
pub(crate) mod recovery;
pub(crate) mod resolve;
#[cfg(test)]
mod tests;
