//! The refusals on which a caller acts.
//!
//! The admin protocol carries a refusal as text alone. These texts are thus part of it, and must
//! not change.

/// A refusal that a caller handles, instead of only showing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalCode {
    /// The daemon is of an earlier release than the request.
    UnknownToDaemon,
    /// The leader is of an earlier release than the request.
    UnknownToLeader,
    /// The leader is of an earlier release than the query.
    UnknownQuery,
    /// The change may or may not have been committed.
    OutcomeUnknown,
}

impl RefusalCode {
    /// Decodes the refusal in a reply.
    pub fn decode(refusal: &str) -> Option<Self> {
        [Self::UnknownToDaemon, Self::UnknownToLeader, Self::UnknownQuery, Self::OutcomeUnknown]
            .into_iter()
            .find(|code| code.encode() == refusal)
    }

    /// Whether an upgrade of the cluster is the remedy.
    pub fn needs_upgrade(self) -> bool {
        matches!(self, Self::UnknownToDaemon | Self::UnknownToLeader | Self::UnknownQuery)
    }

    pub(crate) const fn encode(self) -> &'static str {
        match self {
            Self::UnknownToDaemon => {
                "this daemon does not know the request; it is older than this tool"
            }
            Self::UnknownToLeader => "the leader does not know the request; it is older",
            Self::UnknownQuery => {
                "the leader runs an older release that does not know this query; upgrade it"
            }
            Self::OutcomeUnknown => {
                "the leader did not reply; the request may have taken effect, so check before repeating it"
            }
        }
    }
}
