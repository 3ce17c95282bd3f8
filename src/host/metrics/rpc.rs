//! Latency of the RPCs that a daemon serves.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_wire::names;
use prometheus_client::metrics::counter::Counter;

use super::{Durations, LATENCY_BUCKETS, Page};

/// Maximum number of message types with a histogram of their own.
const TYPES_MAX: usize = 128;
/// The label of the remaining types, and of numbers that Slurm does not define.
const OTHER: &str = "other";

/// Histograms by message type. Only authenticated requests create one.
pub(crate) struct RpcMetrics {
    buckets: &'static [f64],
    by_type: Mutex<BTreeMap<u16, (&'static str, Durations)>>,
    other: Durations,
    auth_failures: Counter,
}

impl Default for RpcMetrics {
    fn default() -> Self {
        Self::new(LATENCY_BUCKETS)
    }
}

impl RpcMetrics {
    pub(crate) fn new(buckets: &'static [f64]) -> Self {
        let (by_type, auth_failures) = Default::default();
        Self { buckets, by_type, other: Durations::new(buckets), auth_failures }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u16, (&'static str, Durations)>> {
        self.by_type.lock()
    }

    pub(crate) fn observe(&self, msg_type: u16, took: Span) {
        let mut by_type = self.lock();
        if let Some((_, durations)) = by_type.get(&msg_type) {
            return durations.observe(took);
        }
        let Some(name) = name(msg_type).filter(|_| by_type.len() < TYPES_MAX) else {
            return self.other.observe(took);
        };
        let durations = Durations::new(self.buckets);
        durations.observe(took);
        by_type.insert(msg_type, (name, durations));
    }

    pub(crate) fn auth_failed(&self) {
        self.auth_failures.inc();
    }

    pub(crate) fn add_to(&self, page: &mut Page) {
        let by_type = self.lock();
        let named = by_type.values().map(|(name, durations)| (*name, durations));
        page.histograms(
            "flurm_rpc_duration_seconds",
            "Time from the arrival of an authenticated request until its reply is ready",
            "type",
            named.chain([(OTHER, &self.other)]),
        );
        page.counter(
            "flurm_rpc_auth_failures",
            "Requests whose credential could not be verified",
            self.auth_failures.get(),
        );
    }
}

fn name(msg_type: u16) -> Option<&'static str> {
    match msg_type {
        crate::dbd::SEQUENCED_BATCH => Some("FLURM_ACCOUNTING_BATCH"),
        _ => names::name(msg_type),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_number_is_counted_in_a_bounded_number_of_series() {
        let (metrics, mut page) = (RpcMetrics::default(), Page::default());
        (0..=u16::MAX).for_each(|msg_type| metrics.observe(msg_type, Span(1)));
        metrics.add_to(&mut page);
        let text = page.text();
        let counts = text.lines().filter(|line| line.contains("_seconds_count"));
        let counts: Vec<u64> =
            counts.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert_eq!((counts.len(), counts.iter().sum::<u64>()), (TYPES_MAX + 1, 1 << 16));
    }
}
