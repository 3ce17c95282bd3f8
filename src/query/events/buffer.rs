//! The bounded buffer of recent events.

use std::cmp::Ordering;

use flurm_base::{JobId, planted};
use flurm_ctld::Identity;
use flurm_ctld::Visibility;
use flurm_model::{Cluster, Command, Event as Change};
use imbl::Vector;

use super::cursor::{Cursor, EventsError, Position, Since};
use super::derive::Deriver;
use super::event::Event;
use super::filter::Selection;
use super::record::{EventType, Record, Subject};

/// Events that are retained: those of 100,000 jobs with one step each, and more.
pub const EVENTS_MAX: usize = 1 << 19;
/// Memory that they may take.
pub const BYTES_MAX: usize = 128 << 20;

/// The recent events of one replica.
#[derive(Debug)]
pub struct EventLog {
    deriver: Deriver,
    records: Vector<Record>,
    bytes: usize,
    events_max: usize,
    bytes_max: usize,
    /// Every event between these places is retained. Unknown after a snapshot, until its index is
    /// told or an entry follows.
    range: Option<(Position, Position)>,
}

/// The reader's identity, for `PrivateData`.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    /// The verified identity.
    pub identity: Identity,
    /// The login name and gids; needed with `MCSParameters=privatedata`.
    pub user: Option<&'a (String, Vec<u32>)>,
    /// `PrivateData` as bits.
    pub private_data: u16,
}

/// Consecutive events that were copied from the buffer, without those that the reader may not see.
#[derive(Debug)]
pub struct Batch {
    records: Vec<Record>,
    /// Where the next read continues.
    pub cursor: Cursor,
    /// Whether the buffer has no later event.
    pub is_last: bool,
}

impl Batch {
    /// The events that `selection` matches. This is the costly part of reading, and needs no lock.
    pub fn events<'a>(&'a self, selection: &'a Selection) -> impl Iterator<Item = Event> + 'a {
        let selected = self.records.iter().filter(|record| selection.matches(record));
        selected.map(|record| Event::of(record, self.cursor))
    }
}

impl Default for EventLog {
    /// The buffer of a log that is applied from its first entry.
    fn default() -> Self {
        Self::with_limits(EVENTS_MAX, BYTES_MAX)
    }
}

impl EventLog {
    /// Like [`Self::default`], with other bounds.
    pub fn with_limits(events_max: usize, bytes_max: usize) -> Self {
        let (deriver, records) = Default::default();
        Self { deriver, records, bytes: 0, events_max, bytes_max, range: Some(Default::default()) }
    }

    /// A copy for reading, made in constant time.
    pub fn frozen(&self) -> Self {
        Self { deriver: Deriver::default(), records: self.records.clone(), ..*self }
    }

    /// Drops all events, because a snapshot has replaced the state.
    pub fn restored(&mut self, cluster: &Cluster) {
        let empty = Self::with_limits(self.events_max, self.bytes_max);
        *self = Self { deriver: Deriver::of(cluster), range: None, ..empty };
        if planted::is("ctld_events_skip_a_snapshot") {
            self.range = Some(Default::default());
        }
    }

    /// Notes the last log index that the restored snapshot covers.
    pub fn restored_at(&mut self, index: u64) {
        self.range.get_or_insert((Position::after(index), Position::after(index)));
    }

    /// Records the events of the entry `index`, whose `command` caused `changes` and left
    /// `cluster`.
    pub fn applied(
        &mut self,
        index: u64,
        command: &Command,
        changes: &[Change],
        cluster: &Cluster,
    ) {
        let mut start = self.range.map_or(Position { index, offset: 0 }, |(start, _)| start);
        let end = Position::after(index);
        let derived = self.deriver.derive(command, changes, cluster);
        let (count, time) = (derived.len(), command.at);
        for ((kind, subject), offset) in derived.into_iter().zip(1u32..) {
            // The cursor of an entry's last event is still valid after a snapshot of that entry.
            let position = if offset as usize == count { end } else { Position { index, offset } };
            while self.records.len() >= self.events_max || self.bytes > self.bytes_max {
                let Some(oldest) = self.records.pop_front() else { break };
                self.bytes -= oldest.bytes_beside(self.records.front());
                start = oldest.position;
            }
            let record = Record { position, time, kind, subject };
            self.bytes += record.bytes_beside(self.records.back());
            self.records.push_back(record);
        }
        self.range = Some((start, end));
    }

    /// The number of retained events, and an estimate of their size in bytes.
    pub fn size(&self) -> (usize, usize) {
        (self.records.len(), self.bytes)
    }

    /// Copies what `reader` may see of the next `limit` events.
    ///
    /// `applied` is a log index that this replica has reached; entries that Raft handles itself can
    /// take it past the last command. The replica must have reached every cursor issued so far.
    ///
    /// # Errors
    /// The cursor has expired or is not from this log, or the replica has no usable state.
    pub fn read(
        &self,
        since: Since,
        limit: usize,
        applied: u64,
        reader: Reader<'_>,
        cluster: &Cluster,
    ) -> Result<Batch, EventsError> {
        let Some((start, end)) = self.range.filter(|_| cluster.is_configured()) else {
            return Err(EventsError::Unavailable("this controller is starting".to_owned()));
        };
        let end = Cursor::new(cluster, end.max(Position::after(applied)));
        let from = match since {
            Since::Oldest => start,
            Since::Now => end.position,
            Since::Cursor(cursor) => check(cursor, start, end)?,
        };
        let order = |record: &Record| record.position.cmp(&from).then(Ordering::Less);
        let (Ok(first) | Err(first)) = self.records.binary_search_by(order);
        let last = first.saturating_add(limit).min(self.records.len());
        let is_last = last == self.records.len();
        let records = (first..last).map(|at| &self.records[at]);
        let reached = records.clone().next_back().map_or(from, |it| it.position);
        let Reader { identity, user, private_data } = reader;
        let visibility = Visibility::new(cluster, identity, user, &[], private_data);
        let visible = records.filter(|it| is_visible(it, visibility));
        let cursor = if is_last { end } else { end.at(reached) };
        Ok(Batch { records: visible.cloned().collect(), cursor, is_last })
    }

    /// The last `limit` events that `reader` may see of the job record `id`, oldest first. Those of
    /// an array task include the array's submission. The job may have been purged.
    pub fn job_history(
        &self,
        id: JobId,
        limit: usize,
        reader: Reader<'_>,
        cluster: &Cluster,
    ) -> Vec<Event> {
        let Reader { identity, user, private_data } = reader;
        let visibility = Visibility::new(cluster, identity, user, &[], private_data);
        let origin = Cursor::new(cluster, Position::default());
        let mut array = cluster.job(id).and_then(|job| job.array.as_ref()).map(|array| array.job);
        let mut events = Vec::new();
        for record in self.records.iter().rev() {
            let Some(job) = record.job() else { continue };
            let is_submission = record.kind == EventType::JobSubmitted;
            if job.id != id && !(is_submission && Some(job.id) == array) {
                continue;
            }
            array = job.labels.array;
            if events.len() < limit && is_visible(record, visibility) {
                events.push(Event::of(record, origin));
            }
            if is_submission || events.len() == limit {
                break;
            }
        }
        events.reverse();
        events
    }
}

/// Returns the cursor's position if all events after it are retained.
fn check(cursor: Cursor, start: Position, end: Cursor) -> Result<Position, EventsError> {
    cursor.check_origin(end)?;
    if cursor.position < start {
        let oldest = end.at(start);
        return Err(EventsError::Expired(format!(
            "cursor {cursor} has expired: events are retained only from {oldest} on"
        )));
    }
    if end < cursor {
        return Err(EventsError::Foreign(format!("cursor {cursor} is beyond the end of the log")));
    }
    Ok(cursor.position)
}

/// Applies `PrivateData`. Hidden partitions hide nothing, as with `squeue --all`.
fn is_visible(record: &Record, visibility: Visibility<'_>) -> bool {
    match &record.subject {
        Subject::Job(job) => {
            let labels = &job.labels;
            visibility.job_of(labels.uid, labels.account.as_deref(), labels.mcs_label.as_deref())
        }
        Subject::Node { .. } => visibility.nodes().is_ok(),
        Subject::Partition { .. } => visibility.partitions().is_ok(),
        Subject::Cluster => true,
    }
}
