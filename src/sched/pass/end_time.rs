//! `pack_by_end_time`: a job on part of one node joins the jobs that end at about the same time, so
//! that nodes become idle as a whole.

use flurm_base::{Span, Time};
use flurm_model::Job;

use crate::backfill::timeline::Placed;
use crate::pass::placement::NodeRequest;
use crate::pass::state::Pass;
use crate::select::place::units_at;

/// The number of nodes that are tried before the default choice stands.
const ATTEMPTS_MAX: usize = 8;
/// The end of a job without a time limit.
const NEVER: Time = Time::MAX;

impl<'a> Pass<'a> {
    /// Moves a job from the node of `placed` to the one of equal weight whose last job it outlasts
    /// least. Of those that it does not outlast, it takes the one that becomes idle first.
    pub(super) fn pack_by_end_time(
        &mut self,
        placed: Placed,
        request: NodeRequest<'a, '_>,
        length: Span,
    ) -> Placed {
        let NodeRequest { job, partition, demands, .. } = request;
        let ([(chosen, share)], [demand]) = (&placed[..], demands) else { return placed };
        if share.whole_node
            || share.shared
            || demand.near.is_some()
            || flurm_base::planted::is("sched_ignores_end_times")
        {
            return placed;
        }
        let is_shared = |at: &usize| {
            let node = &self.nodes[*at];
            node.jobs > 0
                && !node.is_full(1)
                && node.weight == self.nodes[*chosen].weight
                && units_at(demand, &self.nodes, *at) > 0
        };
        let shared: Vec<usize> = partition.nodes.iter().copied().filter(is_shared).collect();
        let mut order = Vec::from_iter(shared.into_iter().map(|at| (self.busy_until(at), at)));
        let end = self.snapshot.now + self.full_length(job, partition);
        order.sort_unstable_by_key(|(until, at)| (end.since(*until), until.since(end), *at));
        let mut best = order.into_iter().take(ATTEMPTS_MAX);
        best.find_map(|(_, at)| self.place_on(Some(at), request, length)).unwrap_or(placed)
    }

    /// When the last job on a node reaches its time limit.
    fn busy_until(&mut self, at: usize) -> Time {
        let (cluster, name, now) = (self.policy.cluster(), &self.nodes[at].name, self.snapshot.now);
        *self.busy_until.entry(at).or_insert_with(|| {
            let end = |job: &Job| job.end.or(job.time_limit_end()).unwrap_or(NEVER);
            cluster.into_iter().flat_map(|it| it.jobs_on(name)).map(end).fold(now, Time::max)
        })
    }

    /// Records that a node is busy for at least `length`.
    pub(super) fn extend_busy(&mut self, at: usize, length: Span) {
        let until = self.busy_until(at).max(self.snapshot.now + length);
        self.busy_until.insert(at, until);
    }
}
