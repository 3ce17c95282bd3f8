//! Dependencies below cluster version 22, where a condition on a task stands for its whole array.

use std::collections::BTreeSet;

use flurm_base::JobId;

use crate::cluster::apply::Context;
use crate::job::dependency::dependents::DEPTH_MAX;
use crate::{
    CLUSTER_VERSION_FEDERATION, Cluster, Dependencies, DependencyKind, DependencyState,
    DependencyTasks, JobBase, Refusal,
};

pub(crate) fn read_dependencies(
    cluster: &Cluster,
    id: Option<JobId>,
    release: u16,
    depends: Dependencies,
) -> Result<Option<Dependencies>, Refusal> {
    for one in &depends.list {
        let is_known = cluster.job(one.job).is_some() || cluster.array_index(one.job).is_some();
        let is_unknown = || !is_known && cluster.version() >= CLUSTER_VERSION_FEDERATION;
        cluster.check_condition(id, release, one, (one.job, true), is_unknown)?;
    }
    cluster.check_cycle(id, &depends)?;
    Ok(Some(depends))
}

/// The search also follows the dependencies of finished jobs.
pub(crate) fn reached(cluster: &Cluster, from: &Dependencies) -> (BTreeSet<(JobId, bool)>, u64) {
    let mut visited: BTreeSet<_> = from.list.iter().map(|one| (one.job, true)).collect();
    let (mut level, mut examined) = (Vec::from_iter(visited.iter().copied()), 0);
    for _ in 0..DEPTH_MAX {
        let lists = level.iter().filter_map(|(id, _)| cluster.job(*id)?.depends.as_ref());
        let named = lists.flat_map(|depends| &depends.list).inspect(|_| examined += 1);
        level = named.map(|one| (one.job, true)).filter(|id| visited.insert(*id)).collect();
    }
    flurm_base::work::count(examined);
    (visited, examined as u64)
}

pub(crate) fn evaluate_dependencies(cluster: &mut Cluster, cx: &mut Context<'_>, id: JobId) {
    cluster.split_corresponding(cx, id, false);
    let job = &cluster.jobs[&id];
    let Some(mut next) = job.depends.clone().filter(|_| job.base == JobBase::Pending) else {
        return;
    };
    let task = job.array.as_ref().and_then(|array| array.task);
    for one in next.list.iter_mut().filter(|one| one.state == DependencyState::Waits) {
        let mut named = one.clone();
        // A task does not fall back to the whole array, and inherits the failures seen so far.
        if one.kind == DependencyKind::AfterCorr && one.tasks == DependencyTasks::All {
            named.tasks = task.map_or(one.tasks, DependencyTasks::One);
        }
        (one.state, one.saw_failure) = cluster.state_of(job, &named);
    }
    cluster.store_conditions(cx, id, next, |eligible| eligible);
}
