//! Job priority, fair share, preemption and gang scheduling.

mod extended;
pub(crate) mod fairshare;
pub(crate) mod gang;
mod logarithm;
pub(crate) mod multifactor;
pub(crate) mod preempt;
mod qos_list;
pub(crate) mod ranks;
pub(crate) mod site_factor;
pub(crate) mod top;
