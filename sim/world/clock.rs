//! A machine's clocks: a monotonic clock that may drift, and a wall clock that may also be skewed
//! and jump.

use flurm_base::{Span, Time};
use flurm_rt::Clock;

use super::env::ProcessRef;
use super::{EPOCH, MICRO, Nanos, SECOND};

/// Denominator of drift rates.
const MILLION: u64 = 1_000_000;
/// Initial monotonic time, large enough that subtracting a duration does not underflow.
const MONOTONIC_START: Nanos = 100_000 * SECOND;

/// Maximum wall clock error from jumps. Two clocks with opposite errors stay within MUNGE's 300 s
/// credential lifetime.
const WRONG_MAX_US: i64 = 130_000_000;

/// The clocks of one machine.
#[derive(Clone, Debug)]
pub struct MachineClock {
    base_global: Nanos,
    base_local: Nanos,
    /// How much faster than true time, in parts per million.
    drift_ppm: i64,
    /// Wall clock minus (boot wall + monotonic), in microseconds: skew and jumps.
    wall_offset_us: i64,
    /// Monotonic time of the last boot. A world begins with machines that booted long ago.
    booted_local: Nanos,
    /// Microseconds from `EPOCH` to the beginning of the world.
    pub(crate) origin_us: i64,
}

impl MachineClock {
    /// Creates clocks without skew or drift.
    pub fn new(now: Nanos) -> Self {
        Self {
            base_global: now,
            base_local: MONOTONIC_START,
            drift_ppm: 0,
            wall_offset_us: (now / MICRO) as i64,
            booted_local: 0,
            origin_us: 0,
        }
    }

    /// Monotonic time at a point of global time.
    pub fn local(&self, now: Nanos) -> Nanos {
        let passed = now.saturating_sub(self.base_global);
        self.base_local + scale(passed, self.drift_ppm)
    }

    /// The global time at which this clock will show `local`.
    pub fn global(&self, local: Nanos) -> Nanos {
        let passed = local.saturating_sub(self.base_local);
        let factor = MILLION.saturating_add_signed(self.drift_ppm);
        let rest = (passed % factor * MILLION).div_ceil(factor);
        self.base_global
            .saturating_add((passed / factor).saturating_mul(MILLION))
            .saturating_add(rest)
    }

    /// Converts a local duration to global time.
    pub fn global_span(&self, now: Nanos, span: Nanos) -> Nanos {
        self.global(self.local(now).saturating_add(span)).saturating_sub(now)
    }

    /// The wall clock.
    pub fn wall(&self, now: Nanos) -> Time {
        let ticked = (self.local(now) - MONOTONIC_START) / MICRO;
        Time::from_micros(EPOCH.micros() + self.origin_us + ticked as i64 + self.wall_offset_us)
    }

    /// Boot time according to the machine's own clocks.
    pub fn boot(&self, now: Nanos) -> Time {
        let up = (self.local(now) - self.booted_local) / MICRO;
        Time::from_micros(self.wall(now).micros() - up as i64)
    }

    /// Steps the wall clock and returns the applied offset. The sign is inverted if the error would
    /// exceed `WRONG_MAX_US`.
    pub fn jump(&mut self, now: Nanos, by_us: i64) -> i64 {
        let off = self.wall(now).micros() - self.origin_us - truth(now);
        let by_us = if (off + by_us).abs() > WRONG_MAX_US { -by_us } else { by_us };
        self.wall_offset_us += by_us;
        by_us
    }

    /// Sets the drift and returns the previous value.
    pub fn set_drift(&mut self, now: Nanos, ppm: i64) -> i64 {
        assert!(ppm.abs() <= 100_000, "clock drift exceeds 10 percent");
        self.base_local = self.local(now);
        self.base_global = now;
        std::mem::replace(&mut self.drift_ppm, ppm)
    }

    /// Resets the wall clock to true time.
    pub fn correct(&mut self, now: Nanos) {
        self.wall_offset_us += truth(now) + self.origin_us - self.wall(now).micros();
    }

    /// Records a boot.
    pub fn boot_now(&mut self, now: Nanos) {
        self.booted_local = self.local(now);
    }
}

/// True wall time, microseconds.
fn truth(now: Nanos) -> i64 {
    EPOCH.micros() + (now / MICRO) as i64
}

/// Applies drift in two parts so that 64 bits suffice; this runs on every clock read.
fn scale(span: Nanos, ppm: i64) -> Nanos {
    let factor = MILLION.saturating_add_signed(ppm);
    span / MILLION * factor + span % MILLION * factor / MILLION
}

/// The clocks as a component sees them.
#[derive(Clone)]
pub struct SimClock(pub(crate) ProcessRef);

impl Clock for SimClock {
    fn wall(&self) -> Time {
        super::with(|w| w.wall(self.0.machine))
    }

    fn monotonic(&self) -> Span {
        super::with(|w| Span(w.machine(self.0.machine).clock.local(w.now()) / MICRO))
    }

    fn boot(&self) -> Time {
        super::with(|w| w.machine(self.0.machine).clock.boot(w.now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wall_clock_jumps_and_the_monotonic_one_does_not() {
        let mut clock = MachineClock::new(0);
        let before = clock.local(5 * SECOND);
        assert_eq!(clock.jump(5 * SECOND, -3_000_000), -3_000_000);
        assert_eq!(clock.local(5 * SECOND), before);
        assert_eq!(clock.wall(5 * SECOND).micros(), EPOCH.micros() + 2_000_000);
        clock.correct(5 * SECOND);
        assert_eq!(clock.wall(6 * SECOND).micros(), EPOCH.micros() + 6_000_000);
    }

    #[test]
    fn jumps_do_not_add_up() {
        let mut clock = MachineClock::new(0);
        assert_eq!(clock.jump(0, 100_000_000), 100_000_000);
        assert_eq!(clock.jump(0, 90_000_000), -90_000_000);
        assert_eq!(clock.wall(0).micros(), EPOCH.micros() + 10_000_000);
    }

    #[test]
    fn a_fast_clock_counts_more_seconds() {
        let mut clock = MachineClock::new(0);
        clock.set_drift(10 * SECOND, 1_000);
        let local = clock.local(1_010 * SECOND) - clock.local(10 * SECOND);
        assert_eq!(local, 1_001 * SECOND);
        assert_eq!(clock.global(clock.local(1_010 * SECOND)), 1_010 * SECOND);
        assert_eq!(clock.wall(1_010 * SECOND).micros(), EPOCH.micros() + 1_011_000_000);
    }

    #[test]
    fn a_reader_of_a_late_world_sees_true_time() {
        let clock = MachineClock::new(30 * SECOND);
        assert_eq!(clock.wall(31 * SECOND).micros(), EPOCH.micros() + 31_000_000);
        let up_us = (MONOTONIC_START / MICRO) as i64;
        assert_eq!(clock.boot(31 * SECOND).micros(), EPOCH.micros() + 30_000_000 - up_us);
    }
}
