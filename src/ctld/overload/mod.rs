//! Overload control: which request runs, which waits, and whose sender is told to back off.
//!
//! A request runs only while it holds a slot in its [`Lane`]. Lanes share no slots, and each is a
//! [`FairQueue`], so a flood delays its own sender. [`RateLimiter`] adds Slurm's `rl_*` options.

mod fair_queue;
mod lane;
mod rate_limiter;
mod record_allowance;
#[cfg(test)]
mod tests;

pub use fair_queue::{FairQueue, QueueLimits};
pub use lane::{Class, Flow, Lane, back_off, is_backoff_supported};
pub use rate_limiter::{RateLimiter, RateVerdict};
pub use record_allowance::{RecordAllowances, RecordCharge};
