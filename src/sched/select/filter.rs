//! Restrictions of a job's nodes that a [`NodeView`] does not show: `State=EXTERNAL`, `--extra`,
//! changeable features and hierarchical resources.

use std::sync::Arc;

use flurm_base::BitSet;
use flurm_model::{JobSpec, LayerLimits};

use crate::backfill::timeline::Placed;
use crate::select::demand::Demand;
use crate::select::place::{place_unfiltered, units_at};
use crate::{NodeView, Snapshot};

/// Sets of nodes, by index.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Filter {
    /// `None` for all.
    allowed: Option<BitSet>,
    /// Those that meet the constraint after a change of their features, for which they must be idle.
    changeable: BitSet,
    /// Each with the number of its nodes that the job may have.
    caps: Vec<(BitSet, u64)>,
}

impl Filter {
    pub(crate) fn allows(&self, node: &NodeView) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| allowed.contains(node.index as usize))
    }

    pub(crate) fn changes(&self, node: &NodeView) -> bool {
        self.changeable.contains(node.index as usize)
    }

    /// Counts a node against the caps if `taken`, which has a count for each, leaves room for it.
    fn take(&self, node: &NodeView, taken: &mut [u64]) -> bool {
        flurm_base::work::count(self.caps.len() / 8);
        let own =
            || (0..self.caps.len()).filter(|at| self.caps[*at].0.contains(node.index as usize));
        let has_room = own().all(|at| taken[at] < self.caps[at].1);
        own().filter(|_| has_room).for_each(|at| taken[at] += 1);
        has_room
    }

    /// Places a job within the caps. If its usual nodes exceed one, it chooses among the first
    /// nodes that cannot.
    pub(super) fn place(
        &self,
        demand: &Demand,
        nodes: &[NodeView],
        candidates: &[usize],
    ) -> Option<Placed> {
        let mut placed = place_unfiltered(demand, nodes, candidates)?;
        let mut taken = vec![0; self.caps.len()];
        if !placed.iter().all(|(at, _)| self.take(&nodes[*at], &mut taken)) {
            let mut open = candidates.to_vec();
            open.sort_by_key(|at| !demand.required.contains(&nodes[*at].name));
            taken.fill(0);
            open.retain(|at| {
                units_at(demand, nodes, *at) > 0 && self.take(&nodes[*at], &mut taken)
            });
            open.sort_by_key(|at| (nodes[*at].weight, *at));
            placed = place_unfiltered(demand, nodes, &open)?;
        }
        // The features in the snapshot no longer hold for the rest of the pass.
        for (at, share) in placed.iter_mut().filter(|(at, _)| self.changes(&nodes[*at])) {
            share.closes.push(*at);
        }
        Some(placed)
    }
}

impl Demand {
    fn filter_mut(&mut self) -> &mut Filter {
        Arc::make_mut(self.filter.get_or_insert_default())
    }

    fn confine(&mut self, nodes: &BitSet) {
        self.filter_mut().allowed.get_or_insert_with(|| nodes.clone()).intersect_with(nodes);
    }

    /// Confines it to what the layers of hierarchical resources leave.
    pub(crate) fn limit_by_layers(&mut self, limits: &LayerLimits) {
        self.confine(&limits.allowed);
        self.filter_mut().caps.clone_from(&limits.caps);
    }
}

impl Snapshot {
    /// Restricts a job's demands. After each comes one that may change features, if that offers more nodes.
    pub(crate) fn filter_nodes(&self, spec: &JobSpec, mut demands: Vec<Demand>) -> Vec<Demand> {
        if let Some(limits) = self.licenses.layers().idle().limits(spec) {
            demands.iter_mut().for_each(|demand| demand.limit_by_layers(&limits));
        }
        let room = self.nodes.first().and_then(|node| node.room.as_ref());
        let Some(filters) = room.and_then(|room| room.filters.as_ref()) else { return demands };
        let (allowed, mut all) = (filters.allowed(spec), Vec::new());
        for mut demand in demands {
            allowed.iter().for_each(|nodes| demand.confine(nodes));
            let changeable = filters.changeable(spec, &demand.constraint);
            if !changeable.is_empty() {
                all.push(demand.clone());
                demand.filter_mut().changeable = changeable;
            }
            all.push(demand);
        }
        all
    }
}
