//! Node energy accounting from the kernel's RAPL counters for processors and memory (Intel and AMD;
//! `Documentation/power/powercap`).

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_wire::UnixTime;
use flurm_wire::records::Energy;
use serde::{Deserialize, Serialize};

use crate::record;

/// Microjoules per joule.
const MICRO: u64 = 1_000_000;
/// Tolerated shift of the apparent boot time when the clock is set.
const CLOCK_STEP: Span = Span::secs(60);
const KIND: [u8; 6] = *b"FLMENG";
const FORMAT: u16 = 1;

/// One reading of a counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter {
    /// Name of the powercap zone.
    pub zone: String,
    /// Microjoules.
    pub used: u64,
    /// Value at which the counter wraps.
    pub range: u64,
}

/// Returns whether a zone counts towards the node total. Only packages and DRAM do, so nothing is
/// counted twice.
pub fn counts(zone: &str, name: &str) -> bool {
    let Some(place) = zone.strip_prefix("intel-rapl:") else { return false };
    match place.contains(':') {
        true => name == "dram",
        false => name.starts_with("package"),
    }
}

/// Accumulates wrapping counters, across restarts of the node daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meter {
    /// Approximate boot time. Counters reset at boot.
    boot: Time,
    last: BTreeMap<String, u64>,
    /// Accumulated microjoules.
    total: u64,
    /// Time and total of the previous sample.
    before: Option<(Time, u64)>,
    watts: u32,
    /// Average watts and number of samples.
    average: (u32, u32),
}

impl Meter {
    /// Records a sample. The meter resets after a reboot.
    pub fn take(&mut self, now: Time, boot: Time, counters: &[Counter]) {
        if self.boot + CLOCK_STEP < boot {
            *self = Self { boot, ..Self::default() };
        }
        for counter in counters {
            let last = self.last.insert(counter.zone.clone(), counter.used).unwrap_or(counter.used);
            let more = match counter.used.checked_sub(last) {
                Some(more) => more,
                None => counter.range.saturating_sub(last).saturating_add(counter.used),
            };
            self.total = self.total.saturating_add(more);
        }
        if let Some((at, total)) = self.before {
            let seconds = now.since(at).as_secs();
            // Two samples within one second give no power figure.
            if seconds == 0 {
                return;
            }
            let watts = self.total.saturating_sub(total) / MICRO / seconds;
            self.watts = u32::try_from(watts).unwrap_or(u32::MAX);
            let (average, count) = self.average;
            let sum = u64::from(average) * u64::from(count) + u64::from(self.watts);
            let count = count.saturating_add(1);
            self.average = (u32::try_from(sum / u64::from(count)).unwrap_or(u32::MAX), count);
        }
        self.before = Some((now, self.total));
    }

    /// The value of a zone's counter in the last sample.
    pub fn last_reading(&self, zone: &str) -> Option<u64> {
        self.last.get(zone).copied()
    }

    /// Accumulated microjoules.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the wire record for controllers and clients.
    pub fn energy(&self, daemon_start: Time) -> Energy {
        let joules = self.total / MICRO;
        Energy {
            base_consumed_energy: 0,
            ave_watts: self.average.0,
            // 0 would mean that energy is not measured.
            consumed_energy: joules.max(1),
            current_watts: self.watts,
            previous_consumed_energy: joules,
            poll_time: UnixTime(self.before.map_or(0, |(at, _)| at.secs())),
            slurmd_start_time: UnixTime(daemon_start.secs()),
        }
    }

    /// Encodes the meter's state.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes the meter's state; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(KIND, FORMAT, bytes)
    }
}

/// Joules between two readings of a meter's total.
pub fn joules(from: u64, to: u64) -> u64 {
    to.saturating_sub(from) / MICRO
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(used: u64) -> [Counter; 1] {
        [Counter { zone: "intel-rapl:0".into(), used: used * MICRO, range: 1_000 * MICRO }]
    }

    #[test]
    fn processors_and_memory_count_once() {
        assert!(counts("intel-rapl:0", "package-0") && counts("intel-rapl:1:2", "dram"));
        for (zone, name) in [("intel-rapl:0:0", "core"), ("intel-rapl:1", "psys"), ("dtpm", "x")] {
            assert!(!counts(zone, name), "{zone} {name}");
        }
    }

    #[test]
    fn counter_wraparound_is_handled() {
        let (mut meter, boot) = (Meter::default(), Time::from_secs(5));
        let at = Time::from_secs;
        meter.take(at(100), boot, &package(900));
        assert_eq!((meter.total(), meter.energy(boot).current_watts), (0, 0));
        meter.take(at(110), boot, &package(950));
        meter.take(at(110), boot, &package(950));
        assert_eq!(meter.energy(boot).current_watts, 5);
        let mut meter = Meter::decode(&meter.encode()).unwrap();
        meter.take(at(120), boot, &package(50));
        assert_eq!(
            (joules(50 * MICRO, meter.total()), meter.energy(boot).current_watts),
            (100, 10)
        );
        assert_eq!(meter.energy(boot).ave_watts, 7);
        // A reboot resets the total.
        meter.take(at(330), at(325), &package(20));
        assert_eq!(meter.total(), 0);
    }
}
