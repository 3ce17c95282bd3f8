//! Victim selection, with the results of `select/cons_tres` (slurm.conf(5), `PreemptParameters`).
//!
//! Candidates are removed in order until the job fits. The last one was needed, so it moves to the
//! front and the search repeats. The victims are the removed jobs on the selected nodes.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::Policy;
use crate::pass::budget::Effort;
use crate::preempt::victims::{ProjectedNodes, Victim};

/// Largest effective `reorder_count`.
const REORDERS_MAX: u32 = 100;

/// The search for the victims of one job.
pub(super) struct Selection<'s> {
    pub(super) policy: &'s Policy,
    pub(super) nodes: &'s mut ProjectedNodes,
    pub(super) snapshot: &'s crate::Snapshot,
    pub(super) request: &'s super::requests::PreemptRequest<'s>,
    pub(super) allowed: &'s [usize],
    /// Jobs that are already suspended, and cost nothing to preempt.
    pub(super) suspended: &'s [&'s Victim],
    /// Licenses that the victims must release.
    pub(super) missing: &'s [(String, u32)],
}

impl Selection<'_> {
    /// Returns the victims among `candidates`, or `None` if all of them do not suffice.
    pub(super) fn choose<'v>(mut self, candidates: &[&'v Victim]) -> Option<Vec<&'v Victim>> {
        let (rules, effort) = (self.policy.preemption, Effort::begin());
        let mut order = self.relevant(candidates, &self.allowed.iter().copied().collect());
        let reorders = rules.reorder_count.unwrap_or(1).min(REORDERS_MAX) as usize + 1;
        let reorders = reorders.min(order.len().checked_sub(1)?);
        let (mut count, mut selected) = self.shortest_prefix(&order)?;
        if flurm_base::planted::is("sched_preempts_every_candidate") {
            return Some(order);
        }
        // The victims so far suffice, so a costly search can stop making them fewer.
        for _ in (0..reorders).take_while(|_| !effort.exceeds(4)) {
            order[..count].rotate_right(1);
            if !rules.is_strict {
                order[1..count].sort_by_cached_key(|one| Reverse(overlap(one, &selected)));
            }
            (count, selected) = self.shortest_prefix(&order[..count])?;
        }
        let mut victims = self.relevant(&order[..count], &selected);
        // Only jobs whose cores are needed are suspended.
        for nth in (0..victims.len()).rev().take_while(|_| !effort.exceeds(4)) {
            if is_suspendable(victims[nth]) {
                let spared = victims.remove(nth);
                if self.nodes_without(&victims).is_none() {
                    victims.insert(nth, spared);
                }
            }
        }
        Some(victims).filter(|victims| !victims.is_empty())
    }

    /// The jobs that are on `nodes` or hold a missing license.
    fn relevant<'v>(&self, jobs: &[&'v Victim], nodes: &BTreeSet<usize>) -> Vec<&'v Victim> {
        let holds = |one: &Victim| self.missing.iter().any(|(name, _)| self.held(one, name) > 0);
        jobs.iter().copied().filter(|one| overlap(one, nodes) > 0 || holds(one)).collect()
    }

    /// How many jobs from the front of `order` must go, and the nodes that the job then gets.
    fn shortest_prefix(&mut self, order: &[&Victim]) -> Option<(usize, BTreeSet<usize>)> {
        let mut selected = self.nodes_without(order)?;
        let (mut least, mut most) = (1, order.len());
        while least < most {
            let middle = least + (most - least) / 2;
            match self.nodes_without(&order[..middle]) {
                Some(nodes) => (most, selected) = (middle, nodes),
                None => least = middle + 1,
            }
        }
        Some((most, selected))
    }

    /// The job's nodes if `victims` are preempted; `None` if it still cannot start.
    fn nodes_without(&mut self, victims: &[&Victim]) -> Option<BTreeSet<usize>> {
        let released = |name: &str| victims.iter().map(|one| self.held(one, name)).sum::<u64>();
        if self.missing.iter().any(|(name, count)| released(name) < u64::from(*count)) {
            return None;
        }
        let gone: Vec<&Victim> = self.suspended.iter().chain(victims).copied().collect();
        flurm_base::work::count(gone.len());
        let demands = self.request.demands_without(self.snapshot, victims);
        let placed = self.nodes.place_without(&demands, self.allowed, &gone)?;
        Some(placed.into_iter().map(|(at, _)| at).collect())
    }

    fn held(&self, victim: &Victim, name: &str) -> u64 {
        let held = released_licenses(self.policy, victim).iter().find(|(held, _)| held == name);
        held.map_or(0, |(_, count)| u64::from(*count))
    }
}

/// The licenses that preempting the job frees. A suspended job keeps them.
pub(super) fn released_licenses<'p>(policy: &'p Policy, victim: &Victim) -> &'p [(String, u32)] {
    let job = policy.job(victim.job).filter(|_| !is_suspendable(victim));
    job.map_or(&[], |job| &job.licenses)
}

fn is_suspendable(victim: &Victim) -> bool {
    victim.parts.iter().any(|part| part.stays)
}

fn overlap(victim: &Victim, nodes: &BTreeSet<usize>) -> usize {
    victim.parts.iter().filter(|part| nodes.contains(&part.node)).count()
}
