//! Reports a member's votes, entries, disk writes and commit index to a thread-local observer.
//!
//! The simulator checks these events against `tla/Raft/RaftHistory.tla`. Without an observer each
//! hook costs one flag check. Observation never changes a member's behavior.

use std::cell::{Cell, RefCell};

use crate::storage::segment::Record;
use crate::storage::stored::{StoredLogId, StoredVote};
use crate::types::{Entry, Payload};

/// Index and term of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Log index; entry 0 is the initial membership.
    pub index: u64,
    /// The term of the leader that made it.
    pub term: u64,
}

/// A vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// The term.
    pub term: u64,
    /// The member voted for.
    pub candidate: u64,
    /// Whether a quorum has elected the candidate.
    pub elected: bool,
}

/// Kind of payload in an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Carried {
    /// A leader's first entry.
    Blank,
    /// A command.
    Command,
    /// A membership, as voter sets that each need a majority.
    Members(Vec<Vec<u64>>),
}

/// Effect of a record on the durable log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The next entry.
    Entry(Position),
    /// Replaces the stored vote.
    Vote(Ballot),
    /// Truncates the entries after this index, or all if `None`.
    Cut(Option<u64>),
    /// Restarts the log after this entry, which a snapshot covers.
    Reset(Position),
}

/// An event observed on a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visible {
    /// The member started with this vote and last entry on disk.
    Opened(Option<Ballot>, Option<Position>),
    /// A vote was saved.
    Voted(Ballot),
    /// A vote was granted to a candidate with this last entry.
    Granted(Ballot, Option<Position>),
    /// An entry was appended but is not yet durable.
    Appended(Position, Carried),
    /// The log was truncated after this index, or emptied if `None`.
    Cut(Option<u64>),
    /// Entries up to this one were purged; a snapshot covers them.
    Purged(Position),
    /// A change is being written, in one group with all changes since the last `Written`.
    Writes(Change),
    /// The group is durable.
    Written,
    /// The commit index advanced to this entry.
    Committed(Position),
    /// An entry was applied.
    Applied(Position, Carried),
}

type Watcher = Box<dyn FnMut(u64, Visible)>;

thread_local! {
    static WATCHED: Cell<bool> = const { Cell::new(false) };
    static WATCHER: RefCell<Option<Watcher>> = const { RefCell::new(None) };
}

/// Calls `watcher` with the member ID and event for every event on this thread, until [`unwatch`].
pub fn watch(watcher: impl FnMut(u64, Visible) + 'static) {
    WATCHER.set(Some(Box::new(watcher)));
    WATCHED.set(true);
}

/// Removes the observer installed by [`watch`].
pub fn unwatch() {
    WATCHED.set(false);
    WATCHER.set(None);
}

/// Reports an event to this thread's observer, if any.
#[inline]
pub(crate) fn show(member: u64, what: impl FnOnce() -> Visible) {
    if WATCHED.get() {
        notify(member, what());
    }
}

#[cold]
fn notify(member: u64, what: Visible) {
    WATCHER.with_borrow_mut(|watcher| {
        if let Some(watcher) = watcher {
            watcher(member, what);
        }
    });
}

/// Reports that `records` are being written.
pub(crate) fn show_writes(member: u64, records: &[Record]) {
    for record in records {
        let change = match record {
            Record::Entry(entry) => Change::Entry(entry.id.into()),
            Record::Vote(vote) => Change::Vote((*vote).into()),
            Record::Truncate(after) => Change::Cut(after.map(|id| id.index)),
            Record::Reset(upto) => Change::Reset((*upto).into()),
            Record::Committed(_) => continue,
        };
        show(member, || Visible::Writes(change));
    }
}

impl From<StoredLogId> for Position {
    fn from(id: StoredLogId) -> Self {
        Self { index: id.index, term: id.term }
    }
}

impl From<StoredVote> for Ballot {
    fn from(vote: StoredVote) -> Self {
        Self { term: vote.term, candidate: vote.node, elected: vote.committed }
    }
}

impl From<&Entry> for Carried {
    fn from(entry: &Entry) -> Self {
        match &entry.payload {
            Payload::Blank => Self::Blank,
            Payload::Normal(_) => Self::Command,
            Payload::Membership(members) => {
                let groups = members.get_joint_config().iter();
                Self::Members(groups.map(|group| group.iter().copied().collect()).collect())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;

    #[test]
    fn observer_receives_events_until_removed() {
        let seen = Rc::new(RefCell::new(Vec::new()));
        let at = Position { index: 3, term: 2 };
        show(1, || Visible::Committed(at));
        let own = Rc::clone(&seen);
        watch(move |member, what| own.borrow_mut().push((member, what)));
        let vote = StoredVote { term: 2, node: 3, committed: false };
        show_writes(2, &[Record::Committed(None), Record::Vote(vote), Record::Truncate(None)]);
        show(2, || Visible::Written);
        unwatch();
        show(1, || Visible::Committed(at));
        let ballot = Ballot { term: 2, candidate: 3, elected: false };
        let changes = [Visible::Writes(Change::Vote(ballot)), Visible::Writes(Change::Cut(None))];
        let wanted: Vec<_> =
            changes.into_iter().chain([Visible::Written]).map(|w| (2, w)).collect();
        assert_eq!(*seen.borrow(), wanted);
    }
}
