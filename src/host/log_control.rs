//! Run-time log level changes, passed from a daemon component to the owner of the logger.

use std::sync::{Arc, MutexGuard};

use flurm_base::sync::Mutex;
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
struct SharedLevels(Arc<Mutex<Levels>>);

#[derive(Debug, Default)]
struct Levels {
    main: Option<LogLevels>,
    syslog: Option<u8>,
}

/// Compares by identity.
impl PartialEq for SharedLevels {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedLevels {}

impl LogControl {
    fn lock(&self) -> MutexGuard<'_, Levels> {
        self.current.0.lock()
    }

    /// Creates a channel with the value of the daemon's syslog key, such as `SlurmdSyslogDebug`.
    pub fn with_syslog_level(level: Option<u64>) -> Self {
        let control = Self::default();
        control.set_syslog_level(level);
        control
    }

    /// Sets the value of the syslog key, and wakes the watcher if it changed.
    pub(crate) fn set_syslog_level(&self, level: Option<u64>) {
        let level = level.and_then(|level| u8::try_from(level).ok());
        let before = std::mem::replace(&mut self.lock().syslog, level);
        if before != level {
            self.changed.notify();
        }
    }

    /// Returns the value of the syslog key, if it is set.
    pub fn syslog_level(&self) -> Option<u8> {
        self.lock().syslog
    }

    /// Sets the levels and wakes the watcher if they changed.
    pub fn turn(&self, to: LogLevels) {
        let before = self.lock().main.replace(to);
        if before != Some(to) {
            self.changed.notify();
        }
    }

    /// Waits for a change and returns the new levels. Supports one watcher.
    pub async fn turned(&self) -> LogLevels {
        loop {
            self.changed.notified().await;
            let current = self.lock().main;
            if let Some(levels) = current {
                return levels;
            }
        }
    }
}
