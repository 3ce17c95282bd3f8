//! A pass that decides only starts and preemption, for replays.
//!
//! A booking matters only to the later jobs that could start now. So the walk ends once none of those
//! that are left has enough CPUs, and it gives the same starts as a whole pass.

#[cfg(test)]
mod tests;

use flurm_base::{Span, Time};
use flurm_model::shape::allocation::cpus_least;
use flurm_model::{Chosen, LimitUsage};

use crate::pass::queue::Entry;
use crate::pass::state::Pass;
use crate::{JobView, NodeView, Plan, Policy, Snapshot};

/// The free CPUs during a pass.
#[derive(Default)]
pub(super) struct FreeCpus {
    /// The number of starts and bookings that are included.
    version: Option<usize>,
    /// The nodes that have any.
    nodes: Vec<usize>,
    /// Their number, by the time at which bookings fill their nodes.
    steps: Vec<(Time, u64)>,
}

/// Runs the pass on `nodes`, which must equal the snapshot's. It changes only those that jobs start
/// on or close. The plan has neither pending reasons nor expected starts.
pub(crate) fn plan_starts(
    snapshot: &Snapshot,
    nodes: &mut Vec<NodeView>,
    ledger: Option<LimitUsage<'_>>,
    policy: &Policy,
) -> (Plan, Vec<Vec<Chosen>>) {
    let mut pass = Pass::on(std::mem::take(nodes), snapshot, ledger, policy);
    pass.ends_early = only_free_cpus_count(snapshot);
    pass.omit_descriptions();
    pass.walk(Pass::visit);
    let again_at = pass.again_at(true);
    *nodes = pass.nodes;
    let plan = Plan { starts: pass.starts, preempt: pass.preempt, again_at, ..Plan::default() };
    (plan, pass.selected)
}

/// Whether jobs start only on free CPUs and for their whole limit, and no booking is ever moved.
fn only_free_cpus_count(snapshot: &Snapshot) -> bool {
    let is_plain = |job: &JobView| {
        job.partitions.len() == 1
            && job.elsewhere.is_empty()
            && job.het.is_none()
            && job.spec.time_min.is_none()
    };
    snapshot.room.ranks.is_off()
        && snapshot.reservations.is_empty()
        && snapshot.partitions.iter().all(|partition| partition.conf.rows_max() == 1)
        && snapshot.pending.iter().all(is_plain)
}

impl<'a> Pass<'a> {
    /// The entries up to the last that may still start.
    pub(super) fn relevant<'e>(&mut self, mut entries: &'e [Entry<'a>]) -> &'e [Entry<'a>] {
        while let Some(((job, partition), earlier)) = entries.split_last()
            && self.lacks_cpus(job, self.gap_needed(job, partition))
        {
            entries = earlier;
        }
        entries
    }

    /// Whether too few CPUs stay free for `length`. Always false unless the pass may end early.
    pub(super) fn lacks_cpus(&mut self, job: &JobView, length: Span) -> bool {
        if !self.ends_early {
            return false;
        }
        let version = self.starts.len() + self.backfill.as_ref().map_or(0, |it| it.bookings_made());
        if self.free_cpus.version != Some(version) {
            self.count_free_cpus(version);
        }
        let end = self.snapshot.now + length;
        let lasting = self.free_cpus.steps.iter().filter(|(until, _)| *until >= end);
        lasting.map(|(_, cpus)| cpus).sum::<u64>() < cpus_least(&job.spec).max(1)
    }

    fn count_free_cpus(&mut self, version: usize) {
        let FreeCpus { version: known, nodes, steps } = &mut self.free_cpus;
        if known.replace(version).is_none() {
            nodes.extend(0..self.nodes.len());
        }
        steps.clear();
        nodes.retain(|at| !self.nodes[*at].is_full(1));
        for at in nodes {
            let until = self.backfill.as_ref().map_or(Time(i64::MAX), |it| it.open_until(*at));
            let cpus = u64::from(self.nodes[*at].cpus_free(1) + self.nodes[*at].cpus_kept);
            match steps.last_mut().filter(|(last, _)| *last == until) {
                Some((_, sum)) => *sum += cpus,
                None => steps.push((until, cpus)),
            }
        }
    }
}
