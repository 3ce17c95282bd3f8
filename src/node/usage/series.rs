//! A job's use of CPUs, memory and GPUs on one node over time, in a bounded number of intervals.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{AttemptId, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::record;

const KIND: [u8; 6] = *b"FLMSER";
const FORMAT: u16 = 1;
/// Most intervals of a series. Beyond it, their length doubles.
const INTERVALS_MAX: usize = 240;

/// The use during an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Interval {
    sampled_ms: u64,
    cpu_ms: u64,
    /// The peak.
    memory_mb: u64,
    gpu_sampled_ms: u64,
    /// The time for which a kernel ran, summed over the GPUs.
    gpu_ms: u64,
}

impl Interval {
    fn add(&mut self, other: Self) {
        self.sampled_ms = self.sampled_ms.saturating_add(other.sampled_ms);
        self.cpu_ms = self.cpu_ms.saturating_add(other.cpu_ms);
        self.memory_mb = self.memory_mb.max(other.memory_mb);
        self.gpu_sampled_ms = self.gpu_sampled_ms.saturating_add(other.gpu_sampled_ms);
        self.gpu_ms = self.gpu_ms.saturating_add(other.gpu_ms);
    }
}

/// The use of one attempt. Intervals begin at multiples of their length, a power of two, so that those of
/// different nodes match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    job: JobId,
    attempt: AttemptId,
    length_s: u32,
    /// By their start, in Unix seconds.
    intervals: BTreeMap<i64, Interval>,
}

/// The use at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Point {
    /// Unix seconds.
    pub time: i64,
    /// The mean number of busy CPUs.
    pub cpus: f64,
    /// The peak of resident memory.
    pub memory_mb: u64,
    /// The mean number of busy GPUs; `None` if they were not measured.
    pub gpus: Option<f64>,
}

impl Series {
    /// An empty series.
    pub const fn new(job: JobId, attempt: AttemptId) -> Self {
        Self { job, attempt, length_s: 1, intervals: BTreeMap::new() }
    }

    /// The job and attempt.
    pub const fn subject(&self) -> (JobId, AttemptId) {
        (self.job, self.attempt)
    }

    /// The length of an interval. Sampling more often adds only to the peak of memory.
    pub const fn resolution(&self) -> Span {
        Span::secs(self.length_s as u64)
    }

    /// Adds a sample that covers the time `span` up to `now`. `gpu_percent` is 200 for two busy GPUs.
    pub fn add(
        &mut self,
        (now, span): (Time, Span),
        cpu_ms: u64,
        memory_mb: u64,
        gpu_percent: Option<u64>,
    ) {
        let sampled_ms = span.as_millis().max(1);
        let gpu_ms = gpu_percent.unwrap_or(0).saturating_mul(sampled_ms) / 100;
        let gpu_sampled_ms = gpu_percent.map_or(0, |_| sampled_ms);
        self.insert(now.secs(), Interval { sampled_ms, cpu_ms, memory_mb, gpu_sampled_ms, gpu_ms });
        while self.intervals.len() > INTERVALS_MAX {
            self.set_length(self.length_s.saturating_mul(2));
        }
    }

    fn insert(&mut self, time: i64, interval: Interval) {
        let start = time.saturating_sub(time.rem_euclid(self.length_s.max(1).into()));
        self.intervals.entry(start).or_default().add(interval);
    }

    fn set_length(&mut self, length_s: u32) {
        self.length_s = length_s;
        std::mem::take(&mut self.intervals)
            .into_iter()
            .for_each(|(time, it)| self.insert(time, it));
    }

    /// The time of its last interval's end.
    pub fn end(&self) -> Option<Time> {
        let (start, _) = self.intervals.last_key_value()?;
        Some(Time::from_secs(*start) + self.resolution())
    }

    /// The greatest use of memory, MB.
    pub fn memory_peak_mb(&self) -> u64 {
        self.intervals.values().map(|interval| interval.memory_mb).max().unwrap_or(0)
    }

    /// Sums the series of a job's nodes. A node's last interval stands in for one that it has not sampled.
    pub fn sum(mut nodes: Vec<Self>) -> Vec<Point> {
        let mut length_s = nodes.iter().map(|series| series.length_s).max().unwrap_or(1).max(1);
        let times = loop {
            nodes.iter_mut().for_each(|series| series.set_length(length_s));
            let times: BTreeSet<i64> =
                nodes.iter().flat_map(|it| it.intervals.keys().copied()).collect();
            match length_s.checked_mul(2) {
                Some(longer) if times.len() > INTERVALS_MAX => length_s = longer,
                _ => break times,
            }
        };
        let point = |time: i64| {
            let mut point = Point { time, ..Point::default() };
            for (_, it) in
                nodes.iter().filter_map(|series| series.intervals.range(..=time).next_back())
            {
                point.cpus += it.cpu_ms as f64 / it.sampled_ms.max(1) as f64;
                point.memory_mb = point.memory_mb.saturating_add(it.memory_mb);
                if it.gpu_sampled_ms > 0 {
                    *point.gpus.get_or_insert(0.0) += it.gpu_ms as f64 / it.gpu_sampled_ms as f64;
                }
            }
            point
        };
        times.into_iter().map(point).collect()
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; `None` if it is corrupt or of another format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        record::decode(KIND, FORMAT, bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two busy CPUs and half a GPU, with one spike of memory.
    fn series(start: i64, seconds: i64, every: u64) -> Series {
        let mut series = Series::new(JobId(1), AttemptId(1));
        for time in (0..seconds).step_by(every as usize) {
            let when = (Time::from_secs(start + time), Span::secs(every));
            series.add(when, 2_000 * every, if time == 60 { 900 } else { 100 }, Some(50));
        }
        series
    }

    #[test]
    fn a_month_keeps_its_means_and_its_peak_in_a_few_kilobytes() {
        let series = series(1_800_000_000, 30 * 86_400, 30);
        let bytes = series.encode();
        assert!(bytes.len() < 12_000, "{}", bytes.len());
        let points = Series::sum(vec![Series::decode(&bytes).unwrap()]);
        assert!((120..=240).contains(&points.len()));
        assert!(points.iter().all(|point| (point.cpus, point.gpus) == (2.0, Some(0.5))));
        assert_eq!((points[0].memory_mb, points[1].memory_mb), (900, 100));
    }

    #[test]
    fn nodes_that_sample_at_different_times_add_up() {
        let points = Series::sum(vec![series(1_000, 800, 4), series(1_001, 800, 4)]);
        assert!(points.len() <= 240 && points[1..].iter().all(|point| point.cpus == 4.0));
    }
}
