//! Released names of renamed items.

pub use crate::conf::ClusterSpec as Shape;
