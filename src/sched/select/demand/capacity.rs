//! What a node has free for a demand, in the terms of [`flurm_model::shape::allocation`].

use std::borrow::Cow;

use flurm_base::BitSet;
use flurm_model::shape::allocation::{Candidate, cpus_offered};
use flurm_model::{Chosen, GresRequest, NodeRoom, is_shared_gres};

use super::Demand;
use crate::NodeView;

impl Demand {
    /// CPUs available to the job on the idle node.
    pub(super) fn cpus_all(&self, node: &NodeView) -> u32 {
        let kept = |cores: u16| u32::from(cores).saturating_mul(node.cpus_per_core);
        let all = node.cpus + node.cpus_kept;
        let all = self.cores_kept.map_or(node.cpus, |cores| all.saturating_sub(kept(cores)));
        all.saturating_sub(self.threads_kept)
    }

    /// CPUs currently available to the job on the node, if up to `rows` jobs may share each.
    #[inline]
    pub(super) fn cpus_free(&self, node: &NodeView, rows: u16) -> u32 {
        let free = match self.cores_kept {
            Some(_) if node.jobs == 0 => self.cpus_all(node),
            Some(_) | None => self
                .overlapping
                .as_ref()
                .map_or_else(|| node.cpus_free(rows), |jobs| jobs.cpus_free(node, rows)),
        };
        let restricted = u32::try_from(self.restricted_cores(node).len()).unwrap_or(u32::MAX);
        let free = free.saturating_sub(restricted.saturating_mul(node.cpus_per_core));
        match self.fences.get(&node.name) {
            // A partially reserved node cannot be allocated whole.
            Some(_) if self.needs.whole_node => 0,
            Some(fence) => fence.cpus(free, node.cpus_per_core),
            None => free,
        }
    }

    /// The free cores that `RestrictedCoresPerGPU` keeps for the GPUs of other jobs.
    #[inline]
    fn restricted_cores(&self, node: &NodeView) -> BitSet {
        let needs = &self.needs;
        let applies = needs.rules.restricts_cores && !needs.whole_node;
        let Some(room) = node.room.as_ref().filter(|_| applies) else { return BitSet::new() };
        let gpus = needs.gres.iter().map(|one| match one.name.as_str() {
            "gpu" => {
                let tasks = needs.tasks_per_node.max(needs.tasks.div_ceil(self.nodes_min.into()));
                let part = one.per_job.div_ceil(self.nodes_min.into());
                one.on_node(tasks.try_into().unwrap_or(u32::MAX)).max(part).max(1)
            }
            name if is_shared_gres(name) => u64::MAX,
            _ => 0,
        });
        room.cores_of_other_gpus(gpus.fold(0, u64::saturating_add))
    }

    /// Count of GRES entry `at` available to the job.
    fn gres_free(&self, node: &NodeView, at: usize) -> u64 {
        let free = node.gres_free(at);
        let fence = self.fences.get(&node.name).zip(node.gres_parts().get(at));
        fence.map_or(free, |(fence, part)| fence.gres(part, free))
    }

    /// Units of the node that are available for a request.
    pub(crate) fn gres_offered(&self, node: &NodeView, request: &GresRequest) -> u64 {
        let parts = node.gres_parts().iter().enumerate();
        let own = parts.filter(|(_, part)| request.is_met_by(&part.name, part.kind.as_deref()));
        own.map(|(at, _)| self.gres_free(node, at)).fold(0, u64::saturating_add)
    }

    /// The node's free amounts; `None` if other jobs exclude this one, or it lacks GRES.
    #[inline]
    pub(crate) fn candidate(&self, node: &NodeView, rows: u16) -> Option<Candidate> {
        let is_used = || node.jobs > 0 || node.gres_used.iter().any(|used| *used > 0);
        let has_other_tenant = |who| node.jobs > 0 && !node.tenants.admit(who, self.user_only);
        let lacks = |one: &GresRequest| self.gres_offered(node, one) < one.on_node(1).max(1);
        if node.whole_node_taken
            || ((self.needs.whole_node || self.changes(node)) && is_used())
            || self.user.is_some_and(has_other_tenant)
            || self.needs.gres.iter().any(lacks)
        {
            return None;
        }
        let mut candidate = Candidate::new(node.core_map(), node.cpus, node.memory_mb);
        if !flurm_base::planted::is("model_grants_more_than_a_node_has") {
            candidate.cpus_free = self.cpus_free(node, rows);
            candidate.memory_free_mb = node.memory_mb.saturating_sub(node.memory_used_mb);
        }
        let others = self.taken.get(&node.name).copied().unwrap_or(0);
        candidate.cpus_allowed = self.cpus_per_node_max.or(u32::MAX).saturating_sub(others);
        (candidate.index, candidate.weight) = (node.index, node.weight);
        candidate.weight |=
            if self.changes(node) { crate::snapshot::build::BOOT_WEIGHT } else { 0 };
        candidate.is_exact = node.room.is_some();
        (!self.needs.whole_node || candidate.cpus_free >= self.cpus_all(node)).then_some(candidate)
    }

    /// The node's free cores and devices, in agreement with [`Self::candidate`].
    pub(crate) fn room<'n>(&self, node: &'n NodeView, rows: u16) -> Cow<'n, NodeRoom> {
        let idle = || {
            let parts = node.gres.clone().unwrap_or_default();
            NodeRoom::idle(node.core_map(), parts, self.needs.select.unit, self.needs.rules)
        };
        let mut room = node.room.as_deref().map_or_else(|| Cow::Owned(idle()), Cow::Borrowed);
        if let Some(fence) = self.fences.get(&node.name) {
            fence.close(room.to_mut());
        }
        let cores = self.restricted_cores(node);
        if !cores.is_empty() {
            room.to_mut().take(&Chosen { cores, gres: Vec::new() });
        }
        let cpus = self.candidate(node, rows).map_or(0, |candidate| candidate.cpus_free);
        let (cores, gres) =
            (cpus.div_ceil(node.cpus_per_core.max(1)), |at| self.gres_free(node, at));
        if !room.has_counts(cores, gres) {
            room.to_mut().set_counts(cores, gres);
        }
        room
    }

    /// An upper bound on the job's CPUs on the node, from counts alone.
    pub(crate) fn cpus_on(&self, node: &NodeView) -> u32 {
        flurm_base::work::tick();
        let cpus = self.candidate(node, self.rows).map_or(0, |one| cpus_offered(&self.needs, &one));
        u32::try_from(cpus).unwrap_or(u32::MAX)
    }

    /// Like [`Self::cpus_on`], in tasks.
    pub(crate) fn units_on(&self, node: &NodeView) -> u32 {
        let by_gres = |one: &GresRequest| self.gres_offered(node, one).checked_div(one.per_task);
        let by_cpus = u64::from(self.cpus_on(node)) / self.needs.cpus_per_task;
        let units = self.needs.gres.iter().filter_map(by_gres).fold(by_cpus, u64::min);
        u32::try_from(units).unwrap_or(u32::MAX).min(self.units)
    }
}
