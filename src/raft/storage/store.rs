//! openraft's log storage: reads come from the [`Cache`] if possible, and all else goes to the
//! disk task.
//!
//! All records pass through one queue, so votes and entries become durable in the order openraft
//! issued them, and a vote is durable before it is acknowledged.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_rt::Env;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};

use crate::storage::cache::Cache;
use crate::storage::disk::{Disk, Done};
use crate::storage::error::FormatError;
use crate::storage::log::Contents;
use crate::storage::observer::{self, Visible};
use crate::storage::segment::Record;
use crate::storage::stored::{StoredLogId, StoredVote};
use crate::types::{Entry, LogId, TC, Vote};

/// Payload size at which an AppendEntries batch is closed.
static MESSAGE_BYTES: Knob<u64> = Knob::new("raft.store.message_bytes", 1 << 20, 1, 4 << 20);

struct Memory {
    log: Cache,
    vote: Option<Vote>,
    committed: Option<LogId>,
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

/// Cloneable handle to a member's log.
#[derive(Clone)]
pub(crate) struct Store<E: Env> {
    member: u64,
    memory: Arc<Mutex<Memory>>,
    disk: Disk<E>,
}

impl<E: Env> Store<E> {
    /// Creates the store from the recovered log contents.
    pub(crate) fn new(member: u64, contents: Contents, disk: Disk<E>) -> Result<Self, FormatError> {
        let (vote, last) = (contents.vote.map(Into::into), contents.last().map(Into::into));
        observer::show(member, || Visible::Opened(vote, last));
        let entries =
            contents.entries.into_iter().map(Entry::try_from).collect::<Result<_, _>>()?;
        let mut memory = Memory {
            log: Cache::new(contents.previous.map(Into::into), entries),
            vote: contents.vote.map(Into::into),
            committed: contents.committed.map(Into::into),
        };
        // A snapshot's last entry may be recorded as committed before the log is reset to it.
        // Ignore a commit record whose entry is not in this log.
        if !memory.committed.is_some_and(|id| memory.log.holds(id)) {
            memory.committed = None;
        }
        if flurm_base::planted::is("raft_forgets_its_vote") {
            // It can vote again in its last entry's term. In an earlier one, openraft would panic.
            memory.vote =
                memory.log.last().map(|id| Vote::new(id.leader_id.term.saturating_sub(1), member));
        }
        Ok(Self { member, memory: Arc::new(Mutex::new(memory)), disk })
    }

    /// The term of the durable vote; `None` if this member has seen no election.
    pub(crate) fn term(&self) -> Option<u64> {
        self.memory.lock().vote.map(|vote| vote.leader_id.term).filter(|term| *term > 0)
    }

    /// Flushes pending writes and stops the disk task.
    pub(crate) async fn close(&self) {
        self.disk.close().await;
    }

    /// Lets the next snapshot free the space of all entries so far.
    pub(crate) async fn start_segment(&self) {
        // Fails only if the log is closed.
        drop(self.disk.start_segment().await);
    }

    /// See [`Cache::purge_point`].
    pub(crate) fn purge_point(&self, snapshot: u64, count: u64, bytes: u64) -> Option<u64> {
        self.memory.lock().log.purge_point(snapshot, count, bytes)
    }

    /// See [`Cache::evict`].
    pub(crate) fn evict(&self, applied: u64) {
        self.memory.lock().log.evict(applied);
    }

    /// Reads a prefix of the unpurged entries in `range`, in about [`MESSAGE_BYTES`]. It is empty
    /// only if the log holds none of them.
    async fn read(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        // Each further round follows a purge or truncation that removed a part of `range`.
        loop {
            let wanted = {
                let log = &self.memory.lock().log;
                let evicted = log.evicted();
                let wanted = range.start.max(evicted.start)..range.end.min(evicted.end);
                if wanted.is_empty() {
                    return Ok(log.get(range, MESSAGE_BYTES.get()));
                }
                wanted
            };
            if let Some(entries) = self.read_evicted(wanted).await? {
                return Ok(entries);
            }
        }
    }

    /// Reads a prefix of `wanted` from the disk; `None` if a part of it was removed meanwhile.
    async fn read_evicted(&self, wanted: Range<u64>) -> io::Result<Option<Vec<Entry>>> {
        let stored = self.disk.read(wanted.clone(), MESSAGE_BYTES.get()).await?;
        let entries: Result<Vec<Entry>, _> = stored.into_iter().map(Entry::try_from).collect();
        let entries = entries.map_err(io::Error::other)?;
        let log = &self.memory.lock().log;
        if log.evicted().start > wanted.start || log.evicted().end < wanted.end {
            return Ok(None);
        }
        let is_expected =
            |(entry, index): (&Entry, u64)| entry.log_id.index == index && log.holds(entry.log_id);
        if entries.is_empty() || !entries.iter().zip(wanted.clone()).all(is_expected) {
            let text = format!("the log files do not hold entry {} as written", wanted.start);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        Ok(Some(entries))
    }

    /// Appends entries to the in-memory log.
    fn remember(&self, entries: &[Entry]) -> io::Result<()> {
        let mut memory = self.memory.lock();
        for entry in entries {
            let expected = memory.log.last().map_or(0, |id| id.index + 1);
            if entry.log_id.index != expected {
                return Err(io::Error::other(format!(
                    "cannot append entry {}: expected index {expected}",
                    entry.log_id.index
                )));
            }
            memory.log.push(entry.clone());
            let at = StoredLogId::from(entry.log_id).into();
            observer::show(self.member, || Visible::Appended(at, entry.into()));
        }
        Ok(())
    }
}

impl<E: Env> RaftLogReader<TC<E::Rt>> for Store<E> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut range, mut entries) = (half_open(&range), Vec::new());
        while !range.is_empty() {
            let mut more = self.read(range.clone()).await?;
            let Some(last) = more.last() else { break };
            range.start = last.log_id.index + 1;
            entries.append(&mut more);
        }
        Ok(entries)
    }

    /// openraft asks only for entries that it keeps in the log until the read ends. Should none be
    /// left, it survives an empty result, whereas an error would stop the member.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.memory.lock().vote)
    }
}

impl<E: Env> RaftLogStorage<TC<E::Rt>> for Store<E> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TC<E::Rt>>> {
        let memory = self.memory.lock();
        Ok(LogState { last_purged_log_id: memory.log.purged(), last_log_id: memory.log.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if !flurm_base::planted::is("raft_forgets_its_vote") {
            self.disk.write_through(vec![Record::Vote((*vote).into())]).await?;
        }
        // Publish the vote only once it is durable: readers use it to detect a leader change.
        self.memory.lock().vote = Some(*vote);
        observer::show(self.member, || Visible::Voted(StoredVote::from(*vote).into()));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // The commit index needs no sync of its own; it is written with the next append.
        self.memory.lock().committed = committed;
        if let Some(upto) = committed.map(StoredLogId::from) {
            observer::show(self.member, || Visible::Committed(upto.into()));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.memory.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TC<E::Rt>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.remember(&entries)?;
        let mut records = Vec::with_capacity(entries.len() + 1);
        records.extend(entries.iter().map(|entry| Record::Entry(entry.into())));
        let committed = self.memory.lock().committed;
        records.push(Record::Committed(committed.map(Into::into)));
        self.disk.write(records, Done::Flushed(callback)).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let has_cut = self.memory.lock().log.truncate(last.map_or(0, |id| id.index + 1));
        flurm_base::sometimes!(has_cut, "entries of a deposed leader were cut");
        observer::show(self.member, || Visible::Cut(last.map(|id| id.index)));
        self.disk.write_through(vec![Record::Truncate(last.map(Into::into))]).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let restart = {
            let log = &mut self.memory.lock().log;
            if log.purged().is_some_and(|purged| upto.index <= purged.index) {
                return Ok(());
            }
            let restart = log.last().is_none_or(|last| last.index < upto.index);
            log.purge(upto);
            restart
        };
        observer::show(self.member, || Visible::Purged(StoredLogId::from(upto).into()));
        // openraft's core waits for this call, so an ordinary purge goes on in the background.
        if restart {
            self.disk.reset(upto.into()).await
        } else {
            self.disk.purge(upto.into()).await
        }
    }
}
