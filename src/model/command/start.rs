//! The scheduler's decision to start a job.

use flurm_base::{AttemptId, JobId};
use serde::{Deserialize, Serialize};

use crate::{NodeName, PartitionName};

/// A scheduler decision to start a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// Job ID.
    pub job: JobId,
    /// The attempt that was pending when the decision was taken.
    pub attempt: AttemptId,
    /// The partition to run in.
    pub partition: PartitionName,
    /// Resources per node, in node order; the first node is the default batch host.
    pub placements: Vec<Placement>,
    /// A reduced time limit in minutes, no less than `--time-min`.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub time_limit: Option<u32>,
}

/// The resources that the scheduler assigns to a job on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Node name.
    pub node: NodeName,
    /// Allocated CPUs.
    pub cpus: u32,
    /// Allocated memory in MB.
    pub memory_mb: u64,
    /// Number of tasks.
    pub tasks: u32,
    /// Whether the node is allocated exclusively.
    pub whole_node: bool,
    /// Generic resources.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresGrant>,
    /// Whether the CPUs may be oversubscribed.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub shared: bool,
}
