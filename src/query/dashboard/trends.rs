//! Utilization and waits over time.

use std::collections::BTreeMap;

use flurm_base::Time;
use flurm_wire::dbd::{ClusterAccounting, JobCond, JobRecord};
use serde::Serialize;

use super::finished::{CPU, NO_TRUNCATION, is_gres};

const HOUR_S: i64 = 3_600;
/// slurmdb.h, `JOBCOND_FLAG_NO_STEP`.
const NO_STEPS: u32 = 1 << 1;

/// The last day, week or month, in intervals of equal length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Period {
    /// The start of the first interval.
    pub start: i64,
    /// The end of the current hour.
    pub end: i64,
    /// The length of an interval.
    pub step_s: i64,
}

impl Period {
    /// Returns the period `day`, `week` or `month` that includes `now`.
    pub fn parse(name: &str, now: Time) -> Option<Self> {
        let (intervals, hours) = match name {
            "day" => (24, 1),
            "week" => (28, 6),
            "month" => (30, 24),
            _ => return None,
        };
        let (end, step_s) = ((now.secs() / HOUR_S + 1) * HOUR_S, hours * HOUR_S);
        Some(Self { start: end - intervals * step_s, end, step_s })
    }

    /// The start of the interval that contains `time`.
    fn interval(self, time: i64) -> Option<i64> {
        (self.start..self.end).contains(&time).then(|| time - (time - self.start) % self.step_s)
    }
}

/// The averages over those hours of an interval that have been rolled up.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct UsagePoint {
    pub(super) time: i64,
    pub(super) cpus: f64,
    pub(super) cpus_allocated: f64,
    pub(super) cpus_down: f64,
    /// The CPUs that eligible jobs waited for.
    pub(super) cpus_pending: f64,
    pub(super) gpus: f64,
    pub(super) gpus_allocated: f64,
    gpus_down: f64,
}

/// Averages a cluster's hourly usage.
pub fn usage_points(records: &[ClusterAccounting], period: Period) -> Vec<UsagePoint> {
    let mut sums = BTreeMap::<i64, (UsagePoint, f64)>::new();
    for record in records {
        let Some(time) = period.interval(record.period_start.0) else { continue };
        let (sum, seconds) = sums.entry(time).or_default();
        let (allocated, down) =
            (record.alloc_secs as f64, record.down_secs as f64 + record.pdown_secs as f64);
        let total = allocated + down + record.idle_secs as f64 + record.plan_secs as f64;
        if record.tres_rec.id == CPU {
            *seconds += HOUR_S as f64;
            sum.cpus += total;
            sum.cpus_allocated += allocated;
            sum.cpus_down += down;
            // The wait that exceeds the idle time counts as overcommitted.
            sum.cpus_pending += record.plan_secs as f64 + record.over_secs as f64;
        } else if is_gres(&record.tres_rec, "gpu") {
            sum.gpus += total;
            sum.gpus_allocated += allocated;
            sum.gpus_down += down;
        }
    }
    let average = |(time, (sum, seconds)): (i64, (UsagePoint, f64))| UsagePoint {
        time,
        cpus: sum.cpus / seconds,
        cpus_allocated: sum.cpus_allocated / seconds,
        cpus_down: sum.cpus_down / seconds,
        cpus_pending: sum.cpus_pending / seconds,
        gpus: sum.gpus / seconds,
        gpus_allocated: sum.gpus_allocated / seconds,
        gpus_down: sum.gpus_down / seconds,
    };
    sums.into_iter().filter(|(_, (_, seconds))| *seconds > 0.0).map(average).collect()
}

/// The times from eligibility to the start, of the jobs that started in an interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct WaitPoint {
    pub(super) time: i64,
    pub(super) jobs: usize,
    pub(super) median_s: i64,
    /// The 90th percentile.
    pub(super) high_s: i64,
}

/// Selects, among others, the jobs that started in `period`.
pub fn started_query(cluster: &str, period: Period, uid: Option<u32>) -> JobCond {
    let cond = super::finished_query(cluster, period, uid);
    JobCond { flags: NO_TRUNCATION | NO_STEPS, state_list: None, ..cond }
}

/// Summarizes the reply to [`started_query`].
pub fn wait_points(jobs: &[JobRecord], period: Period) -> Vec<WaitPoint> {
    let mut waits = BTreeMap::<i64, Vec<i64>>::new();
    // A job that was cancelled while pending has a start time too.
    let has_run = |job: &&JobRecord| job.alloc_nodes > 0 && job.eligible.0 > 0;
    for job in jobs.iter().filter(has_run) {
        if let Some(time) = period.interval(job.start.0) {
            waits.entry(time).or_default().push(job.start.0.saturating_sub(job.eligible.0).max(0));
        }
    }
    let point = |(time, mut waits): (i64, Vec<i64>)| {
        waits.sort_unstable();
        let percentile = |percent: usize| waits[(waits.len() * percent).div_ceil(100) - 1];
        WaitPoint { time, jobs: waits.len(), median_s: percentile(50), high_s: percentile(90) }
    };
    waits.into_iter().map(point).collect()
}
