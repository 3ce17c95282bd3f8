//! Backfill: future resource use, and planned starts of pending jobs.

pub(crate) mod depth;
pub(crate) mod licenses;
pub(crate) mod plan;
pub(crate) mod profile;
pub(crate) mod start_bounds;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
