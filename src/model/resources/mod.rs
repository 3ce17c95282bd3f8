//! Consumable resources, and the rules for selecting and sharing them.

mod charged_cpus;
pub(crate) mod constraint;
pub(crate) mod cores;
pub(crate) mod extra;
mod gpu_cores;
pub(crate) mod gres;
pub(crate) mod gres_flags;
pub(crate) mod gres_select;
mod imex;
pub(crate) mod license;
pub(crate) mod mcs;
pub(crate) mod oversubscription;
mod room;
pub(crate) mod shard_types;
pub(crate) mod socket_limit;
pub(crate) mod tenants;
#[cfg(test)]
mod tests;
pub(crate) mod tres;
