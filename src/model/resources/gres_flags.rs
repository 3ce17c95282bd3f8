//! GRES that jobs do not use up (`no_consume`), or get only on request (`Flags=Explicit`).
//!
//! Both are stored as a suffix in parentheses in a GRES list, which earlier releases skip:
//! `lustre:4G(no_consume)` in the configured one, `nic:0(explicit)` in the registered one.

use flurm_base::BitSet;

use crate::{Cluster, GresPart, Node, NodeAllocation, NodeConf};

const NO_CONSUME: &str = "no_consume";
const EXPLICIT: &str = ":0(explicit)";

/// Marks a name in the output of [`crate::list_found`] with `Flags=Explicit`.
pub fn mark_explicit(found: &mut String, name: &str) {
    found.extend([",", name, EXPLICIT]);
}

/// The positions in a node's `parts` that an exclusive job gets only on request.
pub(crate) fn explicit_parts(node: &Node, parts: &[GresPart]) -> BitSet {
    let found = node.facts.as_ref().and_then(|facts| facts.gres.as_deref()).unwrap_or_default();
    let names = found.rsplit(',').map_while(|item| item.strip_suffix(EXPLICIT));
    names.flat_map(|name| (0..parts.len()).filter(move |at| parts[*at].name == name)).collect()
}

impl NodeConf {
    /// Whether jobs use up the GRES `name`. As in Slurm, `no_consume` applies to all its types.
    pub fn is_consumable(&self, name: &str) -> bool {
        !self.gres.iter().flat_map(|list| list.split(',')).any(|item| {
            let mut words = item.split([':', '(', ')']);
            words.next() == Some(name) && words.any(|word| word == NO_CONSUME)
        })
    }
}

impl Cluster {
    /// A job holds zero units of a `no_consume` GRES, which is also what Slurm records and bills.
    pub(crate) fn release_unconsumed(&self, share: &mut NodeAllocation) {
        let conf = &self.nodes[&share.node].conf;
        share
            .gres
            .iter_mut()
            .filter(|held| !conf.is_consumable(&held.name))
            .for_each(|held| held.count = 0);
    }
}
