//! Run-time log level changes, passed from a daemon component to the owner of the logger.

use std::sync::{Arc, Mutex, PoisonError};

use flurm_conf::Conf;
use flurm_model::Tuning;

use crate::notify::Notify;

/// Slurm's level "info".
const INFO: u8 = 3;

/// Logging settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLevels {
    /// By Slurm's numbers: 0 quiet to 9 debug5.
    pub level: u8,
    /// The level was set by an administrator and overrides command-line verbosity.
    pub by_hand: bool,
    /// `DebugFlags`, by the bits of `flurm_conf::words::DEBUG_FLAGS`.
    pub flags: u64,
    /// Whether the scheduler's own log is written, if there is one.
    pub scheduler: bool,
}

impl LogLevels {
    /// Combines slurm.conf with the run-time overrides in `tuning`. `key` names the daemon's level.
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

/// Watch channel for [`LogLevels`]. Clones share state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogControl {
    current: SharedLevels,
    changed: Notify,
}

#[derive(Clone, Debug, Default)]
struct SharedLevels(Arc<Mutex<Option<LogLevels>>>);

/// Compares by identity.
impl PartialEq for SharedLevels {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedLevels {}

impl LogControl {
    /// Sets the levels and wakes the watcher if they changed.
    pub fn turn(&self, to: LogLevels) {
        let before = self.current.0.lock().unwrap_or_else(PoisonError::into_inner).replace(to);
        if before != Some(to) {
            self.changed.ring();
        }
    }

    /// Waits for a change and returns the new levels. Supports one watcher.
    pub async fn turned(&self) -> LogLevels {
        loop {
            self.changed.heard().await;
            let current = *self.current.0.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(levels) = current {
                return levels;
            }
        }
    }
}
