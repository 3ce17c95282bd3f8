//! Preemption and gang scheduling.

pub(crate) mod gang;
pub(crate) mod requests;
pub(crate) mod suspended;
#[cfg(test)]
mod tests;
pub(crate) mod victims;
