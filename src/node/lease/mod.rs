//! One node's part in the leases of an attempt: its own lease, and its role as a witness of others.
//!
//! See [`LeaseTerms`] for the quorums, and `tla/Lease` for the protocol. All times are of the
//! monotonic clock, which the node daemon and its step daemons share until the machine reboots.

mod holder;
#[cfg(test)]
mod tests;
mod witness;

use flurm_base::Span;
use flurm_model::LeaseTerms;
use serde::{Deserialize, Serialize};

pub use self::holder::Holder;
pub use self::witness::Witness;
use crate::record;

const KIND: [u8; 6] = *b"FLMLSE";
const FORMAT: u16 = 1;

/// In a launch record's environment, it tells the step daemon to enforce a lease.
const MARKER: &str = "FLURM_LEASE=1";

/// Sets or removes the marker of a leased attempt. Users' environments may have inherited it.
pub fn mark(environment: &mut Vec<String>, is_leased: bool) {
    environment.retain(|entry| entry != MARKER);
    environment.extend(is_leased.then(|| MARKER.to_owned()));
}

/// Whether [`mark`] has set the marker.
pub fn is_marked(environment: &[String]) -> bool {
    environment.iter().any(|entry| entry == MARKER)
}

/// The state that the node daemon keeps for an attempt, and shares with step daemons as a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The terms from the controllers.
    pub terms: LeaseTerms,
    /// The node's own lease.
    pub holder: Holder,
    /// The leases of which it is a witness.
    pub witness: Witness,
}

impl Lease {
    /// Enrols in an attempt.
    pub fn new(terms: LeaseTerms, now: Span) -> Self {
        let mut lease = Self { terms, holder: Holder::default(), witness: Witness::default() };
        lease.resume(now);
        lease
    }

    /// Rebuilds what a record lacks. An earlier daemon may have granted any lease until `now`.
    pub fn resume(&mut self, now: Span) {
        self.holder.resume(&self.terms, now);
        self.witness.resume(&self.terms, now);
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; `None` if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        record::decode(KIND, FORMAT, bytes).ok()
    }
}
