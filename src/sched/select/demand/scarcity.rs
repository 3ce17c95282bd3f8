//! Finds the resources for lack of which a demand does not fit on a set of nodes.

use std::cmp::Reverse;

use flurm_model::shape::allocation::{Candidate, MemoryNeed};
use flurm_model::{Features, Limit};

use super::Demand;
use crate::NodeView;
use crate::select::place::place;
use crate::select::shortage::{Extent, Resource, Shortage};

/// The needed and available amounts of one resource on one node.
struct Offer<'n> {
    node: &'n NodeView,
    needed: u64,
    free: u64,
}

impl Demand {
    /// Returns what the demand lacks on `candidates`; empty if it fits.
    pub(crate) fn shortages(&self, nodes: &[NodeView], candidates: &[usize]) -> Vec<Shortage> {
        let mut open: Vec<&NodeView> = candidates.iter().map(|at| &nodes[*at]).collect();
        if let Some(shortage) = self.narrow(&mut open) {
            return vec![shortage];
        }
        let least = self.units_least();
        let least_on = |node: &NodeView| self.needs.least_on(&self.idle(node), least);
        let cpus = |node: &NodeView| least_on(node).0;
        let all_cpus = if self.needs.overcommit { 0 } else { self.needs.cpus };
        let mut found = Vec::new();
        found.extend(self.short_of(Resource::Cpus, &open, all_cpus, |node| {
            let free = if node.whole_node_taken { 0 } else { self.cpus_free(node, self.rows) };
            (cpus(node), free.into())
        }));
        if let (Limit::Max(most), true) = (self.cpus_per_node_max, found.is_empty()) {
            found.extend(self.short_of(Resource::PartitionCpus(most), &open, all_cpus, |node| {
                let taken = self.taken.get(&node.name).copied().unwrap_or(0);
                (cpus(node), most.saturating_sub(taken).min(self.cpus_free(node, self.rows)).into())
            }));
        }
        let all_memory = match self.needs.memory {
            MemoryNeed::PerCpu(each) if self.needs.select.memory => each.saturating_mul(all_cpus),
            _ => 0,
        };
        found.extend(self.short_of(Resource::Memory, &open, all_memory, |node| {
            let needed = least_on(node).1;
            (needed, node.memory_mb.saturating_sub(node.memory_used_mb))
        }));
        for request in &self.needs.gres {
            let kind = request.kind.as_ref().map(|kind| format!(":{kind}")).unwrap_or_default();
            let resource = Resource::Gres(format!("{}{kind}", request.name));
            let all = request.per_job;
            let offer = |node: &NodeView| {
                (self.needs.units_least(request, least), self.gres_offered(node, request))
            };
            found.extend(self.short_of(resource, &open, all, offer));
        }
        if found.is_empty() && place(self, nodes, candidates).is_none() {
            found.push(self.short_in_combination(&open));
        }
        found
    }

    /// Removes the nodes that cannot take the job whatever is free on them, one requirement at a
    /// time. Returns the requirement that leaves too few.
    fn narrow(&self, open: &mut Vec<&NodeView>) -> Option<Shortage> {
        let wanted = u64::from(self.nodes_min).max(self.required.len() as u64);
        let only_required = self.required.len() as u64 >= u64::from(self.nodes_max);
        open.retain(|node| {
            !self.excluded.contains(&node.name)
                && (self.candidates.is_empty() || self.candidates.contains(&node.name))
                && (!only_required || self.required.contains(&node.name))
        });
        let required = |open: &[&NodeView]| {
            open.iter().filter(|node| self.required.contains(&node.name)).count() as u64
        };
        let needed = self.required.len() as u64;
        if required(open) < needed {
            return Some(Shortage::total(Resource::RequiredNodes, needed, required(open)));
        }
        let keep = |open: &mut Vec<&NodeView>, resource, fits: &dyn Fn(&NodeView) -> bool| {
            open.retain(|node| fits(node));
            let counts = [(wanted, open.len() as u64), (needed, required(open))];
            let short = counts.into_iter().find(|(needed, left)| left < needed);
            short.map(|(needed, left)| Shortage::total(resource, needed, left))
        };
        let features = |node: &NodeView| {
            self.constraint.each.as_ref().is_none_or(|each| each.met_by(&node.features))
        };
        let disk = |node: &NodeView| (self.tmp_disk_mb.into(), node.tmp_disk_mb.into());
        let admits = |node: &NodeView| {
            self.user.is_none_or(|who| node.jobs == 0 || node.tenants.admit(who, self.user_only))
        };
        keep(open, Resource::Nodes, &|_| true)
            .or_else(|| {
                let short = keep(open, Resource::Nodes, &features)?;
                Some(Shortage { resource: Resource::Features(self.constraint_text()), ..short })
            })
            .or_else(|| self.short_of(Resource::TmpDisk, open, 0, disk))
            .or_else(|| keep(open, Resource::Geometry, &|node| self.suits(node)))
            .or_else(|| {
                keep(open, Resource::IdleNodes, &|node| !self.needs.whole_node || node.jobs == 0)
            })
            .or_else(|| keep(open, Resource::UserNodes, &admits))
    }

    /// The features that each node must have, in the syntax of `--constraint`.
    fn constraint_text(&self) -> String {
        fn text(features: &Features, within: char) -> String {
            let (left, operator, right) = match features {
                Features::One(name) => return name.clone(),
                Features::Both(left, right) => (left, '&', right),
                Features::Either(left, right) => (left, '|', right),
            };
            let joined = format!("{}{operator}{}", text(left, operator), text(right, operator));
            if within == ' ' || within == operator { joined } else { format!("({joined})") }
        }
        self.constraint.each.as_ref().map(|each| text(each, ' ')).unwrap_or_default()
    }

    /// Whether the job could use the idle node.
    pub(crate) fn is_helped_by(&self, node: &NodeView) -> bool {
        let is_wanted = (self.required.len() as u64) < u64::from(self.nodes_max);
        self.required.contains(&node.name) || is_wanted && self.units_on(node) >= self.units_least()
    }

    /// The fewest units that a node of the job gets.
    fn units_least(&self) -> u32 {
        let each = u32::try_from(self.needs.tasks_per_node).unwrap_or(u32::MAX);
        if self.nodes_max == 1 { self.units } else { each.clamp(1, self.units) }
    }

    fn idle(&self, node: &NodeView) -> Candidate {
        Candidate::new(node.core_map(), self.cpus_all(node), node.memory_mb)
    }

    /// Checks one resource on each node and in total. `offer` gives the least that the job needs on
    /// a node, and what is free there.
    fn short_of(
        &self,
        resource: Resource,
        open: &[&NodeView],
        total: u64,
        offer: impl Fn(&NodeView) -> (u64, u64),
    ) -> Option<Shortage> {
        let of = |node| {
            let (needed, free) = offer(node);
            Offer { node, needed, free }
        };
        let mut offers: Vec<Offer<'_>> = open.iter().copied().map(of).collect();
        offers.sort_by_key(|one| Reverse(one.free));
        let idle_only = self.needs.whole_node && resource != Resource::TmpDisk;
        let on = |one: &Offer<'_>, extent| Shortage {
            resource: resource.clone(),
            needed: one.needed,
            available: one.free,
            extent,
            node: Some(one.node.name.clone()),
            idle_only,
        };
        let short = || offers.iter().filter(|one| one.free < one.needed);
        if let Some(one) = short().find(|one| self.required.contains(&one.node.name)) {
            return Some(on(one, Extent::RequiredNode));
        }
        let sufficient = u32::try_from(offers.len() - short().count()).unwrap_or(u32::MAX);
        let is_bounded = (self.nodes_max as usize) < offers.len();
        let best = offers.iter().take(self.nodes_max as usize);
        let available = best.map(|one| one.free).fold(0, u64::saturating_add);
        // If the job may spread over nodes, the total says more than its share of one node.
        let spreads = self.nodes_max > 1 && short().all(|one| one.needed < total);
        if sufficient < self.nodes_min && !(spreads && available < total && self.nodes_min == 1) {
            return Some(on(
                short().next()?,
                Extent::PerNode { nodes: self.nodes_min, sufficient },
            ));
        }
        let best = offers.first().filter(|_| self.nodes_max == 1);
        (available < total).then(|| Shortage {
            extent: Extent::Total(Some(self.nodes_max).filter(|most| is_bounded || *most == 1)),
            node: best.map(|one| one.node.name.clone()),
            idle_only,
            ..Shortage::total(resource.clone(), total, available)
        })
    }

    /// Describes a demand that does not fit although no single resource is short.
    fn short_in_combination(&self, open: &[&NodeView]) -> Shortage {
        let mut rooms: Vec<u64> = open.iter().map(|node| self.units_on(node).into()).collect();
        rooms.retain(|units| *units > 0);
        rooms.sort_unstable_by_key(|units| Reverse(*units));
        let (needed, nodes) = (u64::from(self.units), rooms.len() as u64);
        let fit: u64 = rooms.iter().take(self.nodes_max as usize).sum();
        if fit < needed {
            return Shortage::total(Resource::Tasks, needed, fit);
        }
        if nodes < u64::from(self.nodes_min) {
            return Shortage::total(Resource::Nodes, self.nodes_min.into(), nodes);
        }
        let rules = [
            (
                !self.constraint.counts.is_empty() || !self.constraint.same.is_empty(),
                "--constraint",
            ),
            (self.contiguous, "--contiguous"),
            (self.near.as_ref().is_some_and(|near| near.segment > 0), "--segment"),
            (self.switches_max.is_some(), "--switches"),
            (self.near.is_some(), "the network topology"),
            (!self.required.is_empty(), "--nodelist"),
        ];
        let rule = rules.into_iter().find(|(applies, _)| *applies);
        let rule = rule.map_or("the requested distribution of tasks and GRES", |(_, rule)| rule);
        Shortage::total(Resource::Layout(rule), needed, fit)
    }
}
