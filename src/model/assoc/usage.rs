//! Accumulated usage with exponential decay.
//!
//! Usage halves every `PriorityDecayHalfLife`. There is no periodic decay pass: usage of finished
//! jobs is stored with a timestamp, and running jobs are added at query time. The arithmetic is
//! fixed-point, so every replica computes the same value.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::Amounts;

/// One, as a fixed-point number.
const ONE: u64 = 1 << 62;
/// The natural logarithm of two, in fixed point.
const LN_2: u64 = 0xb172_17f7_d1cf_79ab >> 2;
/// Terms of the exponential series; further terms are below the fixed-point precision.
const TERMS: u64 = 24;

fn times(one: u64, other: u64) -> u64 {
    let product = (u128::from(one) * u128::from(other)) >> 62;
    u64::try_from(product).expect("both are at most one")
}

/// `2^-exponent` in fixed point, for an exponent below one.
fn halved_by(exponent: u64) -> u64 {
    let power = times(exponent, LN_2);
    let mut sum = ONE;
    for term in (1..=TERMS).rev() {
        sum = ONE - times(power, sum) / term;
    }
    sum
}

/// The fixed-point fraction of usage that remains after `elapsed`.
fn decay_factor(elapsed: Span, half_life: Span) -> u64 {
    if half_life.0 == 0 {
        return ONE;
    }
    let halves = elapsed.0 / half_life.0;
    if halves >= 62 {
        return 0;
    }
    let rest = (u128::from(elapsed.0 % half_life.0) << 62) / u128::from(half_life.0);
    halved_by(u64::try_from(rest).expect("the remainder is below one")) >> halves
}

/// The decayed length of an interval at its end, in microseconds.
fn decayed_micros(elapsed: Span, half_life: Span) -> u64 {
    if half_life.0 == 0 {
        return elapsed.0;
    }
    let gone = u128::from(ONE - decay_factor(elapsed, half_life));
    let left = gone * u128::from(half_life.0) / u128::from(LN_2);
    u64::try_from(left).unwrap_or(u64::MAX)
}

/// `2^-exponent` for a non-negative exponent.
pub(crate) fn power_of_half(exponent: f64) -> f64 {
    if exponent.is_nan() || exponent >= 1_000.0 {
        return 0.0;
    }
    let whole = exponent.floor();
    let rest = ((exponent - whole) * ONE as f64) as u64;
    let mut power = halved_by(rest.min(ONE - 1)) as f64 / ONE as f64;
    for _ in 0..whole as u32 {
        power /= 2.0;
    }
    power
}

/// The bits of a finite `f64`. Its basic operations give the same result on every replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Real(u64);

impl Real {
    /// Negative values and NaN become zero.
    pub(crate) fn new(value: f64) -> Self {
        Self(if value > 0.0 { value.min(f64::MAX).to_bits() } else { 0 })
    }

    fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// TRES usage per second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rates {
    pub(crate) amounts: Amounts,
    /// `UsageFactor` of the QOS, in thousandths.
    pub(crate) factor: u64,
    /// The part of the billing below one, which counts for fair share but not as a TRES.
    pub(crate) fraction: Real,
}

/// Usage in TRES-milliseconds, decayed up to a timestamp.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    at: Time,
    billing: u64,
    cpus: u64,
    memory_mb: u64,
    nodes: u64,
    wall: u64,
    /// GRES and licenses.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    others: BTreeMap<String, u64>,
    /// The last reset by an administrator; running jobs count from then.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    reset: Time,
    /// Billing seconds from [`Rates::fraction`].
    #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
    fraction: Real,
}

impl Usage {
    /// The usage after a reset to `raw_s` billing seconds.
    pub(crate) fn starting(at: Time, raw_s: u64) -> Self {
        Self { at, reset: at, billing: raw_s.saturating_mul(1_000), ..Self::default() }
    }

    /// Usage that another controller has accumulated until `at`, including that of running jobs.
    /// `tres_s` has TRES-seconds by name. Its billing lacks the fractions that `raw_s` includes.
    pub fn imported(at: Time, raw_s: f64, wall_s: f64, tres_s: &[(String, f64)]) -> Self {
        let millis = |seconds: f64| (seconds * 1_000.0).round() as u64;
        let whole = tres_s.iter().find(|(name, _)| name == "billing").map_or(raw_s, |it| it.1);
        let (billing, wall) = (millis(whole.min(raw_s)), millis(wall_s));
        let fraction = Real::new(raw_s - billing as f64 / 1_000.0);
        let mut usage = Self { at, reset: at, billing, wall, fraction, ..Self::default() };
        for (name, seconds) in tres_s.iter().filter(|(_, seconds)| *seconds > 0.0) {
            match name.as_str() {
                "cpu" => usage.cpus = millis(*seconds),
                "mem" => usage.memory_mb = millis(*seconds),
                "node" => usage.nodes = millis(*seconds),
                "billing" => {}
                _ => _ = usage.others.insert(name.clone(), millis(*seconds)),
            }
        }
        usage
    }

    /// The time to which it is decayed.
    pub(crate) fn at(&self) -> Time {
        self.at
    }

    /// The time of the last reset.
    pub(crate) fn reset(&self) -> Time {
        self.reset
    }

    /// The difference, decayed to the later of the two timestamps.
    pub(crate) fn minus(&self, other: &Self, half_life: Span) -> Self {
        let at = self.at.max(other.at);
        let (mut one, other) = (self.decayed(at, half_life), other.decayed(at, half_life));
        for (name, used) in &mut one.others {
            *used = used.saturating_sub(other.others.get(name).copied().unwrap_or(0));
        }
        Self {
            billing: one.billing.saturating_sub(other.billing),
            fraction: Real::new(one.fraction.get() - other.fraction.get()),
            cpus: one.cpus.saturating_sub(other.cpus),
            memory_mb: one.memory_mb.saturating_sub(other.memory_mb),
            nodes: one.nodes.saturating_sub(other.nodes),
            wall: one.wall.saturating_sub(other.wall),
            ..one
        }
    }

    /// This usage decayed to `at`.
    pub(crate) fn decayed(&self, at: Time, half_life: Span) -> Self {
        if at <= self.at {
            return self.clone();
        }
        let left = decay_factor(at.since(self.at), half_life);
        let fade = |amount: u64| {
            let decayed = (u128::from(amount) * u128::from(left)) >> 62;
            u64::try_from(decayed).expect("decay never increases usage")
        };
        Self {
            at,
            reset: self.reset,
            billing: fade(self.billing),
            fraction: Real::new(self.fraction.get() * (left as f64 / ONE as f64)),
            cpus: fade(self.cpus),
            memory_mb: fade(self.memory_mb),
            nodes: fade(self.nodes),
            wall: fade(self.wall),
            others: self.others.iter().map(|(name, used)| (name.clone(), fade(*used))).collect(),
        }
    }

    /// The usage of a run from `start` to `end`, decayed to `end`.
    pub(crate) fn of_run(start: Time, end: Time, rates: &Rates, half_life: Span) -> Self {
        let micros = u128::from(decayed_micros(end.since(start), half_life));
        // Convert to milliseconds and scale by the factor, which is in thousandths.
        let millis = |rate: u64| {
            let amount = u128::from(rate) * micros / 1_000 * u128::from(rates.factor) / 1_000;
            u64::try_from(amount).unwrap_or(u64::MAX)
        };
        let amounts = &rates.amounts;
        let others = amounts.others.iter().map(|(name, rate)| (name.clone(), millis(*rate)));
        Self {
            at: end,
            reset: Time::default(),
            billing: millis(amounts.billing) / 1_000,
            fraction: Real::new(rates.fraction.get() * (millis(1) as f64 / 1_000.0)),
            cpus: millis(amounts.cpus),
            memory_mb: millis(amounts.memory_mb),
            nodes: millis(amounts.nodes),
            wall: millis(1),
            others: others.collect(),
        }
    }

    /// The sum, decayed to the later of the two timestamps.
    pub(crate) fn plus(&self, other: &Self, half_life: Span) -> Self {
        let at = self.at.max(other.at);
        let (one, other) = (self.decayed(at, half_life), other.decayed(at, half_life));
        let mut others = one.others;
        for (name, used) in other.others {
            let sum = others.entry(name).or_default();
            *sum = sum.saturating_add(used);
        }
        Self {
            others,
            at,
            reset: self.reset,
            billing: one.billing.saturating_add(other.billing),
            fraction: Real::new(one.fraction.get() + other.fraction.get()),
            cpus: one.cpus.saturating_add(other.cpus),
            memory_mb: one.memory_mb.saturating_add(other.memory_mb),
            nodes: one.nodes.saturating_add(other.nodes),
            wall: one.wall.saturating_add(other.wall),
        }
    }

    /// This usage, or zero if its timestamp is before `first`.
    pub(crate) fn since(&self, first: Time) -> Self {
        if self.at < first { Self::default() } else { self.clone() }
    }

    /// Whether the usage has decayed to zero.
    pub(crate) fn is_gone(&self) -> bool {
        self.billing == 0 && self.cpus == 0 && self.wall == 0
    }

    /// Billing units times seconds, as sshare shows it.
    pub fn raw_s(&self) -> f64 {
        self.billing as f64 / 1_000.0 + self.fraction.get()
    }

    /// TRES-seconds of `name`; zero for an untracked TRES.
    pub fn seconds(&self, name: &str) -> f64 {
        let millis = match name {
            "cpu" => self.cpus,
            "mem" => self.memory_mb,
            "node" => self.nodes,
            "billing" => self.billing,
            name => self.others.get(name).copied().unwrap_or(0),
        };
        millis as f64 / 1_000.0
    }

    /// Wall time in seconds.
    pub fn wall_s(&self) -> f64 {
        self.wall as f64 / 1_000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Span = Span::secs(86_400);

    fn one_cpu() -> Rates {
        let amounts = Amounts { billing: 1_000, cpus: 1, nodes: 1, ..Amounts::default() };
        Rates { amounts, factor: 1_000, ..Rates::default() }
    }

    fn at(seconds: i64) -> Time {
        Time::from_secs(seconds)
    }

    fn close(one: f64, other: f64) {
        assert!((one - other).abs() <= other.abs() * 1e-6 + 1e-3, "{one} and {other}");
    }

    #[test]
    fn half_is_left_after_a_half_life() {
        let run = Usage::of_run(at(0), at(1_000), &one_cpu(), Span(0));
        close(run.raw_s(), 1_000.0);
        close(run.decayed(at(1_000 + 86_400), DAY).raw_s(), 500.0);
        close(run.decayed(at(1_000 + 43_200), DAY).raw_s(), 707.106_781);
        assert!(run.decayed(at(100 * 86_400), DAY).is_gone());
        close(run.decayed(at(100 * 86_400), Span(0)).raw_s(), 1_000.0);
    }

    #[test]
    fn splitting_a_run_preserves_its_usage() {
        let whole = Usage::of_run(at(0), at(200_000), &one_cpu(), DAY);
        let first = Usage::of_run(at(0), at(77_777), &one_cpu(), DAY);
        let second = Usage::of_run(at(77_777), at(200_000), &one_cpu(), DAY);
        close(first.plus(&second, DAY).raw_s(), whole.raw_s());
        let exact = 86_400.0 / std::f64::consts::LN_2 * (1.0 - 2f64.powf(-200_000.0 / 86_400.0));
        close(whole.raw_s(), exact);
        let second = Usage::of_run(at(0), at(1), &one_cpu(), Span::secs(7 * 86_400));
        close(second.raw_s(), 1.0);
    }

    #[test]
    fn powers_of_a_half_are_right() {
        for exponent in [0.0, 0.25, 0.5, 1.0, 1.75, 10.3, 60.0] {
            close(power_of_half(exponent) * 1e6, 2f64.powf(-exponent) * 1e6);
        }
        assert_eq!(power_of_half(f64::INFINITY), 0.0);
    }
}
