//! Node selection for one job.

pub(crate) mod demand;
mod filter;
mod groups;
pub(crate) mod overlap;
pub(crate) mod place;
pub(crate) mod reservations;
pub(crate) mod shortage;
pub(crate) mod switches;
#[cfg(test)]
pub(crate) mod tests;
