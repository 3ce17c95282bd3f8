//! The tree along which slurmstepd reports a step's completion (source: `common/reverse_tree.c`).
//!
//! A slurmstepd waits a minute or more for the ranks of its subtree, so a FLURM node in the same
//! step must report to its parent instead of the controller.

use flurm_base::Hostlist;
use flurm_wire::Release;
use serde::{Deserialize, Serialize};

use crate::record;

/// Children per node. Steps with fewer nodes have no tree.
const WIDTH: usize = 7;
const KIND: [u8; 6] = *b"FLMPAR";
const FORMAT: u16 = 1;

/// Returns the parent of `rank` among `count` nodes; `None` if it reports to the controller.
///
/// Ranks number the smallest sufficient complete tree in preorder.
pub fn parent_rank(rank: usize, count: usize) -> Option<usize> {
    if count < WIDTH || rank == 0 || rank >= count {
        return None;
    }
    let mut size = 1;
    while size < count {
        size = size * WIDTH + 1;
    }
    let mut parent = 0;
    loop {
        size /= WIDTH;
        let child = rank - (rank - parent - 1) % size;
        if child == rank {
            return Some(parent);
        }
        parent = child;
    }
}

/// The node to which this node sends the completions of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// Its name.
    pub node: String,
    /// Protocol version of the launch, which every node of the step understands.
    version: u16,
}

impl Parent {
    /// Returns the parent of `node` in a step on `hostlist` that was launched in `release`.
    pub fn of(hostlist: Option<&str>, node: &str, release: Release) -> Option<Self> {
        let hosts: Vec<String> = Hostlist::parse(hostlist?).ok()?.iter().collect();
        let rank = hosts.iter().position(|host| host == node)?;
        let node = hosts[parent_rank(rank, hosts.len())?].clone();
        Some(Self { node, version: release.version() })
    }

    /// The release to address it in.
    pub fn release(&self) -> Release {
        Release::from_version(self.version).unwrap_or(Release::NEWEST)
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(KIND, FORMAT, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_number_the_tree_in_preorder() {
        let parents = |count| (1..count).filter_map(move |rank| parent_rank(rank, count));
        assert_eq!(parents(6).count(), 0);
        assert!(parents(8).eq([0; 7]));
        assert!(parents(11).eq([0, 1, 1, 1, 1, 1, 1, 1, 0, 9]));
        assert_eq!([2, 3, 10, 58].map(|rank| parent_rank(rank, 59)), [1, 2, 1, 0].map(Some));
    }

    #[test]
    fn the_parent_is_named_by_the_steps_host_list() {
        let parent = |node| Parent::of(Some("n[1-9]"), node, Release::V24_11).map(|it| it.node);
        assert_eq!(["n1", "n2", "n9"].map(parent), [None, Some("n1".into()), Some("n2".into())]);
    }
}
