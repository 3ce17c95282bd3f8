//! How long each of a node's GPUs has been idle, on the node's monotonic clock.

use std::collections::BTreeMap;

use flurm_base::Span;

use super::GpuSample;

/// The unbroken series of idle samples of each measured GPU, by device file.
#[derive(Clone, Debug, Default)]
pub struct IdleTracker {
    /// The first sample of the series; `None` for a busy GPU.
    since: BTreeMap<String, Option<Span>>,
    last: Span,
    /// The time after `last` at which the samples are stale.
    gap_max: Span,
}

impl IdleTracker {
    /// Notes a sample. The next one is due after `interval`.
    pub fn record(&mut self, sample: &GpuSample, now: Span, interval: Span) {
        let mut earlier = std::mem::take(&mut self.since);
        if now - self.last > self.gap_max {
            earlier.clear();
        }
        for (file, device) in sample.devices.iter().filter(|(_, device)| device.is_measured) {
            let since = earlier.remove(file).flatten().unwrap_or(now);
            self.since.insert(file.clone(), (device.utilization == 0).then_some(since));
        }
        // The driver can take seconds to answer, but a missed sample breaks the series.
        (self.last, self.gap_max) = (now, interval + interval.max(Span::secs(5)));
    }

    /// How long a GPU was idle up to the last sample, and that sample's age; `None` if it is missing or stale.
    pub fn idleness(&self, file: &str, now: Span) -> Option<(Span, Span)> {
        let (since, age) = (self.since.get(file)?, now - self.last);
        (age <= self.gap_max).then(|| (since.map_or(Span(0), |since| self.last - since), age))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples the utilizations at the given seconds, and returns the idle seconds at `now`.
    fn idle_after(samples: &[(u64, &str)], now: u64) -> Option<u64> {
        let mut tracker = IdleTracker::default();
        for (at, percent) in samples {
            let sample = GpuSample::of_lines(&format!("gpu|a|{percent}|0|0|0"));
            tracker.record(&sample, Span::secs(*at), Span::secs(30));
        }
        tracker.idleness("a", Span::secs(now)).map(|(idle, _)| idle.as_secs())
    }

    #[test]
    fn only_an_unbroken_series_of_idle_samples_counts() {
        assert_eq!(idle_after(&[(0, "9"), (30, "0"), (60, "0"), (90, "0")], 100), Some(60));
        assert_eq!(idle_after(&[(0, "0"), (30, "1"), (60, "0"), (90, "0")], 100), Some(30));
        assert_eq!(idle_after(&[(0, "0"), (30, ""), (60, "0"), (90, "0")], 100), Some(30));
        assert_eq!(idle_after(&[(0, "0"), (61, "0"), (91, "0")], 100), Some(30));
        assert_eq!(idle_after(&[(0, "0"), (30, "0")], 91), None);
        assert_eq!(idle_after(&[(0, ""), (30, "")], 30), None);
    }
}
