//! Accrue limits below cluster version 22: no place is kept, the partition's QOS counts too, and
//! every limit applies.

use flurm_base::{JobId, Time};

use crate::assoc::accrual::{Change, Taken};
use crate::sentinels::NOT_ACCRUING;
use crate::{Cluster, Job};

pub(crate) fn accrual_plan(cluster: &Cluster, now: Time) -> Vec<(JobId, Change)> {
    let waits = |job: &&Job| job.accrue == Some(NOT_ACCRUING);
    if !cluster.limits_accrual() {
        return cluster.pending().filter(waits).map(|job| (job.id, Change::Since(now))).collect();
    }
    let (mut jobs, mut taken, mut changes) = (cluster.eligible_jobs(now), Taken::default(), vec![]);
    jobs.sort_by_key(|job| (job.eligible, job.id));
    for job in jobs {
        flurm_base::work::tick();
        let groups = cluster.groups_under(job, &cluster.applicable_qos(&job.spec, &job.partition));
        let accrues = groups.iter().all(|(group, most)| most.is_none_or(|it| taken.of(group) < it));
        if accrues == waits(&job) {
            changes.push((job.id, Change::Since(if accrues { now } else { NOT_ACCRUING })));
        }
        taken.add(&groups, if accrues { job.tasks_waiting().max(1) } else { 0 });
    }
    changes
}

/// `ACCRUE_ALWAYS` does not lift the limits.
pub(crate) fn limits_accrual(cluster: &Cluster) -> bool {
    cluster.index.directory.limits_accrual
        && cluster.settings.accounting.enforce & crate::enforce::LIMITS != 0
}
