//! The frequency requests of a node's running steps. On each policy, the latest one applies.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Policy, Request, Setting};
use crate::record;

const KIND: [u8; 6] = *b"FLMFRQ";
const FORMAT: u16 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    owner: String,
    request: Request,
    policies: BTreeSet<usize>,
}

/// The requests in force on a node. A policy is identified by its first CPU.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// Oldest first.
    claims: Vec<Claim>,
    /// The claimed policies.
    policies: BTreeMap<usize, Policy>,
}

impl Claims {
    /// Adds a request for `policies`, as just read, and describes what they cannot meet. A policy
    /// that is already claimed keeps its recorded original.
    pub fn add(
        &mut self,
        owner: String,
        request: Request,
        policies: BTreeMap<usize, Policy>,
    ) -> BTreeSet<String> {
        let mut claim = Claim { owner, request, policies: BTreeSet::new() };
        let mut problems = BTreeSet::new();
        for (id, policy) in policies {
            problems.extend(self.policies.entry(id).or_insert(policy).problems(&claim.request));
            claim.policies.insert(id);
        }
        self.claims.push(claim);
        problems
    }

    /// Makes an owner's request the latest.
    pub fn renew(&mut self, owner: &str) {
        self.claims.sort_by_key(|claim| claim.owner == owner);
    }

    /// Removes an owner's request.
    pub fn remove(&mut self, owner: &str) {
        self.claims.retain(|claim| claim.owner != owner);
        self.policies.retain(|id, _| self.claims.iter().any(|claim| claim.policies.contains(id)));
    }

    /// Returns the policies, files and values to write to get from these claims to `next`.
    pub fn writes_for(&self, next: &Self) -> Vec<(usize, &'static str, String)> {
        let policies: BTreeMap<_, _> = self.policies.iter().chain(&next.policies).collect();
        let writes = policies.into_iter().flat_map(|(&id, policy)| {
            let writes = self.setting(id, policy).writes_for(&next.setting(id, policy));
            writes.into_iter().map(move |(file, value)| (id, file, value))
        });
        writes.collect()
    }

    fn setting(&self, id: usize, policy: &Policy) -> Setting {
        let latest = self.claims.iter().rfind(|claim| claim.policies.contains(&id));
        latest.map_or_else(|| policy.original.clone(), |claim| policy.setting(&claim.request))
    }

    /// Encodes the claims as a record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// The record is corrupt, or of another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(KIND, FORMAT, bytes)
    }
}
