//! Reports the breaches that [`crate::preconditions`] has recorded during a run.

use super::Oracle;
use crate::world::Nanos;
use crate::world::evidence::Rule;
use crate::world::history::History;

macro_rules! rules {
    ($($(#[$doc:meta])* $oracle:ident: $name:literal = $rule:ident;)*) => {$(
        $(#[$doc])*
        pub(super) struct $oracle;

        impl Oracle for $oracle {
            const NAME: &'static str = $name;

            fn judge(history: &History) -> Result<(), (Nanos, String)> {
                let first = history.evidence.breaches.iter().find(|it| it.rule == Rule::$rule);
                first.map_or(Ok(()), |it| Err((it.at, it.text.clone())))
            }
        }
    )*};
}

rules! {
    /// A member votes once in a term, durably, for a log as recent as its own, and not before it has
    /// recovered from a lost disk.
    VotesAreSafe: "votes_are_safe" = Vote;
    /// An entry commits only once it is on the disks of a quorum, where it stays.
    CommitsAreDurable: "commits_are_durable" = Commit;
    /// A read reflects every entry that was acknowledged before it.
    ReadsAreCurrent: "reads_are_current" = Read;
    /// No committed entry is truncated, or purged before a durable snapshot covers it.
    DeletionsAreCovered: "deletions_are_covered" = Deletion;
    /// The outbox is trimmed only of what a majority of the stores has had.
    TrimsAreStored: "trims_are_stored" = Trim;
    /// A node's ledger is durable before it starts a script or confirms an end.
    LedgersAreDurable: "ledgers_are_durable" = Ledger;
}
