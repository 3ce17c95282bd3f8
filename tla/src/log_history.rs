//! Converts observations of the replicated log to events of `FailoverHistory.tla`.

use std::collections::{BTreeMap, BTreeSet};

use tla_eval::Value;

use crate::history::Trace;
use crate::job_view::record;

/// An observed event of the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEvent {
    /// A member's process started.
    Started {
        /// Member ID.
        member: u64,
    },
    /// A member applied a command.
    Applied {
        /// Member ID.
        member: u64,
        /// The command's log index.
        index: u64,
        /// The term of its entry.
        term: u64,
    },
    /// A member applied the first entry of a leader's term.
    Began {
        /// Member ID.
        member: u64,
        /// The entry's log index.
        index: u64,
        /// The leader's term.
        term: u64,
    },
    /// A member saved a snapshot.
    Kept {
        /// Member ID.
        member: u64,
        /// Identifies the snapshot's content.
        state: u64,
    },
    /// A member restored a snapshot.
    Restored {
        /// Member ID.
        member: u64,
        /// Identifies the snapshot's content.
        state: u64,
    },
    /// A member believes that it leads, or was elected.
    Leads {
        /// Member ID.
        member: u64,
        /// The term.
        term: u64,
    },
    /// A proposal was acknowledged as committed.
    Acknowledged {
        /// Member ID.
        member: u64,
        /// The command's log index.
        index: u64,
    },
    /// A member received a read request.
    Asked {
        /// Member ID.
        member: u64,
    },
    /// A read barrier completed.
    Answered {
        /// Member ID.
        member: u64,
        /// Index of the matching `Asked` event.
        read: usize,
        /// Applied index that the read observes.
        index: u64,
    },
}

/// The log events of a run, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHistory(pub Vec<LogEvent>);

/// An entry's term, and whether it is the first of that term.
#[derive(Clone, Copy)]
struct Entry {
    term: u64,
    first: bool,
}

/// The committed log, reconstructed from the applied entries.
struct Log {
    entries: BTreeMap<u64, Entry>,
    leaders: BTreeMap<u64, u64>,
    /// Terms renumbered consecutively from 1.
    numbers: BTreeMap<u64, u64>,
}

impl Log {
    fn of(history: &[LogEvent]) -> Self {
        let (mut entries, mut leaders) = (BTreeMap::new(), BTreeMap::new());
        for seen in history {
            match *seen {
                LogEvent::Applied { index, term, .. } => {
                    entries.entry(index).or_insert(Entry { term, first: false });
                }
                LogEvent::Began { index, term, .. } => {
                    entries.entry(index).or_insert(Entry { term, first: true });
                }
                LogEvent::Leads { member, term } => drop(leaders.entry(term).or_insert(member)),
                LogEvent::Started { .. }
                | LogEvent::Kept { .. }
                | LogEvent::Restored { .. }
                | LogEvent::Acknowledged { .. }
                | LogEvent::Asked { .. }
                | LogEvent::Answered { .. } => {}
            }
        }
        let terms: BTreeSet<u64> = entries.values().map(|entry: &Entry| entry.term).collect();
        let numbers = (1..).zip(terms).map(|(number, term)| (term, number)).collect();
        Self { entries, leaders, numbers }
    }

    /// The term's leader; 0, which matches no member, if none was observed.
    fn leader(&self, term: u64) -> u64 {
        self.leaders.get(&term).copied().unwrap_or(0)
    }
}

/// Puts events into the order in which they must have happened.
struct TraceBuilder<'a> {
    log: &'a Log,
    committed: u64,
    /// Per member: the applied index, and the last one emitted.
    applied: BTreeMap<u64, (u64, u64)>,
    told: Vec<Value>,
}

impl TraceBuilder<'_> {
    fn event(&mut self, kind: &str, member: u64, term: u64, index: u64) {
        let number = |number: u64| Value::Int(i64::try_from(number).unwrap_or(i64::MAX));
        self.told.push(record([
            ("kind", Value::string(kind)),
            ("by", Value::string(format!("c{member}"))),
            ("term", number(term)),
            ("index", number(index)),
        ]));
    }

    /// Emits commit events up to `upto`.
    fn commit(&mut self, upto: u64) {
        while self.committed < upto {
            self.committed += 1;
            let Some(entry) = self.log.entries.get(&self.committed) else { continue };
            let kind = if entry.first { "elected" } else { "committed" };
            let (leader, number) = (self.log.leader(entry.term), self.log.numbers[&entry.term]);
            self.event(kind, leader, number, self.committed);
        }
    }

    /// Records that a member applied entries up to `upto`, the last one with `term`.
    fn apply(&mut self, member: u64, upto: u64, term: Option<u64>) {
        self.commit(upto);
        let (applied, _) = self.applied.entry(member).or_default();
        *applied = (*applied).max(upto);
        let of_log = self.log.entries.get(&upto).map(|entry| entry.term);
        if let Some(term) = term.filter(|term| Some(*term) != of_log) {
            let number = self.log.numbers.get(&term).copied().unwrap_or(0);
            self.event("applied", member, number, upto);
        }
    }

    /// Emits a member's applied index before its next visible event.
    fn catch_up(&mut self, member: u64) {
        let (applied, reported) = self.applied.get(&member).copied().unwrap_or_default();
        if reported < applied {
            self.applied.insert(member, (applied, applied));
            let term =
                self.log.entries.get(&applied).map_or(0, |entry| self.log.numbers[&entry.term]);
            self.event("applied", member, term, applied);
        }
    }

    fn describe(&mut self, nth: usize, seen: LogEvent, reads: &BTreeSet<usize>) {
        match seen {
            LogEvent::Started { member } => {
                if self.applied.remove(&member).is_some() {
                    self.event("restarted", member, 0, 0);
                }
            }
            LogEvent::Applied { member, index, term } | LogEvent::Began { member, index, term } => {
                self.apply(member, index, Some(term));
            }
            LogEvent::Kept { member, state } => self.event("kept", member, 0, state),
            LogEvent::Restored { member, state } => self.event("restored", member, 0, state),
            LogEvent::Leads { member, term } => {
                if let Some(number) = self.log.numbers.get(&term).copied() {
                    self.event("leads", member, number, 0);
                }
            }
            LogEvent::Acknowledged { member, index } => {
                self.catch_up(member);
                self.event("acknowledged", member, 0, index);
            }
            LogEvent::Asked { member } if reads.contains(&nth) => {
                self.catch_up(member);
                self.event("asked", member, 0, 0);
            }
            LogEvent::Answered { member, read, index } if reads.contains(&read) => {
                self.apply(member, index, None);
                self.catch_up(member);
                self.event("answered", member, 0, index);
            }
            LogEvent::Asked { .. } | LogEvent::Answered { .. } => {}
        }
    }
}

impl LogHistory {
    /// Reads that were answered by the process that was asked, one at a time for each member.
    fn reads(&self) -> BTreeSet<usize> {
        let (mut reads, mut until) = (BTreeSet::new(), BTreeMap::<u64, usize>::new());
        for (nth, seen) in self.0.iter().enumerate() {
            let LogEvent::Answered { member, read, .. } = *seen else { continue };
            let restarts = |seen: &LogEvent| *seen == LogEvent::Started { member };
            let free = until.get(&member).is_none_or(|until| *until < read);
            if free && !self.0[read..nth].iter().any(restarts) {
                reads.insert(read);
                until.insert(member, nth);
            }
        }
        reads
    }

    /// Serializes the history as one line, labelled with `run`.
    pub fn line(&self, run: &str) -> String {
        let log = Log::of(&self.0);
        let (applied, reported) = (BTreeMap::new(), Vec::new());
        let mut builder = TraceBuilder { log: &log, committed: 0, applied, told: reported };
        let reads = self.reads();
        let mut last: BTreeMap<u64, LogEvent> = BTreeMap::new();
        for (nth, seen) in self.0.iter().enumerate() {
            // Skip repeated leadership claims.
            if let LogEvent::Leads { member, .. } = seen
                && last.insert(*member, *seen) == Some(*seen)
            {
                continue;
            }
            builder.describe(nth, *seen, &reads);
        }
        let reported = builder.told;
        Trace { spec: "Failover".into(), run: run.into(), job: 0, told: reported }.line()
    }
}
