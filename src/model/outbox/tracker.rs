//! Turns state changes into records, by comparing the state with what was last recorded.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{ArcMap, AttemptId, JobId, Time, codec};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::cluster_records::TrackedReservation;
use super::jobs::TrackedJob;
use super::triggers::Update;
use crate::cluster::apply::Outcome;
use crate::{
    Amounts, Cluster, Command, Errno, Event, NodeName, Operation, Outbox, OutboxAct, Queue, Record,
    Refusal, Reply, Storage, TresCounts,
};

/// The outboxes, and a summary of what they have been told. Hashes stand for recorded content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tracker {
    pub(super) accounting: Outbox,
    pub(super) completions: Outbox,
    /// The storage that `accounting` is numbered for.
    storage: Storage,
    pub(super) jobs: ArcMap<JobId, TrackedJob>,
    /// Nodes that are out of service.
    pub(super) nodes: OrdMap<NodeName, u64>,
    pub(super) reservations: flurm_base::Shared<BTreeMap<String, TrackedReservation>>,
    pub(super) reservation_last: u32,
    pub(super) registered: Option<u64>,
    pub(super) resources: Option<u64>,
    pub(super) import: Option<u64>,
}

impl Tracker {
    /// The outboxes, for a state that has lost everything that they describe.
    pub(crate) fn outboxes_only(&self) -> Self {
        Self {
            accounting: self.accounting.clone(),
            completions: self.completions.clone(),
            storage: self.storage,
            reservation_last: self.reservation_last,
            ..Self::default()
        }
    }

    /// Keeps the record of a pending job whose attempt gets another ID.
    pub(crate) fn rename_attempt(&mut self, job: JobId, attempt: AttemptId) {
        if let Some(tracked) = self.jobs.get_mut(&job) {
            tracked.attempt = attempt;
        }
    }
}

/// A hash that only detects changes; a collision delays a record until the next change.
pub(super) fn fingerprint(value: &impl Serialize) -> u64 {
    let digest = |digest: u64, byte: &u8| (digest ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    codec::encode(value).iter().fold(0xcbf2_9ce4_8422_2325, digest)
}

/// The non-zero counts of `amounts`.
pub(super) fn counts(amounts: &Amounts) -> TresCounts {
    let plain = ["cpu", "mem", "node", "billing"].map(|name| (name.to_owned(), amounts.of(name)));
    let others = amounts.others.iter().map(|(name, count)| (name.clone(), *count));
    plain.into_iter().chain(others).filter(|(_, count)| *count > 0).collect()
}

impl Cluster {
    /// One of the outboxes.
    pub fn outbox(&self, queue: Queue) -> &Outbox {
        match queue {
            Queue::Accounting => &self.tracker.accounting,
            Queue::Completions => &self.tracker.completions,
        }
    }

    /// Whether jobs are tracked for any outbox.
    pub(super) fn is_recording(&self) -> bool {
        self.has_storage() || self.settings.recording.completions
    }

    pub(super) fn has_storage(&self) -> bool {
        self.settings.recording.storage != Storage::None
    }

    /// Appends a record for the accounting storage, and returns whether it was kept.
    pub(super) fn record(&mut self, record: Record) -> bool {
        let backlog_max = self.settings.recording.backlog_max;
        self.has_storage() && self.tracker.accounting.push(Arc::new(record), backlog_max)
    }

    /// The nodes with their indexes; a node that is gone has none and is left at 0.
    pub(super) fn indexed<'a>(
        &self,
        names: impl Iterator<Item = &'a NodeName>,
    ) -> Vec<(NodeName, u32)> {
        let index = |name: &NodeName| self.nodes.get(name).map_or(0, |node| node.index);
        names.map(|name| (name.clone(), index(name))).collect()
    }

    /// Records the changes that `command` has made.
    pub(crate) fn record_changes(&mut self, command: &Command, events: &[Event]) {
        if let Operation::Configure { .. } = &command.operation {
            self.record_configuration(command.at);
        }
        if !self.is_recording() {
            return;
        }
        let at = self.updated.jobs.max(self.updated.nodes);
        let mut touched = self.touched().to_vec();
        touched.sort_unstable();
        touched.dedup();
        let update = Update::of(command);
        touched.iter().for_each(|id| self.record_job_after(at, *id, update));
        if self.reports_as_slurmctld() {
            // A record has the reason from before the command, and so has a new task of an array.
            touched.into_iter().for_each(|id| self.track_state(at, id));
        }
        if !self.has_storage() {
            return;
        }
        for event in events {
            match event {
                Event::StepChanged(id, step) => self.record_step_start(*id, *step),
                Event::NodeChanged(name) | Event::NodeRemoved(name) => self.record_node(at, name),
                _ => {}
            }
        }
        match &command.operation {
            Operation::CreateNodes { .. }
            | Operation::DeleteNode { .. }
            | Operation::OfAssociations { .. } => self.record_resources(command.at),
            Operation::PutReservation { reservation, .. } if reservation.name.is_empty() => {
                self.record_reservations(command.at);
            }
            Operation::PutReservation { reservation, .. } => {
                self.record_reservation(command.at, &reservation.name);
            }
            Operation::DeleteReservation { name, .. }
            | Operation::ReservationOver { name }
            | Operation::EvaluateReservation { name } => self.record_reservation(command.at, name),
            _ => {}
        }
    }

    /// Follows a change of the storage, and records everything that it has not been told.
    fn record_configuration(&mut self, at: Time) {
        if !self.settings.recording.completions {
            self.tracker.completions.trim(u64::MAX);
        }
        if self.tracker.storage != self.settings.recording.storage {
            self.tracker.storage = self.settings.recording.storage;
            self.begin_epoch(at);
        }
        if !self.has_storage() {
            self.tracker.accounting.trim(u64::MAX);
        }
        if !self.is_recording() {
            self.tracker.jobs = ArcMap::default();
            return;
        }
        self.record_everything(at);
    }

    fn record_everything(&mut self, at: Time) {
        if self.has_storage() {
            self.record_registration(at);
            self.record_resources(at);
            let nodes = self.nodes.keys().chain(self.tracker.nodes.keys());
            for name in nodes.cloned().collect::<Vec<_>>() {
                self.record_node(at, &name);
            }
            self.record_reservations(at);
        }
        for id in self.jobs.values().map(|job| job.id).collect::<Vec<_>>() {
            self.record_job(at, id);
            let steps = self.steps.get(&id).into_iter().flat_map(|steps| steps.running.keys());
            for step in steps.copied().collect::<Vec<_>>() {
                self.record_step_start(id, step);
            }
        }
    }

    /// Restarts the numbering, and forgets what was recorded so that it is recorded again.
    fn begin_epoch(&mut self, at: Time) {
        let tracker = &mut self.tracker;
        let epoch = u64::try_from(at.micros()).unwrap_or(0).max(tracker.accounting.epoch() + 1);
        tracker.accounting.restart(epoch);
        (tracker.registered, tracker.resources, tracker.import) = (None, None, None);
        tracker.nodes.clear();
        tracker.reservations.clear();
        tracker.jobs.update_all(TrackedJob::forget_recorded);
    }

    pub(crate) fn act_on_outbox(&mut self, at: Time, act: &OutboxAct) -> Outcome {
        let recording = &self.settings.recording;
        match act {
            OutboxAct::Trim { queue, epoch, .. } if self.outbox(*queue).epoch() != *epoch => {
                return Ok(Reply::Stale);
            }
            OutboxAct::Trim { queue: Queue::Accounting, through, .. } => {
                self.tracker.accounting.trim(*through);
            }
            OutboxAct::Trim { through, .. } => self.tracker.completions.trim(*through),
            OutboxAct::Write(_) if recording.storage != Storage::Embedded => {
                return Err(Refusal::new(
                    Errno::ESLURM_NOT_SUPPORTED,
                    "accounting is not embedded",
                ));
            }
            OutboxAct::Write(bytes) => {
                if !self.tracker.accounting.has_room(bytes.len(), recording.backlog_max) {
                    return Err(Refusal::new(
                        Errno::ESLURM_DISABLED,
                        "the accounting backlog is full",
                    ));
                }
                self.record(Record::Write(bytes.clone()));
            }
            OutboxAct::Restart { epoch } if self.tracker.accounting.epoch() != *epoch => {
                return Ok(Reply::Stale);
            }
            OutboxAct::Restart { .. } => {
                self.begin_epoch(at);
                self.record_everything(at);
            }
        }
        Ok(Reply::Done)
    }
}
