//! A node's own lease.

use flurm_base::Span;
use flurm_model::LeaseTerms;
use serde::{Deserialize, Serialize};

/// The lease under which an attempt's processes run on this node.
///
/// Step daemons see only the record, so an extension counts once it is written. A lease that has run
/// out is lost for good, because they may have acted on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The end of the lease; `None` before the first quorum of grants.
    expires: Option<Span>,
    is_lost: bool,
    /// The latest `expires` that is known to be written.
    #[serde(skip)]
    published: Option<Span>,
    #[serde(skip)]
    duration: Span,
    #[serde(skip)]
    quorum: usize,
    /// For each witness, when the last request that it granted was sent.
    #[serde(skip)]
    granted: Vec<Option<Span>>,
    /// Likewise for any answer. A witness refuses until it is enrolled itself.
    #[serde(skip)]
    answered: Vec<Option<Span>>,
}

impl Holder {
    pub(super) fn resume(&mut self, terms: &LeaseTerms, now: Span) {
        (self.duration, self.quorum) = (terms.duration, terms.grant_quorum());
        self.published = self.expires;
        self.granted = vec![None; terms.witnesses.len()];
        self.answered = vec![Some(now); terms.witnesses.len()];
    }

    /// The time up to which processes may run, according to a record.
    pub fn expires(&self) -> Option<Span> {
        self.expires.filter(|_| !self.is_lost)
    }

    /// Whether the first lease has been written.
    pub const fn is_acquired(&self) -> bool {
        self.published.is_some()
    }

    /// Records the answer of a witness to a request that was `sent`. Returns whether the lease is
    /// extended, and must be written.
    pub fn on_answer(&mut self, witness: usize, sent: Span, is_granted: bool) -> bool {
        self.answered[witness] = self.answered[witness].max(Some(sent));
        if is_granted {
            self.granted[witness] = self.granted[witness].max(Some(sent));
        }
        let expires = self.end_of(&self.granted).max(self.expires);
        std::mem::replace(&mut self.expires, expires) < expires && !self.is_lost
    }

    /// Records that a record with this end was complete at `now`.
    pub fn on_written(&mut self, expires: Option<Span>, now: Span) {
        if self.remaining(now).is_some() {
            self.published = self.published.max(expires);
        }
    }

    /// The time until the lease is lost unless it is extended; `None` if it is lost. The first one is
    /// awaited for as long as a quorum of witnesses answers.
    pub fn remaining(&mut self, now: Span) -> Option<Span> {
        let end = self.published.or_else(|| self.end_of(&self.answered)).filter(|end| now < *end);
        self.is_lost |= end.is_none();
        end.filter(|_| !self.is_lost).map(|end| end - now)
    }

    /// The time up to which a quorum of these times is younger than the duration.
    fn end_of(&self, times: &[Option<Span>]) -> Option<Span> {
        let mut times = times.to_vec();
        times.sort_unstable();
        Some((*times.iter().rev().nth(self.quorum - 1)?)? + self.duration)
    }
}
