//! One user's recent run times. Whatever is stored is computed in integers.

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use crate::{JobSpec, Limit};

/// The number of jobs that are remembered.
pub(super) const SAMPLES_MAX: usize = 32;
/// A limit of a year, which backfill gives to a job without one, says nothing about the job.
const UNLIMITED_MIN: u32 = 365 * 24 * 60;
/// A job displaces at most one part in this many of a [`Balance`].
const BALANCE_PARTS: u64 = 20;
/// The ratio of used to predicted time from which predictions are raised, by the fourth power of the excess.
const OVERRUN_TOLERATED: f64 = 1.7;
/// The weight of a sample with the job's time limit and size, and of one with only its limit.
const WEIGHTS: [u8; 2] = [16, 4];
/// The weight of a sample, relative to the next newer one.
const AGING: f64 = 0.9;

/// The time limit and size class by which a user's jobs are grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shape {
    limit_min: Option<u32>,
    /// The binary logarithm of the CPUs.
    size: u32,
}

impl Shape {
    pub(super) fn of(spec: &JobSpec, limit: Limit) -> Self {
        let limit_min = Some(limit.or(u32::MAX).max(1)).filter(|it| *it < UNLIMITED_MIN);
        Self { limit_min, size: spec.size.cpus_min.max(1).ilog2() }
    }

    fn limit_s(self) -> u32 {
        self.limit_min.map_or(u32::MAX, |minutes| minutes * 60)
    }

    /// The run time at which a job of this shape would use as much of its limit as a sample did.
    fn scale(self, (other, ran): (Self, u32)) -> u32 {
        let limits = self.limit_min.zip(other.limit_min);
        let scaled = limits.map_or(ran.into(), |(own, theirs)| {
            u64::from(ran) * u64::from(own) / u64::from(theirs)
        });
        u32::try_from(scaled).unwrap_or(u32::MAX).clamp(1, self.limit_s())
    }
}

/// Recent usage, and the part of it that lay within the estimates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Balance {
    used: u64,
    covered: u64,
}

impl Balance {
    fn add(&mut self, used: u64, covered: u64) {
        let kept = self.used - used.min(self.used / BALANCE_PARTS);
        let share = (u128::from(self.covered) * u128::from(kept)).checked_div(self.used.into());
        self.covered = u64::try_from(share.unwrap_or(0)).unwrap_or(kept).saturating_add(covered);
        self.used = kept.saturating_add(used);
    }

    fn overrun(self) -> f64 {
        self.used as f64 / self.covered.max(1) as f64
    }
}

/// The history of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UserHistory {
    /// Shapes and run times in seconds, oldest first.
    samples: Vec<(Shape, u32)>,
    /// In seconds and in CPU seconds, so that neither small nor large jobs hide the others' overruns.
    balances: [Balance; 2],
    pub(super) last_end: Time,
}

impl UserHistory {
    pub(super) fn add(&mut self, shape: Shape, ran: u32) {
        if self.samples.len() >= SAMPLES_MAX {
            self.samples.remove(0);
        }
        self.samples.push((shape, ran));
    }

    /// Compares an attempt's run time with the estimate that it started with.
    pub(super) fn settle(&mut self, shape: Shape, estimate: u32, ran: u32) {
        for (balance, shift) in self.balances.iter_mut().zip([0, shape.size]) {
            balance.add(u64::from(ran) << shift, u64::from(ran.min(estimate)) << shift);
        }
    }

    /// The moving average of the jobs of this shape. Without any, the mean of all samples, weighted
    /// by their CPU time so that dummies do not count.
    pub(super) fn estimate(&self, shape: Shape) -> Option<u32> {
        let alike = self.samples.iter().filter(|(other, _)| *other == shape);
        alike.map(|sample| shape.scale(*sample)).reduce(u32::midpoint).or_else(|| {
            let (mut sum, mut total) = (0, 0);
            for &(other, ran) in &self.samples {
                let similarity = if other.limit_min == shape.limit_min { WEIGHTS[0] } else { 1 };
                let weight = (u128::from(ran) << other.size) * u128::from(similarity);
                sum += weight * u128::from(shape.scale((other, ran)));
                total += weight;
            }
            u32::try_from(sum.checked_div(total)?).ok()
        })
    }

    /// The estimate, raised if the user's jobs keep outlasting theirs.
    pub(super) fn predict(&self, shape: Shape) -> Option<u32> {
        let [seconds, cpu_seconds] = self.balances.map(Balance::overrun);
        let excess = (seconds.max(cpu_seconds) / OVERRUN_TOLERATED).max(1.0);
        let factor = (excess * excess) * (excess * excess);
        // Enough dummies bring the estimate so close to zero that no factor would restore it.
        let floor = f64::from(shape.limit_s()) * (1.0 - 1.0 / factor) * (1.0 - 1.0 / factor);
        let raised = (f64::from(self.estimate(shape)?) * factor).max(floor);
        Some((raised as u32).min(shape.limit_s()))
    }

    /// The samples as run times of a job of this shape, with their weights.
    pub(super) fn distribution(&self, shape: Shape) -> impl Iterator<Item = (u32, f64)> {
        let ages = std::iter::successors(Some(1.0), |weight| Some(weight * AGING));
        self.samples.iter().rev().zip(ages).map(move |(&(other, ran), age)| {
            let similarity = match (other.limit_min == shape.limit_min, other.size == shape.size) {
                (true, true) => WEIGHTS[0],
                (true, false) => WEIGHTS[1],
                (false, _) => 1,
            };
            (shape.scale((other, ran)), age * f64::from(similarity))
        })
    }
}
