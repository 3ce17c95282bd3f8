//! The parts of a scenario file that systems, workloads and faults read.

pub mod kinds;
mod range;

pub use range::{CountRange, SpanRange};
use serde::Deserialize;

/// The system under test.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum System {
    /// The whole of FLURM.
    #[default]
    Flurm,
    /// The replicated log alone, with a list of keys as its state.
    Log,
}

/// The consensus implementation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsensusMode {
    /// openraft over the simulated network and disks.
    #[default]
    Full,
    /// An abstract model of Raft; see [`crate::light`].
    Light,
}

impl ConsensusMode {
    /// Reads a name from the command line.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "full" => Ok(Self::Full),
            "light" => Ok(Self::Light),
            _ => Err(format!("unknown world `{text}`; expected full or light")),
        }
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Light => "light",
        }
    }
}

/// Source of the components' limits and timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Knobs {
    /// The production defaults.
    #[default]
    Default,
    /// Drawn from their legal ranges.
    Drawn,
}

/// Where accounting records are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Accounting {
    /// Nowhere.
    #[default]
    None,
    /// In a store on every controller.
    Embedded,
    /// By flurmdbd, on the last login host.
    Flurmdbd,
}

/// The machines that are healed at the end.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Core {
    /// Number of controllers; at least a quorum.
    pub controllers: u8,
    /// Number of nodes.
    pub nodes: u16,
}
