//! The hold on a pending job that makes the scheduler panic.

use flurm_base::{AttemptId, JobId};

use crate::cluster::apply::Context;
use crate::job::lifecycle::hold_for;
use crate::{Cluster, Event, Hold, Job, Reason, Reply};

impl Job {
    /// Whether it is held because the scheduler panicked on it. The scheduler does not read such a
    /// job until an operator releases it.
    pub fn is_quarantined(&self) -> bool {
        self.hold == Hold::Admin && self.reason == Reason::System
    }
}

fn hold(job: &mut Job) {
    hold_for(job, Reason::System, "scheduler failure held");
}

impl Cluster {
    /// Returns a version in which the scheduler skips those of `jobs` that are pending. It bypasses
    /// `apply` and the indexes, so no command may be applied to it.
    #[must_use]
    pub fn with_quarantined(&self, jobs: impl IntoIterator<Item = JobId>) -> Self {
        let mut version = self.clone();
        for id in jobs {
            if let Some(job) = version.jobs.get_mut(&id).filter(|job| job.is_startable()) {
                hold(job);
            }
        }
        version
    }

    pub(crate) fn quarantine(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
    ) -> Reply {
        if !self.jobs.get(&id).is_some_and(|job| job.attempt == attempt && job.is_startable()) {
            return Reply::Stale;
        }
        self.change_job(cx.at, id, |job, _| hold(job));
        cx.events.push(Event::JobChanged(id));
        Reply::Done
    }
}
