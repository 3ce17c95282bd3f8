//! Preemption and gang scheduling.

pub(crate) mod gang;
pub(crate) mod requests;
mod selection;
pub(crate) mod suspended;
#[cfg(test)]
mod tests;
pub(crate) mod victims;
