//! Runtime overrides (scontrol(1): `setdebug`, `setdebugflags`, `schedloglevel`,
//! `fsdampeningfactor`). They survive leader changes and last until `scontrol reconfigure`.

#[cfg(test)]
mod tests;
mod transitions;

use serde::{Deserialize, Serialize};

/// Runtime overrides of slurm.conf; empty by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tuning {
    /// Overrides `SlurmctldDebug`: 0 (quiet) to 9 (debug5).
    pub log_level: Option<u8>,
    /// `DebugFlags` turned on, with the bit values of the newest Slurm release.
    pub flags_on: u64,
    /// `DebugFlags` turned off.
    pub flags_off: u64,
    /// Overrides `SlurmSchedLogLevel`.
    pub scheduler_log: Option<bool>,
    /// Overrides `FairShareDampeningFactor`; at least 1.
    pub dampening: Option<u16>,
}

/// One change to the [`Tuning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tune {
    /// `scontrol setdebug`.
    LogLevel(u8),
    /// `scontrol setdebugflags`.
    DebugFlags {
        /// Flags to turn on.
        on: u64,
        /// Flags to turn off.
        off: u64,
    },
    /// `scontrol schedloglevel`.
    SchedulerLog(bool),
    /// `scontrol fsdampeningfactor`.
    Dampening(u16),
}

impl Tuning {
    /// Returns the overrides with `tune` applied.
    #[must_use]
    pub fn with(self, tune: Tune) -> Self {
        match tune {
            Tune::LogLevel(level) => Self { log_level: Some(level), ..self },
            Tune::DebugFlags { on, off } => Self {
                flags_on: self.flags_on & !off | on,
                flags_off: self.flags_off & !on | off,
                ..self
            },
            Tune::SchedulerLog(is_on) => Self { scheduler_log: Some(is_on), ..self },
            Tune::Dampening(factor) => Self { dampening: Some(factor.max(1)), ..self },
        }
    }

    /// The effective `DebugFlags`.
    pub fn flags(&self, configured: u64) -> u64 {
        (configured | self.flags_on) & !self.flags_off
    }
}
