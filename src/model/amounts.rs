//! Limits that may be unlimited, and memory requests per node or per CPU.

use serde::{Deserialize, Serialize};

/// An optional upper bound, in the unit of the field that holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// An inclusive maximum.
    Max(u32),
    /// No bound: Slurm's `UNLIMITED`, INFINITE on the wire.
    #[default]
    Unlimited,
}

impl Limit {
    /// Whether `other` stays within this bound.
    pub fn allows(self, other: Self) -> bool {
        other <= self
    }

    /// The number, or `unlimited` where there is no bound.
    pub fn or(self, unlimited: u32) -> u32 {
        match self {
            Self::Max(max) => max,
            Self::Unlimited => unlimited,
        }
    }
}

/// A memory request in MB. Zero means all of a node's memory, like `--mem=0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Memory {
    /// `--mem`, `DefMemPerNode`, `MaxMemPerNode`.
    PerNode(u64),
    /// `--mem-per-cpu`, `DefMemPerCPU`, `MaxMemPerCPU`.
    PerCpu(u64),
}

impl Memory {
    /// Memory in MB for an allocation of `cpus` on a node that has `node_mb`.
    pub fn on_node(self, cpus: u32, node_mb: u64) -> u64 {
        match self {
            Self::PerNode(0) | Self::PerCpu(0) => node_mb,
            Self::PerNode(mb) => mb,
            Self::PerCpu(mb) => mb.saturating_mul(u64::from(cpus)),
        }
    }
}
