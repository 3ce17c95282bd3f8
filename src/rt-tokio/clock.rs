//! The machine's clocks.

use flurm_base::{Span, Time};
use flurm_rt::Clock;
use rustix::time::{ClockId, Timespec, clock_gettime};

/// The kernel's clocks: `CLOCK_REALTIME`, `CLOCK_BOOTTIME` and the boot time.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall(&self) -> Time {
        Time(micros(clock_gettime(ClockId::Realtime)))
    }

    /// Includes system suspend, during which peers' timeouts keep running.
    fn monotonic(&self) -> Span {
        let now = micros(clock_gettime(ClockId::Boottime));
        Span(u64::try_from(now).expect("the boot clock starts at zero"))
    }

    fn boot(&self) -> Time {
        crate::procfs::boot_secs()
            .map(Time::from_secs)
            .unwrap_or_else(|| self.wall() - self.monotonic())
    }
}

fn micros(spec: Timespec) -> i64 {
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
        assert_eq!(micros(Timespec { tv_sec: 2, tv_nsec: 3_999 }), 2_000_003);
        assert_eq!(micros(Timespec { tv_sec: i64::MAX, tv_nsec: 1_000 }), i64::MAX);
    }
}
