//! How much a daemon logs: its component says it, and whoever owns the log obeys, while both run.

use std::sync::{Arc, Mutex, PoisonError};

use flurm_conf::Conf;
use flurm_model::Tuning;

use crate::notify::Notify;

/// Slurm's level "info".
const INFO: u8 = 3;

/// What a log is to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLevels {
    /// By Slurm's numbers: 0 quiet to 9 debug5.
    pub level: u8,
    /// An administrator has set it: what the daemon's command line adds does not count.
    pub by_hand: bool,
    /// `DebugFlags`, by the bits of `flurm_conf::words::DEBUG_FLAGS`.
    pub flags: u64,
    /// Whether the scheduler's own log is written, if there is one.
    pub scheduler: bool,
}

impl LogLevels {
    /// What slurm.conf says, `key` being the daemon's own level, and what was set by hand since.
    pub fn of(conf: &Conf, key: &str, tuning: &Tuning) -> Self {
        let configured = conf.number(key).and_then(|level| u8::try_from(level).ok());
        let scheduler = conf.number("SlurmSchedLogLevel").is_some_and(|level| level > 0);
        Self {
            level: tuning.log_level.or(configured).unwrap_or(INFO),
            by_hand: tuning.log_level.is_some(),
            flags: tuning.flags(conf.number("DebugFlags").unwrap_or(0)),
            scheduler: tuning.scheduler_log.unwrap_or(scheduler),
        }
    }
}

/// Turned by a component, watched by the owner of its log. Clones are the same dial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogControl {
    shown: Shown,
    bell: Notify,
}

#[derive(Clone, Debug, Default)]
struct Shown(Arc<Mutex<Option<LogLevels>>>);

/// Dials are equal if they are the same, which their bells say.
impl PartialEq for Shown {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Shown {}

impl LogControl {
    /// Sets what the log is to hold. Nobody wakes where that is nothing new.
    pub fn turn(&self, to: LogLevels) {
        let before = self.shown.0.lock().unwrap_or_else(PoisonError::into_inner).replace(to);
        if before != Some(to) {
            self.bell.ring();
        }
    }

    /// Waits until it was turned since the last time, and says to what. One task watches at a time.
    pub async fn turned(&self) -> LogLevels {
        loop {
            self.bell.heard().await;
            let shown = *self.shown.0.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(loudness) = shown {
                return loudness;
            }
        }
    }
}
