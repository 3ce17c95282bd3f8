//! The size of the data that listings and controllers derive from the hierarchy.
//!
//! An association's lineage names all its ancestors, and a coordinator's record all accounts below
//! those that the user coordinates. One small change can enlarge thousands of either.

use std::collections::BTreeMap;

use super::Catalog;
use super::tree::Tree;
use crate::cost::ROW_BYTES;

/// A listing holds a lineage as a sort key and in its record.
const LINEAGE_COPIES: usize = 2;

impl Catalog {
    /// Returns how much more is derived from this catalog than from `before`. Takes linear time.
    pub(crate) fn derived_growth(&self, before: &Self) -> usize {
        let is_same = self.trees.written_since(&before.trees).next().is_none()
            && self.users.written_since(&before.users).next().is_none();
        if is_same { 0 } else { self.derived_bytes().saturating_sub(before.derived_bytes()) }
    }

    fn derived_bytes(&self) -> usize {
        let mut coordinators = BTreeMap::<&str, usize>::new();
        for account in self.users.iter().flat_map(|(_, user)| &user.coordinates) {
            *coordinators.entry(account).or_default() += 1;
        }
        self.trees.iter().map(|(_, tree)| tree_bytes(tree, &coordinators)).sum()
    }
}

/// `direct` has the number of coordinators that were appointed for each account.
fn tree_bytes(tree: &Tree, direct: &BTreeMap<&str, usize>) -> usize {
    // An account, with the length of the lineage and the number of coordinators above it.
    let mut stack: Vec<(u32, usize, usize)> =
        tree.children(0, false).map(|id| (id, 0, 0)).collect();
    let mut bytes = 0;
    while let Some((id, lineage, inherited)) = stack.pop() {
        let Some(account) = tree.get(id) else { continue };
        let lineage = lineage + account.account.len() + 1;
        let users = tree.children(id, true).count() - tree.children(id, false).count();
        let members = if account.users_are_coordinators { users } else { 0 };
        let coordinators = inherited + members + direct.get(&*account.account).unwrap_or(&0);
        bytes += LINEAGE_COPIES * lineage * (1 + users);
        if !account.deleted {
            bytes += coordinators * (ROW_BYTES + account.account.len());
        }
        stack.extend(tree.children(id, false).map(|child| (child, lineage, coordinators)));
    }
    bytes
}
