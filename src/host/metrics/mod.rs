//! The Prometheus metrics and health probes that all daemons share.
//!
//! A daemon owns its counters and histograms. Each scrape builds a [`Page`] from them and from the
//! current state, so a series that no longer applies disappears, and the order is fixed.

mod page;
pub(crate) mod probe;
pub(crate) mod process;
mod rpc;

pub(crate) use page::Page;
pub(crate) use rpc::RpcMetrics;

use flurm_base::Span;
use prometheus_client::metrics::histogram::Histogram;

/// The path of every daemon's own metrics.
pub(crate) const PATH: &str = "/metrics/flurm";

/// Bucket bounds in seconds for the latency of a controller or an accounting daemon.
pub(crate) const LATENCY_BUCKETS: &[f64] =
    &[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
/// Fewer bounds for node daemons, whose series are multiplied by the number of nodes.
pub(crate) const COARSE_BUCKETS: &[f64] = &[0.001, 0.01, 0.1, 1.0, 10.0];

/// A histogram of durations. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Durations(Histogram);

impl Durations {
    pub(crate) fn new(buckets: &[f64]) -> Self {
        Self(Histogram::new(buckets.iter().copied()))
    }

    pub(crate) fn observe(&self, took: Span) {
        self.0.observe(took.duration().as_secs_f64());
    }
}

impl Default for Durations {
    fn default() -> Self {
        Self::new(LATENCY_BUCKETS)
    }
}
