//! Metrics of the scheduler, which runs only on the leader.

use flurm_ctld::SchedulerPass;
use prometheus_client::metrics::counter::Counter;

use crate::metrics::{Durations, Page};

/// Durations and results of scheduling passes.
#[derive(Default)]
pub(crate) struct SchedulerMetrics {
    /// Passes over the whole queue. They include backfill.
    full: Durations,
    /// Passes over the head of the queue.
    head: Durations,
    backfilled: Counter,
    /// Sampled forecasts whose bound held, and whose bound was missed.
    forecasts: [Counter; 2],
    /// Panics, whether or not a job explains them.
    pub(crate) failures: Counter,
}

impl SchedulerMetrics {
    /// Records a full pass, unless the queue was empty.
    pub(crate) fn full_pass(&self, pass: &SchedulerPass) {
        if pass.queue > 0 {
            self.full.observe(pass.took);
            self.backfilled.inc_by(pass.backfilled as u64);
        }
    }

    /// Records a head pass.
    pub(crate) fn head_pass(&self, pass: &SchedulerPass) {
        self.head.observe(pass.took);
        self.backfilled.inc_by(pass.backfilled as u64);
    }

    /// Records the result of [`flurm_sched::ForecastAudit::update`].
    pub(crate) fn audit(&self, counts: [u64; 2]) {
        self.forecasts.iter().zip(counts).for_each(|(counter, count)| _ = counter.inc_by(count));
    }

    pub(super) fn add_to(&self, page: &mut Page) {
        let passes = [("full", &self.full), ("head", &self.head)];
        let help = "Duration of a scheduling pass; a full pass includes backfill";
        page.histograms("flurm_scheduler_pass_duration_seconds", help, "pass", passes);
        let help = "Jobs started ahead of a job with a higher priority";
        page.counter("flurm_scheduler_backfilled_jobs", help, self.backfilled.get());
        let help = "Sampled start forecasts, by whether the job started within the 90 % bound";
        let counts = self.forecasts.iter().map(Counter::get);
        page.counters(
            "flurm_scheduler_forecasts",
            help,
            "bound",
            ["held", "missed"].into_iter().zip(counts),
        );
        let help = "Internal errors of the scheduler";
        page.counter("flurm_scheduler_failures", help, self.failures.get());
    }
}
