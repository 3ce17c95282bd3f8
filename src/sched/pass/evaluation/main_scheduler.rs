//! Slurm's main scheduler, which tries jobs until one waits for resources in each partition.

use std::collections::BTreeSet;

use flurm_model::Reason;
use flurm_model::reservation_flags::{ANY_NODES, FLEX};

use super::Evaluator;
use super::queue::{Entry, is_partition_limit};
use super::selection::Failure;

/// The effects of the entries so far.
#[derive(Default)]
struct Walk<'a> {
    /// For each node, whether later jobs may use it.
    available: Vec<bool>,
    partitions: BTreeSet<&'a str>,
    reservations: BTreeSet<&'a str>,
}

impl Walk<'_> {
    fn withhold(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|at| self.available[*at] = false);
    }
}

impl<'a> Evaluator<'_, 'a> {
    pub(super) fn in_service(&self) -> Vec<bool> {
        self.pass.nodes.iter().map(|node| node.usable).collect()
    }

    /// A job with `BadConstraints` leaves the queue, for as long as it fits on no nodes.
    pub(super) fn keep_holds(&mut self) {
        for entry in self.entries {
            let traces = &self.jobs[entry.job];
            if traces.reason == Reason::BadConstraints
                && !traces.is_held
                && self.is_only_choice(entry)
                && self.test(entry, &entry.demand, &entry.partition.nodes).is_none()
            {
                self.enter(entry);
                self.jobs[entry.job].is_held = true;
            }
        }
        for traces in self.jobs.iter_mut().filter(|it| {
            !it.is_held && it.job.partitions.len() == 1 && it.reason == Reason::BadConstraints
        }) {
            traces.set(Reason::None);
        }
    }

    fn is_only_choice(&self, entry: &Entry<'_>) -> bool {
        entry.reservation.is_none() && self.jobs[entry.job].job.partitions.len() == 1
    }

    pub(super) fn run_main_scheduler(&mut self) {
        let mut walk = Walk { available: self.in_service(), ..Walk::default() };
        let mut rejected = None;
        for entry in self.build_queue(false) {
            if self.jobs[entry.job].is_held {
                continue;
            }
            self.enter(entry);
            if !rejected.is_some_and(|first| self.are_siblings(first, entry)) {
                rejected = self.jobs[entry.job].array().map(|_| entry).or(rejected);
                if !self.is_behind(entry, &mut walk)
                    && self.blocks_partition(entry, &mut walk)
                    && !walk.partitions.insert(entry.partition.conf.name.as_str())
                {
                    return;
                }
            }
            self.share_reason(entry, rejected);
        }
    }

    fn is_behind(&mut self, entry: &Entry<'a>, walk: &mut Walk<'a>) -> bool {
        let traces = &mut self.jobs[entry.job];
        match entry.reservation {
            Some(own) if walk.reservations.contains(own.name.as_str()) => {
                traces.set(Reason::Priority)
            }
            None if walk.partitions.contains(entry.partition.conf.name.as_str()) => {
                walk.withhold(&entry.partition.nodes);
                if matches!(traces.reason, Reason::None | Reason::Resources) {
                    traces.set(Reason::Priority);
                }
            }
            Some(_) | None => return false,
        }
        true
    }

    /// Tries a job, and withholds the nodes that it waits for.
    fn blocks_partition(&mut self, entry: &Entry<'a>, walk: &mut Walk<'a>) -> bool {
        let (members, nodes_min) =
            (&entry.partition.nodes, entry.view.spec.size.nodes_min as usize);
        let required = self.required(entry);
        if self.jobs[entry.job].reason.is_limit()
            && !self.meets_job_limits(entry, self.own_time_limit(entry))
        {
            return false;
        }
        let traces = &mut self.jobs[entry.job];
        if traces.reason == Reason::RequiredNodeNotAvailable
            && required.iter().any(|at| !walk.available[*at])
        {
            return false;
        }
        if members.iter().filter(|at| walk.available[**at]).count() < nodes_min {
            (traces.reason, traces.is_short_of_nodes) = (Reason::Resources, true);
            walk.withhold(members);
            return true;
        }
        let failure = self.select(entry, entry.view.requested_time(), &walk.available);
        match failure {
            Failure::Reservation => {
                walk.withhold(&self.positions(entry.reservation.iter().flat_map(|own| &own.nodes)))
            }
            Failure::Unsatisfiable if self.is_only_choice(entry) => {
                self.jobs[entry.job].set(Reason::BadConstraints);
                self.jobs[entry.job].is_held = true;
            }
            Failure::Unsatisfiable | Failure::Busy | Failure::Limit | Failure::Other => {}
        }
        if required.len() >= nodes_min.max(1) {
            walk.withhold(&required);
            return false;
        }
        let stops = failure == Failure::Limit && self.pass.policy.stops_at_limits;
        if failure != Failure::Busy && !stops {
            return false;
        }
        walk.reservations.extend(entry.reservation.map(|own| own.name.as_str()));
        if !entry.may_delay || entry.reservation.is_some_and(|own| !own.has(FLEX | ANY_NODES)) {
            return false;
        }
        // Jobs of other reservations may still follow.
        let spared = self.pass.snapshot.reservations.iter().filter(|_| entry.reservation.is_some());
        let spared = self.positions(spared.flat_map(|one| &one.nodes));
        walk.withhold(&Vec::from_iter(
            members.iter().copied().filter(|at| spared.binary_search(at).is_err()),
        ));
        true
    }

    /// A job with `--immediate` is never queued. It is tried once, if no other job goes first.
    pub(super) fn try_immediate_jobs(&mut self) {
        let by_job = self.entries.chunk_by(|one, next| one.job == next.job);
        for entries in by_job.filter(|entries| entries[0].view.spec.immediate) {
            if self.entries.iter().any(|other| self.outranks(other, entries)) {
                self.jobs[entries[0].job].set(Reason::Priority);
                continue;
            }
            for entry in entries.iter().filter(|it| !it.view.spec.requests.is_attracted()) {
                if self.refuses_at_once(entry) {
                    break;
                }
            }
        }
    }

    /// Only busy nodes or the partition's own rules lead to the next entry (`_select_nodes_base`).
    fn refuses_at_once(&mut self, entry: &Entry<'_>) -> bool {
        let is_admitted = self.meets_partition_limits(entry, false);
        let reject_reason = self.jobs[entry.job].reason;
        if !is_admitted && reject_reason != Reason::PartitionTimeLimit {
            return false;
        }
        let failure = self.select(entry, entry.view.requested_time(), &self.in_service());
        let traces = &mut self.jobs[entry.job];
        let is_final = match (failure, traces.reason) {
            (Failure::Limit, limit) => is_admitted || !limit.follows_selection(),
            (Failure::Other, Reason::Licenses) => is_admitted,
            (Failure::Other, Reason::RequiredNodeNotAvailable) => {
                let (now, conf) = (self.pass.snapshot.now, &entry.partition.conf);
                !self.cluster.is_cluster_reserved(now, &entry.view.spec, conf)
            }
            _ => false,
        };
        if !is_admitted && !is_final {
            traces.set(reject_reason);
        }
        is_final
    }

    /// Whether `other` competes with a job in any of its partitions, and wins (`_top_priority`).
    fn outranks(&self, other: &Entry<'_>, own: &[Entry<'_>]) -> bool {
        let Some(lowest) = own.iter().rfind(|it| !it.view.spec.requests.is_attracted()) else {
            return false;
        };
        let traces = &self.jobs[other.job];
        let is_stuck = traces.is_held
            || traces.reason.is_limit()
            || is_partition_limit(traces.reason)
            || traces.reason == Reason::RequiredNodeNotAvailable;
        let overlaps = || {
            let nodes: BTreeSet<_> = own.iter().flat_map(|it| &it.partition.nodes).collect();
            other.partition.nodes.iter().any(|at| nodes.contains(at))
        };
        !is_stuck
            && !other.view.spec.immediate
            && other.view.spec.requests.reservation == lowest.view.spec.requests.reservation
            && self.precedes(other, lowest)
            && overlaps()
    }
}
