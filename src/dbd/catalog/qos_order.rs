//! The order of an association's QOS. slurmdbd keeps that of the requests, and JSON output shows it.

use std::collections::BTreeSet;

use super::entities::{Association, QosAccess};

/// Removes all but the last occurrence of each ID.
fn keep_last(ids: &mut Vec<u32>) {
    let mut seen = BTreeSet::new();
    ids.reverse();
    ids.retain(|id| seen.insert(*id));
    ids.reverse();
}

impl QosAccess {
    /// Returns the IDs that the association itself allows, with those of `latest` at the end.
    fn ordered(&self, latest: &[u32]) -> Vec<u32> {
        let own = if self.list.is_empty() { &self.added } else { &self.list };
        let given = self.order.iter().chain(latest).filter(|id| own.contains(id));
        let mut ids = own.iter().chain(given).copied().collect();
        keep_last(&mut ids);
        ids
    }

    /// Moves the IDs of a request to the end.
    pub(super) fn append_to_order(&mut self, requested: &[u32]) {
        let order = self.ordered(requested);
        self.order = if order.is_sorted() { Vec::new() } else { order };
    }
}

/// Orders the `allowed` QOS of an association: the nearest list, then the additions below it from
/// the top down. `ancestry` begins with the association.
pub(super) fn ordered<'a>(
    ancestry: impl Iterator<Item = (u32, &'a Association)>,
    mut allowed: BTreeSet<u32>,
) -> Vec<u32> {
    let (mut ids, mut additions) = (Vec::new(), Vec::new());
    for (_, it) in ancestry {
        if !it.qos.list.is_empty() {
            ids = it.qos.ordered(&[]);
            break;
        }
        additions.extend(it.qos.ordered(&[]).into_iter().rev());
    }
    additions.reverse();
    keep_last(&mut additions);
    ids.append(&mut additions);
    ids.retain(|id| allowed.remove(id));
    ids
}
