//! Oracles of resources: no CPU, memory, device or license is given out twice, and their use is
//! charged.

mod bookings_hold;
mod cores_are_exclusive;
mod devices_are_exclusive;
mod licenses_suffice;
mod only_idle_gpus_are_reclaimed;
mod usage_is_kept;
mod within_capacity;

pub(super) use bookings_hold::BookingsHold;
pub(super) use cores_are_exclusive::CoresAreExclusive;
pub(super) use devices_are_exclusive::DevicesAreExclusive;
pub(super) use licenses_suffice::LicensesSuffice;
pub(super) use only_idle_gpus_are_reclaimed::{OnlyIdleGpusAreReclaimed, idle_warning_time};
pub(super) use usage_is_kept::UsageIsKept;
pub(super) use within_capacity::WithinCapacity;
