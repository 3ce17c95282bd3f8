//! A cpufreq policy of the kernel: the CPUs that share a clock, and their sysfs attributes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::request::{Request, USERSPACE};

const GOVERNOR: &str = "scaling_governor";
const MIN: &str = "scaling_min_freq";
const MAX: &str = "scaling_max_freq";
const SPEED: &str = "scaling_setspeed";
const GOVERNORS: &str = "scaling_available_governors";
const FREQUENCIES: &str = "scaling_available_frequencies";

// slurm.h, `CPU_FREQ_*`.
const LOW: u32 = 0x8000_0001;
const MEDIUM: u32 = 0x8000_0002;
const HIGH: u32 = 0x8000_0003;
const HIGH_MINUS_ONE: u32 = 0x8000_0004;

/// If a driver lists no frequencies, Slurm divides its range into this many intervals.
const INTERVALS: u32 = 63;

/// The writable attributes of a policy. Frequencies are in kHz.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    governor: String,
    min: u32,
    max: u32,
    /// The frequency of the `userspace` governor.
    speed: Option<u32>,
}

impl Setting {
    /// Returns the files and values that change this setting to `target`, in an order that the
    /// kernel accepts: the limits never cross, and the speed follows its governor.
    pub fn writes_for(&self, target: &Self) -> Vec<(&'static str, String)> {
        let mut limits = [(MAX, self.max, target.max), (MIN, self.min, target.min)];
        if target.max < self.min {
            limits.reverse();
        }
        let changed = limits.into_iter().filter(|(_, old, new)| old != new);
        let mut writes: Vec<_> = changed.map(|(file, _, new)| (file, new.to_string())).collect();
        if self.governor != target.governor {
            writes.push((GOVERNOR, target.governor.clone()));
        }
        writes.extend(target.speed.filter(|_| self != target).map(|it| (SPEED, it.to_string())));
        writes
    }
}

/// The capabilities of a cpufreq policy, and its setting before any step changed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub(super) original: Setting,
    governors: Vec<String>,
    /// Ascending, kHz.
    frequencies: Vec<u32>,
}

impl Policy {
    /// The files that [`Self::parse`] uses.
    pub const FILES: [&str; 6] = [GOVERNOR, MIN, MAX, SPEED, GOVERNORS, FREQUENCIES];

    /// Parses the contents of [`Self::FILES`]; `None` if the governor or a limit is missing.
    pub fn parse(files: &BTreeMap<&str, String>) -> Option<Self> {
        let words = |file: &str| files.get(file).map_or("", String::as_str).split_whitespace();
        let number = |file: &str| words(file).next()?.parse::<u32>().ok();
        let (governor, min, max) = (words(GOVERNOR).next()?, number(MIN)?, number(MAX)?);
        let mut frequencies: Vec<u32> = words(FREQUENCIES).flat_map(str::parse).collect();
        if frequencies.is_empty() {
            let interval = max.checked_sub(min)? / INTERVALS;
            frequencies.extend((0..INTERVALS).map(|index| min + index * interval).chain([max]));
        }
        frequencies.sort_unstable();
        let speed = number(SPEED).filter(|_| governor == USERSPACE);
        Some(Self {
            original: Setting { governor: governor.to_owned(), min, max, speed },
            governors: words(GOVERNORS).map(str::to_owned).collect(),
            frequencies,
        })
    }

    /// Returns the available frequency for a requested one, which is rounded up if possible.
    fn frequency(&self, requested: u32) -> Option<u32> {
        let last = self.frequencies.len().checked_sub(1)?;
        let index = match requested {
            LOW => 0,
            MEDIUM => last / 2,
            HIGH_MINUS_ONE => last.saturating_sub(1),
            HIGH => last,
            khz => self.frequencies.partition_point(|available| *available < khz).min(last),
        };
        self.frequencies.get(index).copied()
    }

    /// Returns the setting for a request. A single frequency sets both limits, so it also holds
    /// under drivers without the `userspace` governor.
    pub(super) fn setting(&self, request: &Request) -> Setting {
        let mut setting = self.original.clone();
        if let Some(governor) = request.governor.as_ref().filter(|it| self.governors.contains(it)) {
            setting.governor.clone_from(governor);
        }
        if let Some(max) = request.max.and_then(|max| self.frequency(max)) {
            let min = request.min.and_then(|min| self.frequency(min)).unwrap_or(max);
            (setting.min, setting.max, setting.speed) = (min.min(max), max, Some(max));
        }
        setting.speed = setting.speed.filter(|_| setting.governor == USERSPACE);
        setting
    }

    /// Describes the parts of a request that this policy cannot meet.
    pub(super) fn problems(&self, request: &Request) -> Vec<String> {
        let range = self.frequency(LOW)..=self.frequency(HIGH);
        let numbers = [request.min, request.max].into_iter().flatten().filter(|khz| *khz < LOW);
        let rounded = numbers.filter(|khz| !range.contains(&Some(*khz))).filter_map(|khz| {
            Some(format!("{khz} kHz is out of range; using {} kHz", self.frequency(khz)?))
        });
        let is_fixed = request.min.is_none() && request.max.is_some();
        let missing =
            request.governor.iter().filter(|it| !is_fixed && !self.governors.contains(it));
        rounded.chain(missing.map(|name| format!("this node has no {name} governor"))).collect()
    }
}
