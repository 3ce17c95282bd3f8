//! Resource limits of process containers.

use serde::{Deserialize, Serialize};

use crate::BitSet;

/// Limits shared by all processes of a container. Unset fields are unconstrained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// Allowed OS CPU IDs; empty for all.
    pub cpus: BitSet,
    /// Memory, bytes.
    pub memory: Option<u64>,
    /// Memory and swap together, bytes.
    pub memory_and_swap: Option<u64>,
    /// Paths of denied devices.
    pub closed_devices: Vec<String>,
}

impl Bounds {
    /// Returns whether no limit is set.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

/// The nested cgroup limits of a batch script or step on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CgroupLimits {
    /// Limits of the job's cgroup.
    pub job: Bounds,
    /// Limits of the script's or step's cgroup.
    pub part: Bounds,
}
