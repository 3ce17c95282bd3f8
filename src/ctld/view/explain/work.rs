//! The expensive part of an explanation, which runs on a copy of the state.

use std::collections::BTreeMap;

use flurm_base::JobId;
use flurm_model::{Job, Reason};
use flurm_sched::{Blocker, Diagnoser, Forecast, JobsAhead, Suggestion};

use super::{Explanation, JobExplanation};

/// An explanation in progress. [`Self::compute`] needs no access to the cluster.
pub struct ExplainWork {
    /// The result, without its jobs.
    pub(super) explanation: Explanation,
    pub(super) records: Vec<Record>,
    /// The blockers of each component, if the records belong to a hetjob.
    pub(super) components: BTreeMap<JobId, Vec<Blocker>>,
    /// `None` if no record is pending, and after [`Self::compute`].
    pub(super) diagnoser: Option<Diagnoser<'static>>,
}

/// One job record, with the scheduler's results.
pub(super) struct Record {
    pub(super) job: Job,
    pub(super) shown: JobExplanation,
    /// Tasks of the same record that start before the selected ones.
    pub(super) tasks_before: usize,
    /// `None` if the scheduler does not consider the job.
    pub(super) blockers: Option<Vec<Blocker>>,
    pub(super) ahead: JobsAhead,
    pub(super) suggestions: Vec<Suggestion>,
    pub(super) forecast: Option<Forecast>,
}

impl ExplainWork {
    /// Runs the scheduling passes.
    #[must_use]
    pub fn compute(mut self) -> Self {
        let Some(mut diagnoser) = self.diagnoser.take() else { return self };
        let het = self.records.first().and_then(|record| record.job.het.as_ref());
        let members = het.map(|het| het.members.clone()).unwrap_or_default();
        self.components =
            members.iter().filter_map(|id| Some((*id, diagnoser.blockers(*id)?))).collect();
        let is_whole = !members.is_empty() && self.components.len() == members.len();
        let each_fits = is_whole && self.components.values().all(Vec::is_empty);
        let joint = each_fits.then(|| diagnoser.joint_blocker(&members)).flatten();
        for record in self.records.iter_mut().filter(|record| record.shown.findings.is_empty()) {
            let id = record.job.id;
            record.blockers = self.components.get(&id).cloned().or_else(|| diagnoser.blockers(id));
            let Some(blockers) = &mut record.blockers else { continue };
            blockers.extend(joint.clone());
            record.ahead = diagnoser.ahead(id);
            record.suggestions = diagnoser.suggestions(id, blockers);
        }
        // A forecast is as expensive as all the rest, so only one record gets it.
        if let Some(record) = self.records.iter_mut().find(|record| record.needs_forecast()) {
            record.forecast = diagnoser.forecast(record.job.id);
        }
        self
    }
}

impl Record {
    /// Whether the start is unknown but predictable. The forecast ignores limits.
    fn needs_forecast(&self) -> bool {
        let passes = |one: &Blocker| {
            use Reason::{BeginTime, Licenses, RequiredNodeNotAvailable, Reservation, Resources};
            matches!(
                one.reason,
                BeginTime | Licenses | RequiredNodeNotAvailable | Reservation | Resources
            )
        };
        self.shown.expected_start.is_none()
            && self.blockers.as_ref().is_some_and(|blockers| blockers.iter().all(passes))
    }
}
