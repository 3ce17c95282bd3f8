//! Heterogeneous jobs (hetjobs): components that are submitted together, start atomically and end
//! with the first component, the leader.
//!
//! Each component is a job with its own ID. The leader runs the batch script or has the allocation
//! client.

#[cfg(test)]
mod tests;
mod transitions;

use flurm_base::JobId;
use serde::{Deserialize, Serialize};

use crate::Job;

/// Maximum components of a hetjob (slurm.h, `MAX_HET_JOB_COMPS`).
pub const COMPONENTS_MAX: usize = 128;

/// A job's membership in a hetjob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Het {
    /// The first component, whose ID is the hetjob ID.
    pub leader: JobId,
    /// The component's offset; 0 for the leader.
    pub offset: u32,
    /// All components, by offset.
    pub members: Vec<JobId>,
}

impl Job {
    /// Whether it is a hetjob component other than the leader.
    pub fn is_led(&self) -> bool {
        self.het.as_ref().is_some_and(|het| het.offset > 0)
    }
}
