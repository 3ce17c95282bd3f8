//! Node counts and matching OR in a reservation's `Features`, such as `[a*2&b*1]` and `[a|b]`.

use std::collections::BTreeSet;

use crate::{Cluster, Constraint, Features, NodeName, Reservation};

impl Reservation {
    /// Its `Features`, if they constrain the nodes as a set and not only one by one.
    pub(super) fn set_constraint(&self) -> Option<Constraint> {
        let constraint = Constraint::parse(self.features.as_deref().filter(|_| self.is_revised)?)?;
        (!constraint.counts.is_empty() || !constraint.same.is_empty()).then_some(constraint)
    }
}

impl Cluster {
    /// Selects `count` nodes of `offered` that satisfy `constraint` together with `kept`.
    ///
    /// Like Slurm, it serves the counts in order, each with the first nodes that match.
    pub(super) fn select_by_features<'a>(
        &self,
        constraint: &Constraint,
        kept: &[&'a NodeName],
        offered: &[&'a NodeName],
        count: usize,
    ) -> Option<Vec<&'a NodeName>> {
        let has = |name: &NodeName, features: &Features| {
            flurm_base::work::tick();
            self.nodes.get(name).is_some_and(|node| features.met_by(node.features_active()))
        };
        let select = |common: Option<&Features>| {
            let suits = |name: &&NodeName| common.is_none_or(|common| has(name, common));
            if !kept.iter().all(suits) {
                return None;
            }
            let all: Vec<&NodeName> = kept.iter().chain(offered).copied().filter(suits).collect();
            let mut counted = BTreeSet::new();
            for (features, wanted) in &constraint.counts {
                let unused = (0..all.len()).filter(|at| !counted.contains(at));
                let found = unused.filter(|at| has(all[*at], features)).take(*wanted as usize);
                let found: Vec<usize> = found.collect();
                if found.len() < *wanted as usize {
                    return None;
                }
                counted.extend(found);
            }
            let (mut chosen, rest): (Vec<usize>, Vec<usize>) =
                (kept.len()..all.len()).partition(|at| counted.contains(at));
            chosen.extend(rest.into_iter().take(count.checked_sub(chosen.len())?));
            (chosen.len() == count).then(|| chosen.into_iter().map(|at| all[at]).collect())
        };
        match constraint.same.is_empty() {
            true => select(None),
            false => constraint.same.iter().find_map(|common| select(Some(common))),
        }
    }
}
