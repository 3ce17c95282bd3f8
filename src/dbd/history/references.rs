//! The entities of the catalog that job records refer to.

use flurm_store::{StoreError, Tx};

use super::codes::state;
use super::period::TIME_MAX;
use super::rows::{self, Job};

/// Number of records after which [`may_have_jobs`] stops reading.
const SEARCHED_JOBS_MAX: usize = 10_000;

/// The IDs in a job record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct References {
    pub(crate) job: u32,
    pub(crate) association: u32,
    pub(crate) qos: u32,
    pub(crate) wckey: u32,
}

impl References {
    const fn of(job: &Job) -> Self {
        Self { job: job.job_id, association: job.assoc_id, qos: job.qos_id, wckey: job.wckey_id }
    }
}

/// Returns the IDs in the records of pending, running and suspended jobs.
pub(crate) fn of_active_jobs(
    tx: &mut dyn Tx,
    cluster: &str,
) -> Result<Vec<References>, StoreError> {
    let mut active = Vec::new();
    rows::each(tx, [Job::unfinished(cluster)], |job: Job| {
        active.extend((job.state < state::COMPLETED).then(|| References::of(&job)));
    })?;
    Ok(active)
}

/// Returns whether `matches` accepts a job that existed at or after `since`, or there are too many
/// such jobs to search.
pub(crate) fn may_have_jobs(
    tx: &mut dyn Tx,
    cluster: &str,
    since: i64,
    matches: impl Fn(References) -> bool,
) -> Result<bool, StoreError> {
    let mut searched = 0;
    for mut range in Job::by_end(cluster).overlapping(since, TIME_MAX) {
        while !range.is_done() {
            let page: Vec<Job> = range.page(tx)?;
            searched += page.len();
            if searched > SEARCHED_JOBS_MAX || page.iter().map(References::of).any(&matches) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
