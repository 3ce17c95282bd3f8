//! The dashboard's views of the accounting storage and of replies to RPCs, and its actions.
//!
//! Times are Unix seconds, durations seconds and memory MB. Users' text is unescaped.

mod action;
mod finished;
mod policy;
#[cfg(test)]
mod tests;
mod trends;

pub use action::{Action, ActionError};
pub use finished::{FinishedJob, FinishedJobs, finished_jobs, finished_query};
pub(crate) use finished::{id as record_id, is_gres};
pub use policy::{LicenseRow, QosRow, ReservationRow, licenses, qos, reservations};
pub use trends::{Period, UsagePoint, WaitPoint, started_query, usage_points, wait_points};

/// Returns the count of a TRES in a list such as `1=4,2=1024`.
pub(crate) fn tres_count(list: Option<&str>, id: u32) -> Option<u64> {
    let pairs = list?.split(',').filter_map(|pair| pair.split_once('='));
    let mut own = pairs.filter(|(key, _)| key.parse() == Ok(id));
    own.next()?.1.parse().ok().filter(|count| *count < flurm_wire::NO_VAL64)
}
