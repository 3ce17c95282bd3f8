//! Job priority, fair share, preemption and gang scheduling.

pub(crate) mod fairshare;
pub(crate) mod gang;
pub(crate) mod multifactor;
pub(crate) mod preempt;
pub(crate) mod ranks;
pub(crate) mod site_factor;
pub(crate) mod top;
