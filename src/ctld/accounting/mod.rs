//! The controller's side of the accounting protocol: the tables that it takes from the storage, and
//! the records that it sends there.

pub mod policy;
mod tables;

pub use tables::Tables;
