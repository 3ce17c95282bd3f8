//! One scheduling pass over the pending jobs.

pub(crate) mod het;
pub(crate) mod license;
pub(crate) mod plan;
pub(crate) mod queue;
pub(crate) mod quota;
#[cfg(test)]
mod tests;
