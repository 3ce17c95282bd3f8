//! The leases that a node grants to others.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Span;
use flurm_model::{LeaseTerms, NodeName};
use serde::{Deserialize, Serialize};

/// A node as a witness. It goes on after its own part of the attempt has ended, so that the holders
/// get their `KillWait`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    revoked: BTreeSet<NodeName>,
    /// The time of each holder's last grant, or an upper bound of it.
    #[serde(skip)]
    granted: BTreeMap<NodeName, Span>,
    /// The holders that need no more watching.
    #[serde(skip)]
    closed: BTreeSet<NodeName>,
}

impl Witness {
    pub(super) fn resume(&mut self, terms: &LeaseTerms, now: Span) {
        self.granted = terms.holders.iter().map(|name| (name.clone(), now)).collect();
    }

    /// Renews a holder's lease, unless it is revoked.
    pub fn grant(&mut self, holder: &NodeName, now: Span) -> bool {
        let last = self.granted.get_mut(holder).filter(|_| !self.revoked.contains(holder));
        let Some(last) = last else { return false };
        *last = now;
        self.closed.remove(holder);
        true
    }

    /// The time since a holder's last grant; `None` for a node that is no holder.
    pub fn age(&self, holder: &NodeName, now: Span) -> Option<Span> {
        self.granted.get(holder).map(|last| now - *last)
    }

    /// Refuses further grants. The record must be written before anyone is told.
    pub fn revoke(&mut self, holder: &NodeName) {
        if self.granted.contains_key(holder) {
            self.revoked.insert(holder.clone());
        }
    }

    /// Stops watching a holder that has cleaned up, or whose allocation the controllers have freed.
    pub fn close(&mut self, holder: &NodeName) {
        if self.granted.contains_key(holder) {
            self.closed.insert(holder.clone());
        }
    }

    /// Whether a holder is still watched.
    pub fn watches(&self, holder: &NodeName) -> bool {
        !self.closed.contains(holder)
    }
}
