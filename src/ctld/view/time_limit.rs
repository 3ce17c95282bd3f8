//! The time limit in a job's record.

use flurm_model::{Job, Limit};

use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// As in Slurm, a job without a time limit shows `MaxTime` of the partition that is tried last.
    pub(super) fn listed_time_limit(&self, job: &Job) -> Limit {
        let is_open =
            job.spec.time_limit.is_none() && (job.partitions.len() > 1 || job.base.is_terminal());
        let last = self
            .cluster
            .partition(job.last_tried().0)
            .filter(|_| is_open && job.allocation.is_none());
        last.map_or(job.time_limit, |last| last.conf.time_max)
    }
}
