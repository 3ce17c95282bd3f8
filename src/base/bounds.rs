//! What a container of processes is held to.

use serde::{Deserialize, Serialize};

use crate::BitSet;

/// What the processes of a container may use together. What is not said is not held.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// CPUs by the machine's numbers; empty for all.
    pub cpus: BitSet,
    /// Memory, bytes.
    pub memory: Option<u64>,
    /// Memory and swap together, bytes.
    pub memory_and_swap: Option<u64>,
    /// Device files that are closed to them.
    pub closed_devices: Vec<String>,
}

impl Bounds {
    /// Whether nothing is held.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

/// What a part of a job, its script or a step, is held to on a node, and the job as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CgroupLimits {
    /// The whole job.
    pub job: Bounds,
    /// The part.
    pub part: Bounds,
}
