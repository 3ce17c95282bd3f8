//! Which waiting jobs are protected from later ones, and how if their start cannot be planned.

use std::collections::BTreeSet;

use flurm_base::{Span, Time};
use flurm_model::reservation_flags::{ANY_NODES, FLEX};
use flurm_model::{Cluster, Job, Limit, NodeName};

use crate::backfill::timeline::length;
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::{JobView, PartitionView};

impl Pass<'_> {
    /// Whether the job is old and important enough to delay others (`bf_min_age_reserve`,
    /// `bf_min_prio_reserve`, and `MinPrioThreshold`, which overrides the latter).
    pub(super) fn may_delay(&mut self, job: &JobView, partition: &PartitionView) -> bool {
        let (rules, name) = (&self.policy.booking, &partition.conf.name);
        let allows = |priority| {
            self.policy.cluster().is_none_or(|all| all.may_reserve(&job.spec, name, priority))
        };
        let nth = job.partitions.iter().position(|other| other == name);
        let priority = nth.and_then(|nth| job.priorities.get(nth)).unwrap_or(&job.priority);
        let is_high = *priority >= rules.priority_min;
        let has_threshold = || !allows(0) && allows(u32::MAX);
        let is_overridden = is_high != job.may_reserve && has_threshold();
        if !(if is_overridden { job.may_reserve } else { is_high }) {
            return false;
        }
        if rules.age_min == Span(0) {
            return true;
        }
        let eligible = self.policy.job(job.id).and_then(|record| record.eligible);
        let due = eligible.unwrap_or(job.submit) + rules.age_min;
        if due > self.snapshot.now {
            self.repeat_at(due);
        }
        due <= self.snapshot.now
    }

    /// How long the job's nodes must be free of bookings. As in Slurm, a minute suffices for a
    /// `NoReserve` QOS where preemption is on: such jobs are meant to be preempted.
    pub(super) fn gap_needed(&self, job: &JobView, partition: &PartitionView) -> Span {
        let is_standby = |cluster: &Cluster| {
            cluster.settings().preemption.mode.is_some()
                && !cluster.may_reserve(&job.spec, &partition.conf.name, u32::MAX)
        };
        match !job.may_reserve && self.policy.cluster().is_some_and(is_standby) {
            true => Span::secs(60),
            false => self.planned_length(job, partition),
        }
    }

    /// The longest that the job can hold its nodes.
    pub(super) fn full_length(&self, job: &JobView, partition: &PartitionView) -> Span {
        length(job.time_limit_in(partition), self.over(partition))
    }

    /// The time that a job's reservation has left, if it confines the job. Later bookings of its
    /// nodes must not keep the job out.
    pub(super) fn reserved_for(&self, job: &JobView) -> Option<Span> {
        let own = self.reservation(job).filter(|own| !own.has(FLEX | ANY_NODES))?;
        Some(own.end.since(self.snapshot.now)).filter(|left| left.0 > 0)
    }

    /// Protects a partition's first job from a stream of later jobs without a time limit.
    ///
    /// Such jobs leave no time for which to book it. Once only they are in its way, a node that
    /// becomes free waits for the next multiple of `bf_interval`, as it would for Slurm's backfill.
    pub(super) fn keep_freed_nodes(&mut self, job: &JobView, demand: &Demand, allowed: &[usize]) {
        let (now, interval) = (self.snapshot.now, self.policy.booking.interval);
        let Some(cluster) = self.policy.cluster().filter(|_| interval.0 > 0) else { return };
        let cycle = now - Span(now.since(Time::EPOCH).0 % interval.0);
        let is_freed = |at: &usize| {
            let node = &self.nodes[*at];
            let last_busy = || cluster.node(&node.name)?.last_busy;
            !node.is_full(1) && demand.suits(node) && last_busy() >= Some(cycle)
        };
        let freed: BTreeSet<usize> = allowed.iter().copied().filter(is_freed).collect();
        if freed.is_empty() {
            return;
        }
        let is_open = |at: &usize| !has_earlier_unlimited_job(cluster, &self.nodes[*at].name, job);
        let open: Vec<usize> = allowed.iter().copied().filter(is_open).collect();
        let Some(placed) = place(demand, self.vacant.of(self.snapshot), &open) else { return };
        self.reserved.extend(placed.iter().map(|(at, _)| *at).filter(|at| freed.contains(at)));
        self.candidates.clear();
        self.repeat_at(cycle + interval);
    }

    fn repeat_at(&mut self, at: Time) {
        self.again_at = Some(self.again_at.map_or(at, |known| known.min(at)));
    }
}

/// Whether a job without a known end, which was submitted before `waiting`, holds the node.
fn has_earlier_unlimited_job(cluster: &Cluster, node: &NodeName, waiting: &JobView) -> bool {
    let stays = |job: &Job| job.time_limit == Limit::Unlimited || job.gives_cpus_away();
    cluster.jobs_on(node).any(|job| job.submit <= waiting.submit && job.end.is_none() && stays(job))
}
