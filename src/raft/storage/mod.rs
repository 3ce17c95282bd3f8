//! The log and snapshots on disk.

pub(crate) mod archive;
pub(crate) mod cache;
pub(crate) mod disk;
pub(crate) mod error;
pub(crate) mod halt;
pub(crate) mod isolated;
pub(crate) mod log;
#[cfg(test)]
pub(crate) mod memory_fs;
pub mod observer;
pub mod offline;
pub(crate) mod reserve;
pub(crate) mod segment;
pub(crate) mod snapshot;
pub(crate) mod snapshot_file;
pub(crate) mod store;
pub(crate) mod stored;
#[cfg(test)]
mod suite;
pub(crate) mod watermark;
