//! A pass that decides only starts and preemption, for replays.
//!
//! A booking matters only to the later jobs that could start now. So the walk ends once none of those
//! that are left has enough CPUs, and a booking that begins after all of them would have ended is
//! made only if another overlaps it. The starts are those of a whole pass.

#[cfg(test)]
mod tests;

use flurm_base::{Span, Time};
use flurm_model::shape::allocation::cpus_least;
use flurm_model::{Chosen, LimitUsage};

use crate::backfill::plan::Backfill;
use crate::backfill::timeline::Timeline;
use crate::pass::queue::Entry;
use crate::pass::state::Pass;
use crate::{BackfillLimits, JobView, NodeView, PartitionView, Plan, Policy, Snapshot};

/// The free CPUs during a pass.
#[derive(Default)]
pub(super) struct FreeCpus {
    /// The number of starts and bookings that are included.
    version: Option<usize>,
    /// The nodes that have any.
    nodes: Vec<usize>,
    /// Times at which bookings fill nodes, each with the number of CPUs that stay free until then.
    steps: Vec<(Time, u64)>,
}

/// Memory that one pass leaves to the next, as long as only the use of the nodes changes.
#[derive(Default)]
pub(crate) struct Scratch {
    /// Must equal the snapshot's nodes. A pass changes only those that jobs start on or close.
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) timeline: Timeline,
}

/// Runs the pass. The plan has neither pending reasons nor expected starts.
pub(crate) fn plan_starts(
    snapshot: &Snapshot,
    scratch: &mut Scratch,
    ledger: Option<LimitUsage<'_>>,
    policy: &Policy,
) -> (Plan, Vec<Vec<Chosen>>) {
    let Scratch { nodes, timeline } = std::mem::take(scratch);
    let mut pass = Pass::on(nodes, snapshot, ledger, policy);
    if let Some(backfill) = &mut pass.backfill {
        backfill.spare = timeline;
    }
    pass.ends_early = only_free_cpus_count(snapshot);
    pass.omit_descriptions();
    pass.walk(Pass::visit);
    let again_at = pass.again_at(true);
    let timeline = pass.backfill.map(Backfill::into_timeline).unwrap_or_default();
    *scratch = Scratch { nodes: pass.nodes, timeline };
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
    /// Walks the entries up to the last that may still start.
    pub(super) fn walk_to_last_start(
        &mut self,
        entries: &[Entry<'a>],
        each: &mut impl FnMut(&mut Self, &'a JobView, &'a PartitionView),
    ) -> bool {
        let gap = |(job, partition): &Entry<'a>| self.gap_needed(job, partition);
        let (mut candidates, mut bookings) = (Vec::from_iter(entries.iter().map(gap).zip(0..)), 0);
        for (nth, &(job, partition)) in entries.iter().enumerate() {
            let mut is_out =
                |&(gap, at): &(Span, usize)| at < nth || self.lacks_cpus(entries[at].0, gap);
            while candidates.pop_if(|last| is_out(last)).is_some() {}
            let made = self.backfill.as_ref().map_or(0, Backfill::bookings_made);
            if std::mem::replace(&mut bookings, made) != made {
                candidates.retain(|&(gap, at)| at >= nth && !self.lacks_cpus(entries[at].0, gap));
                self.horizon = candidates.iter().map(|(gap, _)| self.snapshot.now + *gap).max();
            }
            if candidates.is_empty() {
                break;
            }
            let is_ignored = self.backfill.as_ref().is_some_and(|it| it.bookings_left() == 0)
                && self.policy.backfill == BackfillLimits::default()
                && self.only_books(job, partition)
                && self.lacks_cpus(job, self.gap_needed(job, partition));
            if !is_ignored && !self.step((job, partition), each) {
                return false;
            }
        }
        true
    }

    /// Whether a job that does not start affects others through its booking alone.
    pub(super) fn only_books(&self, job: &JobView, partition: &PartitionView) -> bool {
        self.is_behind(job, partition) && self.blocking.blocks(job, partition)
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
        let steps = &self.free_cpus.steps;
        let lasting = steps.get(steps.partition_point(|(until, _)| *until < end));
        lasting.map_or(0, |(_, cpus)| *cpus) < cpus_least(&job.spec).max(1)
    }

    fn count_free_cpus(&mut self, version: usize) {
        let FreeCpus { version: known, nodes, steps } = &mut self.free_cpus;
        if known.replace(version).is_none() {
            nodes.extend(0..self.nodes.len());
        }
        steps.clear();
        nodes.retain(|at| !self.nodes[*at].is_full(1));
        for at in nodes {
            let until = self.backfill.as_ref().map_or(Time::MAX, |it| it.open_until(*at));
            let cpus = u64::from(self.nodes[*at].cpus_free(1) + self.nodes[*at].cpus_kept);
            match steps.last_mut().filter(|(last, _)| *last == until) {
                Some((_, sum)) => *sum += cpus,
                None => steps.push((until, cpus)),
            }
        }
        steps.sort_unstable();
        (1..steps.len()).rev().for_each(|nth| steps[nth - 1].1 += steps[nth].1);
    }
}
