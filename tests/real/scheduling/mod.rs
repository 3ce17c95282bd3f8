//! Job order and resource selection.

pub(crate) mod accounts;
pub(crate) mod backfill;
pub(crate) mod constraints;
mod early_start;
pub(crate) mod explain;
mod fabric;
pub(crate) mod gres;
mod learned;
pub(crate) mod licenses;
mod parameters;
mod pending_reasons;
pub(crate) mod preemption;
pub(crate) mod priority;
pub(crate) mod qos_lists;
pub(crate) mod reservation_rules;
pub(crate) mod reservations;
pub(crate) mod sharing;
pub(crate) mod site_factor;
mod starvation;
pub(crate) mod submit_hosts;
pub(crate) mod topology;
pub(crate) mod topology_yaml;
mod victims;
