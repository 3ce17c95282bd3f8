//! A replica's part in surviving a panic in `apply`: it restores the state before the entry and
//! applies nothing more, until the log discards the entry or the leader's state is installed.

use std::collections::VecDeque;
use std::ops::Range;

use flurm_base::panics::{Panic, contain};
use flurm_base::{codec, planted};
use flurm_model::{Applied, Cluster, ClusterAct, Command, Operation, Reply, Stamp};
use flurm_raft::StateMachine;

use super::history::History;
use super::position::{Position, SharedPosition, Stall};
use super::{PlantedPanics, Replica};
use crate::metrics::Page;
use crate::notify::Notify;

/// The result of an entry on which `apply` panicked. No encoded [`Reply`] is equal to it.
pub(super) const PANICKED: &[u8] = &[0xFF];
/// The result of an entry that waits behind a stall.
pub(super) const WAITING: &[u8] = &[];
/// Size limit of the waiting entries. Only those that follow a copied state are needed.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// A committed log entry.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) bytes: &'a [u8],
    pub(super) command: &'a Command,
}

/// The latest entries behind a stall, with their indexes and terms.
#[derive(Default)]
struct Waiting {
    entries: VecDeque<(u64, u64, Box<[u8]>)>,
    bytes: usize,
    /// The last entry that is neither applied nor kept.
    missing: u64,
}

impl Waiting {
    fn push(&mut self, entry: Entry<'_>) {
        self.entries.push_back((entry.index, entry.term, entry.bytes.into()));
        self.bytes += entry.bytes.len();
        while self.bytes > WAITING_BYTES_MAX
            && let Some((index, _, bytes)) = self.entries.pop_front()
        {
            (self.missing, self.bytes) = (index, self.bytes - bytes.len());
        }
    }
}

/// The state of the protocol in one replica. None of it is stored: it follows from the log.
#[derive(Default)]
pub(super) struct Containment {
    pub(super) build: u64,
    planted: PlantedPanics,
    pub(super) position: Position,
    pub(super) published: SharedPosition,
    /// Notified when the supervisor may have work.
    pub(super) supervisor: Notify,
    /// Number of rollbacks, copies and upgrades, after which the stored snapshot should be replaced.
    pub(super) repairs: u64,
    history: History,
    waiting: Waiting,
    /// The message of the panic that caused the stall.
    cause: String,
    panics: u64,
    discards: u64,
}

impl Containment {
    pub(super) fn new(build: u64, planted: PlantedPanics) -> Self {
        if !planted.is_empty() {
            tracing::warn!("apply will panic on purpose: {planted:?}");
        }
        Self { build: planted.mix_into(build), planted, ..Self::default() }
    }

    /// Notes that the state is replaced by one whose index is not known yet.
    pub(super) fn forget(&mut self) {
        (self.history, self.waiting) = Default::default();
        (self.position.stall, self.position.foreign) = (None, u64::MAX);
        self.position.generation += 1;
    }
}

impl Replica {
    /// Applies an entry, unless the replica is stalled, and returns its result.
    ///
    /// # Errors
    /// `apply` panicked on an entry that cannot be discarded. The state is then unusable.
    pub(super) fn process(&mut self, entry: Entry<'_>) -> Result<Vec<u8>, Panic> {
        let (own, stamp) = (&mut self.containment, Stamp::of(entry.bytes));
        let confirmed = match stamp {
            Some(stamp) => stamp.applied,
            None => own.position.clamp(entry.index),
        };
        own.position.confirmed = own.position.confirmed.max(confirmed);
        if stamp.is_some_and(|stamp| stamp.build != own.build) {
            own.position.foreign = entry.index;
        }
        if let Some(range) = entry.command.discards(entry.index) {
            self.discard(range, entry.term);
        }
        if self.containment.position.stall.is_some() {
            self.containment.waiting.push(entry);
            return Ok(WAITING.to_vec());
        }
        let reply = match &entry.command.operation {
            // These must succeed even if `apply` panics on every command.
            Operation::OfCluster {
                act: ClusterAct::Confirm | ClusterAct::Discard { .. }, ..
            } => Reply::Done,
            _ => match contain(|| self.apply_command(entry.command)) {
                Ok(applied) => self.record(entry, applied),
                Err(panic) => return self.roll_back(entry, stamp, panic),
            },
        };
        let own = &mut self.containment;
        own.position.applied = entry.index;
        own.history.trim(own.position.confirmed);
        Ok(codec::encode(&reply))
    }

    fn apply_command(&mut self, command: &Command) -> Applied {
        let planted = &self.containment.planted;
        let before = (!planted.is_empty()).then(|| self.cluster.clone());
        let applied = self.cluster.apply(command);
        if let Some(before) = before {
            planted.check(&before, &self.cluster, &applied.events);
        }
        applied
    }

    fn record(&mut self, entry: Entry<'_>, applied: Applied) -> Reply {
        if self.cluster.has_stamps() {
            self.containment.history.push(entry.index, entry.bytes, &self.cluster);
        }
        self.observe(entry, &applied.events);
        applied.reply
    }

    /// Undoes the partial effects of an entry, and stalls there.
    fn roll_back(
        &mut self,
        entry: Entry<'_>,
        stamp: Option<Stamp>,
        panic: Panic,
    ) -> Result<Vec<u8>, Panic> {
        let (own, Entry { index, term, .. }) = (&mut self.containment, entry);
        let Some((stamp, before)) = stamp.zip(own.history.before(index)) else { return Err(panic) };
        if !planted::is("host_keeps_the_effects_of_a_panic") {
            self.cluster = before;
        }
        tracing::error!(
            "BUG: apply panicked on log entry {index}: {:?}; its effects were rolled back; keep a \
             copy of the data directory and report this",
            panic.0
        );
        own.panics += u64::from(self.started.is_some());
        let is_witness = stamp.build == own.build || planted::is("host_discards_for_another_build");
        own.position.stall = Some(Stall { index, term, is_witness });
        (own.waiting.missing, own.cause) = (index, panic.0);
        Ok(PANICKED.to_vec())
    }

    /// Returns to the state before the entries `range`.
    fn discard(&mut self, range: Range<u64>, term: u64) {
        let (own, Range { start, end }) = (&mut self.containment, range);
        tracing::error!("log entry {start} is discarded, because apply panicked on it");
        own.discards += u64::from(self.started.is_some());
        (own.position.confirmed, own.position.discarded) = (end, end);
        if own.position.stall.is_some_and(|stall| stall.index < start) {
            return;
        }
        if start <= own.position.applied && !planted::is("host_ignores_a_discard") {
            own.position.generation += 1;
            let Some(before) = own.history.before(start) else {
                own.position.stall = Some(Stall { index: start, term, is_witness: false });
                own.waiting.missing = end;
                own.cause = "it is discarded, and the restored snapshot includes it".into();
                return;
            };
            flurm_base::sometimes!("a replica undid an entry on which another build panicked");
            own.repairs += 1;
            own.supervisor.notify();
            self.replace(before);
            self.observers.restored_at(end);
        }
        let own = &mut self.containment;
        own.history = History::starting_at(end, &self.cluster);
        (own.position.stall, own.waiting) = (None, Waiting::default());
    }

    /// Continues from a state that was restored, and includes the entries up to `index`.
    pub(super) fn continue_after(&mut self, index: u64) {
        let (has_stamps, own) = (self.cluster.has_stamps(), &mut self.containment);
        own.forget();
        (own.position.applied, own.position.foreign) = (index, 0);
        if has_stamps {
            own.history = History::starting_at(index, &self.cluster);
            (own.position.foreign, own.position.discarded) = (index, index);
        }
        self.observers.restored_at(index);
    }

    /// Ends a stall with the leader's state after the entry `index`, which Raft has passed to this
    /// replica. Returns the replaced state, or `None` if the copy is of no use any more.
    pub(super) fn install_copy(&mut self, index: u64, cluster: Cluster) -> Option<Cluster> {
        let own = &mut self.containment;
        if own.position.stall.is_none() || index < own.waiting.missing {
            return None;
        }
        own.repairs += 1;
        // The waiting entries raise it again, and the history must last until they have.
        own.position.confirmed = own.position.confirmed.min(index);
        let waiting = std::mem::take(&mut own.waiting).entries;
        let old = self.replace(cluster);
        self.continue_after(index);
        for (at, term, bytes) in waiting.into_iter().filter(|(at, ..)| index < *at) {
            self.apply_entry(at, term, &bytes);
        }
        if self.failure().is_none() {
            self.publish();
        }
        Some(old)
    }

    pub(super) fn publish(&mut self) {
        self.containment.position.has_stamps = self.cluster.has_stamps();
        let own = &self.containment;
        own.published.set(own.position);
        if !own.position.is_final() {
            own.supervisor.notify();
        }
    }

    /// The index of the entry at which this replica is stalled, and the cause.
    pub fn stall(&self) -> Option<(u64, &str)> {
        self.containment.position.stall.map(|stall| (stall.index, &*self.containment.cause))
    }

    /// Whether the state has the effects of all entries, and none that may yet be discarded.
    pub(crate) fn is_final(&self) -> bool {
        self.containment.position.is_final()
    }

    pub(crate) fn add_panics_to(&self, page: &mut Page) {
        let help = "Log entries on which this controller's apply panicked";
        page.counter("flurm_apply_panics", help, self.containment.panics);
        let help = "Log entries that the controllers discarded after a panic";
        page.counter("flurm_apply_discards", help, self.containment.discards);
        let help = "Whether this controller is stalled at a log entry that it cannot apply";
        page.gauge("flurm_apply_stalled", help, self.stall().is_some().into());
    }
}
