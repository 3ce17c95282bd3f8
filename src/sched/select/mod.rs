//! Node selection for one job.

pub(crate) mod demand;
pub(crate) mod place;
pub(crate) mod reservations;
mod round_robin;
pub(crate) mod shortage;
pub(crate) mod switches;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod totals;
