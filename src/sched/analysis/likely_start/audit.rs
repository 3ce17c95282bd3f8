//! Counts how often the bounds of forecasts hold, on a sample of the jobs that wait.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{Cluster, Hold};

use super::likely_start;
use crate::Plan;

/// The least time between two forecasts.
const PAUSE: Span = Span::secs(60);
/// The number of forecasts that are open at once.
const OPEN_MAX: usize = 256;

/// The open forecasts of a leader.
#[derive(Clone, Debug, Default)]
pub struct ForecastAudit {
    bounds: BTreeMap<JobId, (AttemptId, Time)>,
    last: Option<(Time, JobId)>,
}

impl ForecastAudit {
    /// Follows a full pass. Returns how many bounds have held since the last, and how many were missed.
    pub fn update(&mut self, cluster: &Cluster, now: Time, plan: &Plan) -> [u64; 2] {
        let mut counts = [0; 2];
        self.bounds.retain(|id, (attempt, latest)| {
            let job = cluster.job(*id).filter(|job| job.attempt == *attempt);
            // A job that was held or cancelled says nothing.
            let is_open = |job: &&flurm_model::Job| job.is_startable() && job.hold == Hold::None;
            let start = job.filter(|job| job.allocation.is_some()).and_then(|job| job.start);
            match (start, job.filter(is_open)) {
                (Some(start), _) => counts[usize::from(start > *latest)] += 1,
                (None, Some(_)) if now > *latest => counts[1] += 1,
                (None, Some(_)) => return true,
                (None, None) => {}
            }
            false
        });
        let is_due =
            self.last.is_none_or(|(at, _)| at + PAUSE <= now) && self.bounds.len() < OPEN_MAX;
        if let Some((id, planned)) = plan.planned.last_key_value().filter(|_| is_due)
            && self.last.is_none_or(|(_, last)| last != *id)
            && let Some(job) = cluster.job(*id)
        {
            self.last = Some((now, *id));
            if let Some(forecast) = likely_start(cluster, now, *id, Some(planned.start)) {
                self.bounds.entry(*id).or_insert((job.attempt, forecast.latest));
            }
        }
        counts
    }
}
