//! The machine's clocks.
#![expect(unsafe_code, reason = "rustix reads the clocks without libc")]

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use flurm_base::{Span, Time};
use flurm_rt::Clock;
use libc::timespec;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

use tokio::io::unix::AsyncFd;

/// The kernel's clocks: `CLOCK_REALTIME`, `CLOCK_BOOTTIME` and the boot time.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall(&self) -> Time {
        Time::from_micros(micros(read(libc::CLOCK_REALTIME)))
    }

    /// Includes system suspend, during which peers' timeouts keep running.
    fn monotonic(&self) -> Span {
        let now = micros(read(libc::CLOCK_BOOTTIME));
        Span(u64::try_from(now).expect("the boot clock starts at zero"))
    }

    fn boot(&self) -> Time {
        crate::procfs::boot_secs()
            .map(Time::from_secs)
            .unwrap_or_else(|| self.wall() - self.monotonic())
    }
}

/// Sleeps by `CLOCK_BOOTTIME`, or by tokio's clock if no descriptor is free.
pub(crate) async fn sleep_through_suspend(duration: Duration) {
    let Ok(timer) = boot_timer(duration) else { return tokio::time::sleep(duration).await };
    // Either timer may expire first.
    let _ = tokio::time::timeout(duration, timer.readable()).await;
}

fn boot_timer(duration: Duration) -> io::Result<AsyncFd<OwnedFd>> {
    let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
    let timer = rustix::time::timerfd_create(TimerfdClockId::Boottime, flags)?;
    let it_value = Timespec::try_from(duration).map_err(io::Error::other)?;
    let once = Itimerspec { it_interval: Timespec::default(), it_value };
    rustix::time::timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
    // SAFETY: the descriptor is owned, so it stays open and the same.
    Ok(unsafe { AsyncFd::register(timer) }?)
}

/// Reads a clock through libc, as tokio's timers do, so that a preloaded library moves both alike.
fn read(clock: libc::clockid_t) -> timespec {
    let mut spec = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `spec` is valid for writes during the call.
    let result = unsafe { libc::clock_gettime(clock, &raw mut spec) };
    assert_eq!(result, 0, "Linux has clock {clock}");
    spec
}

fn micros(spec: timespec) -> i64 {
    spec.tv_sec.saturating_mul(1_000_000).saturating_add(spec.tv_nsec / 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_minus_uptime_is_the_boot_moment() {
        let clock = SystemClock;
        let (before, wall, after) = (clock.monotonic(), clock.wall(), clock.monotonic());
        // The kernel reports the boot time in whole seconds.
        let range = wall - after - Span::secs(2)..=wall - before + Span::secs(2);
        assert!(range.contains(&clock.boot()), "{:?} is outside {range:?}", clock.boot());
    }

    #[test]
    fn timespecs_convert_to_microseconds() {
        assert_eq!(micros(timespec { tv_sec: 2, tv_nsec: 3_999 }), 2_000_003);
        assert_eq!(micros(timespec { tv_sec: i64::MAX, tv_nsec: 1_000 }), i64::MAX);
    }
}
