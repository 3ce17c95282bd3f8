//! The guards of tla/Raft, for each vote, commit, truncation and purge in a full world.
//!
//! The model checker validates a few sampled histories against the same guards. This check runs in
//! every seed, and adds what the specification leaves out: snapshots and lost disks.

use std::collections::{BTreeMap, BTreeSet};

use flurm_raft::observer::{Ballot, Carried, Change, Position, Visible};

use super::require;
use crate::world::evidence::Rule;
use crate::world::{MachineId, World};

/// A Raft term holds the epoch above this many bits.
pub(crate) const ELECTION_BITS: u32 = 32;
/// Where the metadata of a snapshot file begins (src/raft/storage/snapshot.rs).
const SNAPSHOT_HEAD: usize = 32;

/// The members of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Group {
    members: BTreeMap<u64, Member>,
    /// The members that have had each entry on disk, by index and term.
    stored: BTreeMap<(u64, u64), BTreeSet<u64>>,
    /// The term of each entry that was seen to commit.
    committed: BTreeMap<u64, u64>,
    /// The voter sets of each membership, by index and term.
    memberships: BTreeMap<(u64, u64), Vec<Vec<u64>>>,
}

#[derive(Debug, Default)]
struct Member {
    /// The faults of its disk that have been accounted for: wipes and flipped bits.
    faults: (u32, u32),
    /// The entries that it holds, from the last one that it found at its start.
    log: Vec<Position>,
    /// The changes that are being written.
    writes: Vec<Change>,
    durable_vote: Option<Ballot>,
    durable_index: u64,
    /// Its candidate in each term, also before it lost its disk.
    votes: BTreeMap<u64, u64>,
    /// Its last entry when it saved its vote.
    last_at_vote: Option<(Ballot, Option<Position>)>,
    /// The last committed entry that it had on a disk that was lost.
    owed: u64,
}

fn order(at: Option<Position>) -> (u64, u64) {
    at.map_or((0, 0), |it| (it.term, it.index))
}

/// The last index that a snapshot file covers. Its metadata begins with a tag, the term and the index
/// (src/raft/codec.rs).
fn snapshot_index(file: &[u8]) -> Option<u64> {
    let mut rest = file.get(SNAPSHOT_HEAD..)?;
    let mut number = || {
        let first = *rest.split_off_first()?;
        let Some(power) = first.checked_sub(251) else { return Some(first.into()) };
        let bytes = rest.split_off(..2 << power)?;
        Some(bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    };
    [number(), number(), number()][2]
}

impl Group {
    fn commit_index(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Checks an event of the member `id` on `machine`.
    pub(crate) fn check(&mut self, w: &mut World, machine: MachineId, id: u64, event: &Visible) {
        if let Visible::Opened(vote, last) = event {
            let term = vote.map_or(0, |it| it.term).max(order(*last).0);
            w.history.evidence.has_lost_entries |= term >> ELECTION_BITS > 0;
        }
        if w.history.evidence.has_lost_entries {
            return;
        }
        let member = self.members.entry(id).or_default();
        match *event {
            Visible::Opened(vote, last) => self.check_start(w, machine, id, (vote, last)),
            Visible::Voted(ballot) => {
                if member.last_at_vote.is_none_or(|(earlier, _)| earlier != ballot) {
                    member.last_at_vote = Some((ballot, member.log.last().copied()));
                }
                if ballot.candidate == id && !ballot.elected {
                    member.check_vote(w, id, ballot, member.log.last().copied());
                }
            }
            Visible::Granted(ballot, last) => member.check_vote(w, id, ballot, last),
            Visible::Appended(at, ref carried) => {
                member.log.push(at);
                if let Carried::Members(voters) = carried {
                    self.memberships.insert((at.index, at.term), voters.clone());
                }
            }
            Visible::Cut(after) => {
                let kept = member.log.partition_point(|it| Some(it.index) <= after);
                let is_committed = |it: &Position| self.committed.get(&it.index) == Some(&it.term);
                let lost = member.log.drain(kept..).find(is_committed);
                require(w, Rule::Deletion, lost.is_none(), || {
                    format!("member {id} truncates the committed entry {lost:?}")
                });
            }
            Visible::Purged(at) => {
                if member.log.last().is_none_or(|last| last.index < at.index) {
                    member.log = vec![at];
                }
                let disk = &w.machine(machine).disk;
                let covered = disk.durable("snapshot").and_then(snapshot_index);
                require(w, Rule::Deletion, covered >= Some(at.index) || disk.damages > 0, || {
                    format!("member {id} purges to entry {}, with {covered:?} on disk", at.index)
                });
            }
            Visible::Writes(change) => member.writes.push(change),
            Visible::Written => {
                let is_segment = |name: &str| name.starts_with("log-") && name != "log-mark";
                require(w, Rule::Commit, w.machine(machine).disk.is_synced(is_segment), || {
                    format!("member {id} takes a write of its log for durable, which it is not")
                });
                self.note_durable(id, u64::MAX);
            }
            Visible::Committed(at) | Visible::Applied(at, _) => self.check_commit(w, at),
        }
    }

    /// Notes that a member's writes have reached its disk, with the entries up to `last`.
    fn note_durable(&mut self, id: u64, last: u64) {
        let member = self.members.entry(id).or_default();
        for change in member.writes.drain(..) {
            match change {
                Change::Entry(at) if at.index > last => {}
                Change::Entry(at) => {
                    member.durable_index = at.index;
                    self.stored.entry((at.index, at.term)).or_default().insert(id);
                }
                Change::Reset(at) => member.durable_index = at.index.min(last),
                Change::Cut(after) => {
                    member.durable_index = member.durable_index.min(after.unwrap_or(0));
                }
                Change::Vote(ballot) if last == u64::MAX => member.durable_vote = Some(ballot),
                Change::Vote(_) => {}
            }
        }
    }

    /// A member starts with all that was durable, unless a fault has struck its disk.
    fn check_start(
        &mut self,
        w: &mut World,
        machine: MachineId,
        id: u64,
        (vote, last): (Option<Ballot>, Option<Position>),
    ) {
        let index = order(last).1;
        self.note_durable(id, index);
        let disk = &w.machine(machine).disk;
        let (member, faults) = (self.members.entry(id).or_default(), (disk.wipes, disk.damages));
        if faults.0 != member.faults.0 {
            let had = |(index, term): &(&u64, &u64)| {
                self.stored.get(&(**index, **term)).is_some_and(|holders| holders.contains(&id))
            };
            member.owed = self.committed.iter().rfind(had).map_or(0, |(index, _)| *index);
        }
        let term = |vote: Option<Ballot>| vote.map(|it| it.term);
        let is_whole = index >= member.durable_index && term(vote) >= term(member.durable_vote);
        require(w, Rule::Commit, is_whole || faults != member.faults, || {
            format!("member {id} starts with {vote:?} and {last:?}, and had stored more")
        });
        (member.faults, member.log) = (faults, last.into_iter().collect());
        (member.durable_vote, member.durable_index) = (vote, index);
    }

    /// An entry commits once a quorum has stored it, by the last committed membership or a later one.
    fn check_commit(&mut self, w: &mut World, at: Position) {
        let known = self.commit_index();
        let term = *self.committed.entry(at.index).or_insert(at.term);
        require(w, Rule::Commit, term == at.term, || format!("{at:?} replaces one of term {term}"));
        if at.index <= known {
            return;
        }
        let holders = self.stored.get(&(at.index, at.term)).cloned().unwrap_or_default();
        let is_majority =
            |set: &Vec<u64>| set.iter().filter(|id| holders.contains(id)).count() * 2 > set.len();
        let is_committed =
            |(index, term): &&(u64, u64)| self.committed.get(index) == Some(term) && *index < known;
        let first = self.memberships.keys().rfind(is_committed).copied().unwrap_or_default();
        let has_quorum =
            self.memberships.range(first..).any(|(_, sets)| sets.iter().all(is_majority));
        require(w, Rule::Commit, has_quorum, || {
            format!("entry {} commits, and only members {holders:?} have stored it", at.index)
        });
    }
}

impl Member {
    /// Checks a vote for a candidate, which may be the member itself, whose last entry is `theirs`.
    fn check_vote(&mut self, w: &mut World, id: u64, ballot: Ballot, theirs: Option<Position>) {
        let Ballot { term, candidate, .. } = ballot;
        let own = self.last_at_vote.filter(|(it, _)| *it == ballot).and_then(|(_, last)| last);
        let is_stored =
            |it: Ballot| it == ballot || it.term > term || it.term == term && it.elected;
        let fault = if *self.votes.entry(term).or_insert(candidate) != candidate {
            "it has voted for another in that term"
        } else if !self.durable_vote.is_some_and(is_stored) {
            "the vote is not on its disk"
        } else if order(theirs) < order(own) {
            "its own log is more recent"
        } else if order(self.log.last().copied()).1 < self.owed {
            "it has yet to recover the committed entries of its lost disk"
        } else {
            return;
        };
        require(w, Rule::Vote, false, || {
            format!("member {id} votes for {candidate} in term {term}, but {fault}")
        });
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_index_of_a_snapshot_is_read_from_its_metadata() {
        let file = [&[0; super::SNAPSHOT_HEAD][..], &[1, 5, 251, 0x2c, 0x01, 7]].concat();
        assert_eq!(super::snapshot_index(&file), Some(300));
    }
}
