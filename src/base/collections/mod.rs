//! Ordered collections whose clones share structure.

pub(crate) mod arc_map;
pub(crate) mod cow_map;
