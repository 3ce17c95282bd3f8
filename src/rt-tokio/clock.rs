//! The machine's clocks.
#![expect(unsafe_code, reason = "rustix reads the clocks without libc")]

use flurm_base::{Span, Time};
use flurm_rt::Clock;
use libc::timespec;

/// The kernel's clocks: `CLOCK_REALTIME`, `CLOCK_BOOTTIME` and the boot time.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall(&self) -> Time {
        Time(micros(read(libc::CLOCK_REALTIME)))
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
