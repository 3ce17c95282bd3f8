//! The time limit in a job's record.

use flurm_model::{Hold, Job, Limit, Reason};

use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// As in Slurm, a job without a time limit shows `MaxTime` of the partition that is tried last.
    pub(super) fn listed_time_limit(&self, job: &Job) -> Limit {
        let is_open = job.spec.time_limit.is_none() && job.partitions.len() > 1;
        if !is_open || !job.is_startable() || job.hold != Hold::None {
            return job.time_limit;
        }
        let all =
            job.partitions.iter().filter_map(|name| Some(&self.cluster.partition(name)?.conf));
        let is_tried = job.eligible.is_some() && job.reason != Reason::BeginTime;
        let weighs = is_tried && self.calculator().rules().is_some_and(|rules| rules.partition > 0);
        let last = all.rev().min_by_key(|conf| {
            let there = Job { partition: conf.name.clone(), ..job.clone() };
            let is_skipped = is_tried && self.cluster.partition_reason(&there).is_some();
            (is_skipped, conf.priority_tier, weighs.then_some(conf.priority_job_factor))
        });
        last.map_or(job.time_limit, |conf| conf.time_max)
    }
}
