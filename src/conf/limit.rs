//! Count, time and memory limits, and their wire encodings.

use serde::{Deserialize, Serialize};

/// Slurm's `INFINITE`: no limit, in 32 bits.
pub const INFINITE: u32 = flurm_base::slurm::INFINITE;
/// Slurm's `NO_VAL`: not set, in 32 bits.
pub const NO_VAL: u32 = flurm_base::slurm::NO_VAL;
/// Slurm's `MEM_PER_CPU`: flags a memory size as per-CPU.
pub const MEM_PER_CPU: u64 = flurm_base::slurm::MEM_PER_CPU;

/// An optional upper bound on a count or time. `Unlimited` compares greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// At most this many.
    At(u32),
    /// No limit.
    Unlimited,
}

impl Limit {
    /// Decodes the wire value, in which `INFINITE` means unlimited.
    pub const fn from_wire(number: u32) -> Self {
        if number == INFINITE { Self::Unlimited } else { Self::At(number) }
    }

    /// Returns the wire value.
    pub const fn wire(self) -> u32 {
        match self {
            Self::At(number) => number,
            Self::Unlimited => INFINITE,
        }
    }

    /// Returns the 16-bit wire value. Anything above 65,534 becomes unlimited.
    pub fn wire16(self) -> u16 {
        match self {
            Self::At(number) => u16::try_from(number).unwrap_or(u16::MAX),
            Self::Unlimited => u16::MAX,
        }
    }

    /// Returns the bound, or `None` if unlimited.
    pub const fn at(self) -> Option<u32> {
        match self {
            Self::At(number) => Some(number),
            Self::Unlimited => None,
        }
    }

    /// Whether `number` stays within the limit.
    pub fn allows(self, number: u32) -> bool {
        self.at().is_none_or(|limit| number <= limit)
    }
}

impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::At(number) => number.fmt(f),
            Self::Unlimited => f.write_str("UNLIMITED"),
        }
    }
}

/// An amount of memory in MiB for each node or for each CPU that a job uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Memory {
    /// MiB on each node.
    PerNode(u64),
    /// MiB for each CPU.
    PerCpu(u64),
}

impl Memory {
    /// Decodes the wire value. Returns `None` for 0, which means no limit or all memory.
    pub const fn from_wire(number: u64) -> Option<Self> {
        match (number & MEM_PER_CPU, number & !MEM_PER_CPU) {
            (_, 0) => None,
            (0, mib) => Some(Self::PerNode(mib)),
            (_, mib) => Some(Self::PerCpu(mib)),
        }
    }

    /// Returns the wire value.
    pub const fn wire(self) -> u64 {
        match self {
            Self::PerNode(mib) => mib & !MEM_PER_CPU,
            Self::PerCpu(mib) => mib | MEM_PER_CPU,
        }
    }

    /// MiB on a node where a job uses `cpus` CPUs.
    pub const fn on_node(self, cpus: u32) -> u64 {
        match self {
            Self::PerNode(mib) => mib,
            Self::PerCpu(mib) => mib.saturating_mul(cpus as u64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_and_memory_read_back_from_the_wire() {
        for limit in [Limit::At(0), Limit::At(NO_VAL), Limit::Unlimited] {
            assert_eq!(Limit::from_wire(limit.wire()), limit);
        }
        for memory in [Memory::PerNode(5), Memory::PerCpu(7)] {
            assert_eq!(Memory::from_wire(memory.wire()), Some(memory));
        }
        assert_eq!(Memory::from_wire(MEM_PER_CPU), None);
        assert_eq!(Limit::At(70_000).wire16(), u16::MAX);
        assert_eq!(Memory::PerCpu(100).on_node(4), 400);
        assert!(Limit::At(3).allows(3) && !Limit::At(3).allows(4));
    }
}
