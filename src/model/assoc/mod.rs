//! Associations and QOS, with their limits and usage.

pub(crate) mod accrual;
pub(crate) mod accrual_index;
pub(crate) mod association;
pub(crate) mod changes;
pub(crate) mod exemptions;
pub(crate) mod in_use;
#[cfg(test)]
mod index_tests;
pub(crate) mod limits;
#[cfg(test)]
mod storage_tests;
#[cfg(test)]
mod tests;
pub(crate) mod update;
pub(crate) mod usage;
pub(crate) mod usage_reset;
