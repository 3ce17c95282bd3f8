//! Checks that a job with leases does not wait in the queue after a node failure.

use super::leased_jobs;
use crate::oracle::Oracle;
use crate::reference::job_state::PENDING;
use crate::world::act::{Act, Planned};
use crate::world::history::History;
use crate::world::{Nanos, SECOND};

const WAIT_MAX: Nanos = 15 * SECOND;

/// If the only fault is that one node loses power, a job with leases runs again within 15 s of its
/// requeue. Needs a spare node. Source: docs/guide/training-jobs.md.
pub(in crate::oracle) struct RestartsArePrompt;

impl Oracle for RestartsArePrompt {
    const NAME: &'static str = "restarts_are_prompt";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let faults = &history.evidence.faults[..];
        let applies = matches!(faults, [Planned { act: Act::Node { power: true, .. }, .. }]);
        for (job, _) in leased_jobs(history).filter(|_| applies) {
            let mut requeued = None;
            for (at, status) in history.evidence.states_of(job) {
                if let Some(wait) = requeued.map(|since| at - since).filter(|it| *it > WAIT_MAX) {
                    return Err((at, format!("job {job} waited {} s to restart", wait / SECOND)));
                }
                let is_requeued = status.base() == PENDING && status.restarts > 0;
                requeued = requeued.or(Some(at)).filter(|_| is_requeued);
            }
        }
        Ok(())
    }
}
