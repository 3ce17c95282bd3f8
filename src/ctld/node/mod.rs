//! Node registration, reports and administration.

pub(crate) mod addresses;
pub(crate) mod control;
pub(crate) mod dynamic;
pub(crate) mod fence;
pub(crate) mod gres;
pub(crate) mod health_check;
pub(crate) mod lost_spool;
pub(crate) mod power;
pub(crate) mod reports;
pub(crate) mod selection;
pub(crate) mod topology;
pub(crate) mod topology_config;
pub mod topology_names;
pub(crate) mod update;
