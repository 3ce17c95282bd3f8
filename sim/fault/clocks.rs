//! Clock faults: wall clock jumps and drift. Monotonic time never decreases.

use serde::Deserialize;

use super::Act;
use super::act::either_way;
use super::plan::Planner;
use super::{Fault, once_to_thrice, seconds};
use crate::spec::{CountRange, SpanRange};
use crate::world::MICRO;

/// A machine's wall clock jumps, back or forth.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClockJump {
    /// Size of the jump.
    by: SpanRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for ClockJump {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, SpanRange::secs(0, 0), |p| {
            let machine = p.machine();
            let by_us = (self.by.draw(p.rng()) / MICRO) as i64;
            Some(Act::Jump(machine, either_way(p.rng(), by_us)))
        });
    }
}

/// A machine's wall and monotonic clocks drift for a while.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClockDrift {
    /// Drift in parts per million.
    ppm: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for ClockDrift {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let machine = p.machine();
            let ppm = self.ppm.draw(p.rng()) as i64;
            Some(Act::Drift(machine, either_way(p.rng(), ppm)))
        });
    }
}
