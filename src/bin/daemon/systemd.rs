//! The `sd_notify(3)` protocol: readiness, the start timeout and the watchdog.
//!
//! A thread of its own sends the periodic messages, so a runtime that is busy loading state cannot
//! delay them. Once the daemon serves, the thread sends `WATCHDOG=1` only after evidence of
//! progress.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use flurm_host::admin::Liveness;

use super::reload;
use super::startup::tell_systemd;

/// The longest interval between two messages.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Messages per watchdog period, at least.
const MESSAGES_PER_PERIOD: u32 = 4;
/// How long loading the state may take before it counts as a hang.
const LOADING_MAX: Duration = Duration::from_secs(3_600);
/// Each message while loading moves the start timeout to 30 s from then.
const LOADING: &str = "EXTEND_TIMEOUT_USEC=30000000";

/// Set if this process runs as a service of `Type=notify`.
static SERVICE: OnceLock<Service> = OnceLock::new();

struct Service {
    has_watchdog: bool,
    interval: Duration,
    /// Set once the daemon serves. The reference is weak so that shutdown drops the component.
    serving: OnceLock<Option<Weak<dyn Liveness>>>,
    /// Whether a check has completed since the thread last looked.
    responded: AtomicBool,
}

/// Starts the notifying thread if `NOTIFY_SOCKET` is set.
pub(super) fn start() -> io::Result<()> {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return Ok(());
    }
    let period = watchdog_period();
    let interval = period.map_or(INTERVAL_MAX, |it| INTERVAL_MAX.min(it / MESSAGES_PER_PERIOD));
    let service = SERVICE.get_or_init(|| Service {
        has_watchdog: period.is_some(),
        interval,
        serving: OnceLock::new(),
        responded: AtomicBool::new(false),
    });
    std::thread::Builder::new().name("sd-notify".into()).spawn(|| service.run()).map(drop)
}

/// Reports readiness, and starts the checks that feed the watchdog. Call it inside the runtime.
pub(super) fn ready(liveness: Option<Arc<dyn Liveness>>) {
    let Some(service) = SERVICE.get() else { return };
    if service.serving.set(liveness.as_ref().map(Arc::downgrade)).is_err() {
        return;
    }
    notify("READY=1");
    if service.has_watchdog {
        tokio::spawn(async move {
            loop {
                if let Some(liveness) = &liveness {
                    liveness.check().await;
                }
                service.responded.store(true, Ordering::Release);
                tokio::time::sleep(service.interval / 2).await;
            }
        });
    }
}

/// Reports that the daemon is shutting down.
pub(super) fn stopping() {
    if SERVICE.get().is_some() {
        notify("STOPPING=1");
    }
}

fn notify(message: &str) {
    if let Err(error) = tell_systemd(message) {
        tracing::error!("could not send {message} to NOTIFY_SOCKET: {error}");
    }
}

/// `WatchdogSec`, as `sd_watchdog_enabled(3)` reads it.
fn watchdog_period() -> Option<Duration> {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let is_own = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    number("WATCHDOG_USEC").filter(|usec| is_own && *usec > 0).map(Duration::from_micros)
}

impl Service {
    /// Ignores failures to send: the next message follows soon, and [`ready`] logs a bad socket.
    fn run(&self) {
        let started = Instant::now();
        while self.serving.get().is_none() {
            let elapsed = started.elapsed();
            // systemd starts the watchdog at READY=1, which a reloaded daemon has sent before.
            if self.has_watchdog && reload::is_reloaded() && elapsed < LOADING_MAX {
                let _ = tell_systemd("WATCHDOG=1");
            }
            if (INTERVAL_MAX..LOADING_MAX).contains(&elapsed) {
                let _ = tell_systemd(LOADING);
            }
            std::thread::sleep(self.interval);
        }
        if self.has_watchdog {
            self.feed_watchdog();
        }
    }

    fn feed_watchdog(&self) -> ! {
        let (mut applied, mut progressed) = (None, Instant::now());
        loop {
            let liveness = self.serving.get().and_then(Option::as_ref).and_then(Weak::upgrade);
            let progress = liveness.map(|liveness| liveness.progress());
            let now_applied = progress.map(|progress| progress.applied);
            let has_applied = std::mem::replace(&mut applied, now_applied) != now_applied;
            let has_progressed = self.responded.swap(false, Ordering::AcqRel) || has_applied;
            if has_progressed {
                progressed = Instant::now();
            }
            let is_restoring = progress.is_some_and(|progress| progress.is_restoring);
            if has_progressed || (is_restoring && progressed.elapsed() < LOADING_MAX) {
                let _ = tell_systemd("WATCHDOG=1");
            }
            std::thread::sleep(self.interval);
        }
    }
}
