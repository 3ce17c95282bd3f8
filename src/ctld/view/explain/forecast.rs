//! Adds a likely start and its bound to an explanation.

use flurm_base::{JobId, Time};
use flurm_model::Cluster;
use serde::{Deserialize, Serialize};

use super::{Explanation, JobExplanation};

/// An [`Explanation`] with a forecast. Its JSON has the same fields, and two more for each job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forecasts {
    /// See [`Explanation::id`].
    pub id: String,
    /// The records.
    pub jobs: Vec<JobForecast>,
    /// See [`Explanation::omitted`].
    pub omitted: usize,
    /// See [`Explanation::not_pending`].
    pub not_pending: usize,
}

/// One record of [`Forecasts`]. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobForecast {
    /// Why it is pending.
    #[serde(flatten)]
    pub job: JobExplanation,
    /// The median start.
    pub likely_start: Option<i64>,
    /// The time by which nine such jobs in ten start.
    pub latest_start: Option<i64>,
}

impl From<Explanation> for Forecasts {
    fn from(Explanation { id, jobs, omitted, not_pending }: Explanation) -> Self {
        let plain = |job| JobForecast { job, likely_start: None, latest_start: None };
        Self { id, jobs: jobs.into_iter().map(plain).collect(), omitted, not_pending }
    }
}

impl Forecasts {
    /// Forecasts the first record that will start without anyone's doing.
    pub fn of(explanation: Explanation, cluster: &Cluster, now: Time) -> Self {
        let mut all = Self::from(explanation);
        let waits = |job: &JobExplanation| {
            job.pending
                && !job.findings.is_empty()
                && job.findings.iter().all(|it| !matches!(it.kind.as_str(), "hold" | "fence"))
        };
        if let Some(first) = all.jobs.iter_mut().find(|it| waits(&it.job)) {
            let planned = first.job.expected_start.map(Time::from_secs);
            let found = flurm_sched::likely_start(cluster, now, JobId(first.job.job_id), planned);
            first.likely_start = found.map(|it| it.likely.secs());
            first.latest_start = found.map(|it| it.latest.secs());
        }
        all
    }
}
