//! Scheduling metrics: wait times, utilisation and fairness between users.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};

/// Input record for [`measure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedJob {
    /// Job owner.
    pub uid: u32,
    /// Eligible time.
    pub arrived: Time,
    /// Start time.
    pub started: Time,
    /// Run time.
    pub ran: Span,
    /// Allocated CPUs.
    pub cpus: u32,
}

/// Aggregate metrics of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct QueueMetrics {
    /// Jobs that ran.
    pub jobs: usize,
    /// Mean wait, seconds.
    pub wait_mean_s: f64,
    /// Median wait, seconds.
    pub wait_median_s: u64,
    /// 95th percentile wait, seconds.
    pub wait_95_s: u64,
    /// Maximum wait, seconds.
    pub wait_max_s: u64,
    /// Mean bounded slowdown: (wait + run time) / run time, with a divisor of at least ten seconds.
    pub slowdown_mean: f64,
    /// From the first arrival to the last end, seconds.
    pub span_s: u64,
    /// Fraction of CPU time allocated over that span, 0 to 1.
    pub utilisation: f64,
    /// Jain's index of the inverse mean slowdown per user: 1 if all are equal, lower otherwise.
    pub fairness: f64,
}

/// Lower bound on the slowdown divisor, so that very short jobs do not dominate.
const RUN_MIN_S: f64 = 10.0;

/// Computes the metrics of a workload on a cluster with `cpus` CPUs.
pub fn measure(served: &[CompletedJob], cpus: u64) -> QueueMetrics {
    let Some(first) = served.iter().map(|job| job.arrived).min() else {
        return QueueMetrics::default();
    };
    let last = served.iter().map(|job| job.started + job.ran).max().unwrap_or(first);
    let mut waits: Vec<u64> =
        served.iter().map(|job| job.started.since(job.arrived).as_secs()).collect();
    waits.sort_unstable();
    let span_s = last.since(first).as_secs();
    let used: f64 = served.iter().map(|job| f64::from(job.cpus) * job.ran.as_secs() as f64).sum();
    let given = cpus as f64 * span_s as f64;
    let mut users: BTreeMap<u32, (f64, u32)> = BTreeMap::new();
    for job in served {
        let (sum, count) = users.entry(job.uid).or_default();
        *sum += slowdown(job);
        *count += 1;
    }
    let speeds = users.values().map(|(sum, count)| f64::from(*count) / sum);
    QueueMetrics {
        jobs: served.len(),
        wait_mean_s: waits.iter().sum::<u64>() as f64 / served.len() as f64,
        wait_median_s: part(&waits, 50),
        wait_95_s: part(&waits, 95),
        wait_max_s: part(&waits, 100),
        slowdown_mean: served.iter().map(slowdown).sum::<f64>() / served.len() as f64,
        span_s,
        utilisation: if given > 0.0 { used / given } else { 0.0 },
        fairness: jain(&speeds.collect::<Vec<f64>>()),
    }
}

fn slowdown(job: &CompletedJob) -> f64 {
    let (wait, ran) = (job.started.since(job.arrived).as_secs() as f64, job.ran.as_secs() as f64);
    ((wait + ran) / ran.max(RUN_MIN_S)).max(1.0)
}

/// Nearest-rank percentile.
fn part(sorted: &[u64], percent: usize) -> u64 {
    let at = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(at).copied().unwrap_or(0)
}

/// Jain's fairness index: the square of the sum over the number times the sum of squares.
fn jain(values: &[f64]) -> f64 {
    let (sum, squares): (f64, f64) = values
        .iter()
        .fold((0.0, 0.0), |(sum, squares), value| (sum + value, squares + value * value));
    if squares > 0.0 { sum * sum / (values.len() as f64 * squares) } else { 1.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(uid: u32, arrived: i64, started: i64, ran: u64) -> CompletedJob {
        let (arrived, started) = (Time::from_secs(arrived), Time::from_secs(started));
        CompletedJob { uid, arrived, started, ran: Span::secs(ran), cpus: 2 }
    }

    #[test]
    fn waits_use_and_slowdown_are_counted_over_the_whole_time() {
        let found = measure(&[job(1, 0, 0, 100), job(1, 0, 100, 100)], 4);
        assert_eq!((found.jobs, found.span_s), (2, 200));
        assert_eq!((found.wait_median_s, found.wait_95_s, found.wait_max_s), (0, 100, 100));
        assert!((found.wait_mean_s - 50.0).abs() < 1e-9);
        assert!((found.utilisation - 0.5).abs() < 1e-9);
        assert!((found.slowdown_mean - 1.5).abs() < 1e-9);
        assert!((found.fairness - 1.0).abs() < 1e-9, "there is one user");
    }

    #[test]
    fn a_user_who_always_waits_makes_it_less_fair() {
        let even = measure(&[job(1, 0, 100, 100), job(2, 0, 100, 100)], 4);
        let uneven = measure(&[job(1, 0, 0, 100), job(2, 0, 900, 100)], 4);
        assert!((even.fairness - 1.0).abs() < 1e-9);
        assert!(uneven.fairness < 0.7, "{uneven:?}");
    }

    #[test]
    fn nothing_served_is_nothing_measured() {
        assert_eq!(measure(&[], 4), QueueMetrics::default());
    }
}
