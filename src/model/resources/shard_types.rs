//! Shards that slurm.conf lists without a type take the type of their GPU (gres.conf(5)).
//!
//! Allocations name a GRES by name and type, so a node's shards cannot gain types while a job holds
//! untyped ones. A mark in the node's stored GRES list records that they have.

use crate::{CLUSTER_VERSION_SHAPES, Cluster, GresPart, NodeFacts};

const SHARD: &str = "shard";
/// Ends the shard entries of [`NodeFacts::gres`] on a node whose shards have types.
const MARK: &str = ";TYPED)";

impl Cluster {
    /// The facts to store for a registering node.
    pub(crate) fn with_shard_types(&self, node: &str, facts: &NodeFacts) -> NodeFacts {
        let untyped = self.gres_use(node).and_then(|used| used.get(&(SHARD.to_owned(), None)));
        let stored = self.node(node).and_then(|node| node.facts.as_ref()?.gres.as_deref());
        let must_wait = untyped.is_some() && !stored.is_some_and(is_marked);
        if self.version() < CLUSTER_VERSION_SHAPES || must_wait {
            return facts.clone();
        }
        NodeFacts { gres: facts.gres.as_deref().map(marked), ..facts.clone() }
    }
}

fn marked(found: &str) -> String {
    let mark = |item: &str| match item.strip_suffix(')') {
        Some(open) if item.split(':').next() == Some(SHARD) => format!("{open}{MARK}"),
        _ => item.to_owned(),
    };
    found.split(',').map(mark).collect::<Vec<_>>().join(",")
}

pub(super) fn is_marked(found: &str) -> bool {
    found.contains(MARK)
}

/// Replaces the untyped shards with one part for each GPU type.
pub(super) fn split(mut parts: Vec<GresPart>) -> Vec<GresPart> {
    let untyped = parts.iter().position(|part| part.name == SHARD && part.kind.is_none());
    let Some(index) = untyped else { return parts };
    let shards = &parts[index];
    let on = |gpus: &GresPart| {
        let mut part = GresPart { kind: gpus.kind.clone(), ..shards.clone() };
        part.devices.retain(|shard| gpus.devices.iter().any(|gpu| gpu.number == shard.number));
        part.count = part.devices.iter().map(|shard| shard.amount).fold(0, u64::saturating_add);
        (part.count > 0).then_some(part)
    };
    let typed: Vec<GresPart> = parts.iter().filter(|it| it.name == "gpu").filter_map(on).collect();
    // A node that reports another count than the configured one keeps the latter.
    if typed.iter().map(|part| part.count).fold(0, u64::saturating_add) == shards.count {
        parts.splice(index..=index, typed);
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_marked_shards_take_the_types_of_their_gpus() {
        let shards = |found: &str| {
            let parts = GresPart::of_node(Some("gpu:v100:1,gpu:a100:2,shard:6"), Some(found));
            let short = |part: GresPart| (part.kind, part.count, part.devices[0].number);
            parts.into_iter().skip(2).map(short).collect::<Vec<_>>()
        };
        let found = "gpu:v100:1(IDX),gpu:a100:2(IDX),shard:2(IDX),shard:2(IDX),shard:2(IDX)";
        assert_eq!(shards(found), [(None, 6, 0)]);
        let typed = [(Some("v100".into()), 2, 0), (Some("a100".into()), 4, 1)];
        assert_eq!(shards(&marked(found)), typed);
    }
}
