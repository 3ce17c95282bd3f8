//! Runtime overrides (scontrol(1): `setdebug`, `setdebugflags`, `schedloglevel`,
//! `fsdampeningfactor`). They survive leader changes and last until `scontrol reconfigure`.

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Outcome;
use crate::{Cluster, Reply};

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

impl Cluster {
    /// The current runtime overrides.
    pub fn tuning(&self) -> &Tuning {
        &self.tuning
    }

    pub(crate) fn tune(&mut self, at: Time, tune: Tune) -> Outcome {
        self.tuning = self.tuning.with(tune);
        self.apply_tuning();
        self.updated.config = self.updated.config.max(at);
        Ok(Reply::Done)
    }

    /// Writes the overrides into the settings.
    pub(crate) fn apply_tuning(&mut self) {
        if let (Some(factor), Some(rules)) = (self.tuning.dampening, &mut self.settings.priority) {
            rules.dampening = factor;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::test_support::{Kit, config};

    #[test]
    fn the_last_change_of_a_flag_wins() {
        let tuning = Tuning::default().with(Tune::DebugFlags { on: 0b011, off: 0b100 });
        assert_eq!(tuning.flags(0b1100), 0b1011);
        let tuning = tuning.with(Tune::DebugFlags { on: 0b100, off: 0b001 });
        assert_eq!(tuning.flags(0b1101), 0b1110);
    }

    #[test]
    fn overrides_survive_failover_but_not_reconfigure() {
        let mut kit = Kit::new(1);
        let mut config = config(1);
        config.settings.priority = Some(crate::Multifactor { dampening: 1, ..<_>::default() });
        let factor = |kit: &Kit| kit.cluster.settings().priority.as_ref().unwrap().dampening;
        let configure = |by_order| {
            let config = Box::new(crate::Config { by_order, ..config.clone() });
            Command::Configure { at: Time(1), config }
        };
        kit.apply(&configure(false));
        kit.apply(&Command::Tune { at: Time(2), tune: Tune::Dampening(5) });
        kit.apply(&Command::Tune { at: Time(2), tune: Tune::LogLevel(6) });
        assert_eq!(factor(&kit), 5);
        kit.apply(&configure(false));
        assert_eq!((factor(&kit), kit.cluster.tuning().log_level), (5, Some(6)));
        kit.apply(&configure(true));
        assert_eq!((factor(&kit), kit.cluster.tuning().log_level), (1, None));
    }
}
