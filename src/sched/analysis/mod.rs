//! Read-only analyses: feasibility, start estimates, explanations and trace replay.

pub(crate) mod explain;
pub(crate) mod feasible;
pub(crate) mod forecast;
pub(crate) mod likely_start;
pub(crate) mod metrics;
pub(crate) mod replay;
