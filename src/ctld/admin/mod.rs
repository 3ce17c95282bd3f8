//! Administrative requests: partitions, reservations, triggers and log levels.

pub(crate) mod partition_update;
pub(crate) mod reservation;
pub(crate) mod trigger;
pub(crate) mod tuning;
