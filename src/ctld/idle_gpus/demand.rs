//! `OnlyIfNeeded`: whether a pending job waits for the GPUs of an idle one.

use flurm_model::shape::request::gres_requests;
use flurm_model::{Cluster, Command, Constraint, Job, NodeAllocation, Reason};

/// Most pending jobs with GPUs that are considered, by priority.
const WAITERS_MAX: usize = 1_000;

/// A pending job, with the types of GPU that it requests; `None` is any type.
struct Waiter<'a> {
    job: &'a Job,
    kinds: Vec<Option<String>>,
    constraint: Option<Constraint>,
}

/// Returns the command of the first job whose GPUs are needed. Jobs are ended one by one, each after the
/// last has left its nodes, because one may be enough.
pub(super) fn first_needed(cluster: &Cluster, due: Vec<(&Job, Command)>) -> Option<Command> {
    let was_ended = |job: &Job| cluster.idle_gpus(job).is_some_and(|finding| finding.is_enforced);
    if due.is_empty() || cluster.holding().any(was_ended) {
        return None;
    }
    // Otherwise two idle jobs would keep requeueing each other.
    let waits =
        |job: &&Job| matches!(job.reason, Reason::Resources | Reason::Priority) && !was_ended(job);
    let waiters: Vec<_> =
        cluster.pending().filter(waits).filter_map(Waiter::of).take(WAITERS_MAX).collect();
    let is_needed = |job: &Job| {
        let mut shares = job.allocation.iter().flat_map(|allocation| &allocation.shares);
        shares.any(|share| waiters.iter().any(|waiter| waiter.could_use(cluster, share)))
    };
    due.into_iter().find(|(job, _)| is_needed(job)).map(|(_, command)| command)
}

impl<'a> Waiter<'a> {
    fn of(job: &'a Job) -> Option<Self> {
        let gpus = gres_requests(&job.spec).into_iter().filter(|request| request.name == "gpu");
        let kinds: Vec<_> = gpus.map(|request| request.kind).collect();
        let constraint = || job.spec.features.as_deref().and_then(Constraint::parse);
        (!kinds.is_empty()).then(|| Self { job, kinds, constraint: constraint() })
    }

    fn could_use(&self, cluster: &Cluster, share: &NodeAllocation) -> bool {
        let Some(node) = cluster.node(&share.node).filter(|node| !node.is_barred()) else {
            return false;
        };
        let spec = &self.job.spec;
        let has_own_nodes = spec.nodes_required.len() >= spec.size.nodes_min as usize;
        // Counts of features can be met by other nodes of the job.
        let is_met =
            |it: &Constraint| it.nodes_counted() > 0 || it.met_by(&[node.features_active()]);
        let mut gpus = share.gres.iter().filter(|held| held.name == "gpu");
        self.job.partitions.iter().any(|partition| cluster.has_member(partition, node))
            && gpus.any(|held| self.kinds.iter().any(|kind| kind.is_none() || *kind == held.kind))
            && !spec.nodes_excluded.contains(&share.node)
            && (!has_own_nodes || spec.nodes_required.contains(&share.node))
            && self.constraint.as_ref().is_none_or(is_met)
    }
}
