//! Checks that a job keeps its nodes while it waits for a replacement.

use super::leased_jobs;
use crate::oracle::Oracle;
use crate::reference::job_state::{PENDING, RUNNING};
use crate::world::history::History;
use crate::world::{Nanos, SECOND};

/// From the failure of a job with leases until its restart, or for `replacement_wait`, no job without
/// leases runs on its nodes. Needs such jobs to take whole nodes. Source: docs/guide/training-jobs.md.
pub(in crate::oracle) struct HealthyNodesAreKept;

impl Oracle for HealthyNodesAreKept {
    const NAME: &'static str = "healthy_nodes_are_kept";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let leased = Vec::from_iter(leased_jobs(history).map(|(job, _)| job));
        for (job, recovery) in leased_jobs(history) {
            let wait = (u64::from(recovery.replacement_wait_s) * SECOND)
                .saturating_sub(history.clocks_wrong);
            let (mut nodes, mut until) = (Vec::new(), None);
            for commit in &history.evidence.commits {
                for (id, status) in
                    commit.jobs.iter().filter_map(|(id, it)| Some((*id, it.as_ref()?)))
                {
                    let is_kept = until.is_some_and(|until| commit.at < until);
                    match status.base() {
                        RUNNING if id == job => (nodes, until) = (status.nodes(), None),
                        PENDING if id == job && !status.is_held => {
                            until.get_or_insert(commit.decided + wait);
                        }
                        _ if id == job => nodes.clear(),
                        _ if leased.contains(&id) => {}
                        RUNNING
                            if is_kept && status.nodes().iter().any(|it| nodes.contains(it)) =>
                        {
                            // The job itself may start later in the same commit.
                            let mut own = commit.jobs.iter().filter(|(id, _)| *id == job);
                            if !own
                                .any(|(_, it)| it.as_ref().is_some_and(|it| it.base() == RUNNING))
                            {
                                return Err((
                                    commit.at,
                                    format!("job {id} has taken a node of job {job}"),
                                ));
                            }
                        }
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }
}
