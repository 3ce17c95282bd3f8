//! Applies a peer's batches in order, and each change once.

use flurm_base::{JobId, planted};

use super::Peer;
use super::exchange::{BatchEntry, JobBatch, Notice, Position};
use super::membership::{job_ids_of, member_bit, origin_of};
use super::record::Stage;
use crate::cluster::apply::Context;
use crate::{Cluster, Job, Reply};

/// No job has that many offers; a report of a later one is ignored.
pub(super) const GENERATION_MAX: u32 = u32::MAX / 2;

impl Peer {
    /// Whether a batch is older than one that was applied.
    fn is_ahead_of(&self, batch: &JobBatch) -> bool {
        batch.clock < Position { epoch: self.position.epoch, cursor: self.seen }
    }

    /// Whether the sender has lost or purged changes that were not applied here.
    fn must_restart(&self, batch: &JobBatch) -> bool {
        let is_behind = self.position.cursor.max(self.base) < batch.floor;
        batch.clock.epoch > self.position.epoch || is_behind
    }
}

impl Cluster {
    /// The stamp after which the entries of `batch` would be applied; `None` if the batch would
    /// change nothing.
    pub fn wanted_after(&self, peer: u8, batch: &JobBatch) -> Option<u64> {
        let known = self.peer(peer)?;
        if planted::is("model_applies_stale_federation_batches") && known.is_ahead_of(batch) {
            return Some(batch.after);
        }
        // A job that the lost history started must be gone before its grant is returned.
        if known.is_ahead_of(batch) || self.awaited_nodes().len() > 0 {
            return None;
        }
        let acknowledges_too_much = self.acknowledged_by(batch) > self.federation.clock.cursor;
        if acknowledges_too_much || batch.through > batch.clock.cursor {
            return None;
        }
        if known.must_restart(batch) {
            return Some(if batch.after == 0 { 0 } else { batch.through });
        }
        let cursor = known.position.cursor;
        let continues = batch.after <= cursor;
        let is_news = continues && (cursor < batch.through || self.ends_wait(peer, batch));
        let has_copies = self.federation.records.range(job_ids_of(peer)).next().is_some();
        let acknowledges = has_copies && self.acknowledged_by(batch) > known.acknowledged;
        (is_news || acknowledges).then_some(if continues { cursor } else { batch.through })
    }

    fn acknowledged_by(&self, batch: &JobBatch) -> u64 {
        if batch.received.epoch == self.federation.clock.epoch { batch.received.cursor } else { 0 }
    }

    /// Whether a batch completes the reports of a peer that has dropped the grants of earlier epochs.
    fn ends_wait(&self, peer: u8, batch: &JobBatch) -> bool {
        self.federation.awaited & member_bit(peer) != 0
            && batch.received.epoch == self.federation.clock.epoch
            && batch.through == batch.clock.cursor
    }

    pub(super) fn receive(&mut self, cx: &mut Context<'_>, peer: u8, batch: &JobBatch) -> Reply {
        let Some(after) = self.wanted_after(peer, batch) else { return Reply::Stale };
        let mut state = self.federation.peers[&peer].clone();
        // First, because an offer replaces only a copy whose report is acknowledged.
        let acknowledged = self.acknowledged_by(batch);
        self.drop_reports(peer, state.acknowledged, acknowledged);
        state.acknowledged = state.acknowledged.max(acknowledged);
        self.federation.peers.insert(peer, state.clone());
        if state.must_restart(batch) {
            flurm_base::sometimes!(
                state.position.cursor > 0,
                "a sibling read its origin's records from the beginning"
            );
            self.drop_unstarted_copies(cx, peer);
            state.position = Position { epoch: batch.clock.epoch, cursor: 0 };
            state.base = batch.clock.cursor;
        }
        state.seen = batch.clock.cursor;
        if batch.after <= state.position.cursor {
            let mut entries = batch.entries.iter().filter(|entry| entry.changed > after);
            let unapplied = entries.find(|entry| !self.apply_entry(cx, peer, entry));
            let through = unapplied.map_or(batch.through, |entry| entry.changed - 1);
            state.position.cursor = after.max(through);
            if unapplied.is_none() && self.ends_wait(peer, batch) {
                self.federation.awaited &= !member_bit(peer);
                self.touch_own_jobs(cx);
            }
        }
        self.federation.peers.insert(peer, state);
        Reply::Done
    }

    /// Returns false if the entry must be sent again.
    fn apply_entry(&mut self, cx: &mut Context<'_>, peer: u8, entry: &BatchEntry) -> bool {
        let (id, generation) = (entry.job, entry.generation);
        match &entry.notice {
            // The report must find the recovered job after its cleanup, or both would run.
            Notice::Report(Stage::Started(_)) if self.is_recovering(peer, id) => return false,
            Notice::Report(_) if generation > GENERATION_MAX => {}
            Notice::Report(stage) => self.on_report(cx, peer, id, generation, stage),
            // Only a job's origin decides about it.
            _ if origin_of(id) != peer => {}
            Notice::Offer(offer) => return self.on_offer(cx, id, generation, offer),
            Notice::Grant { is_started, cancel } => {
                self.on_grant(cx, id, generation, *is_started, *cancel);
            }
            Notice::Withdraw => self.drop_if_unstarted(cx, id),
        }
        true
    }

    /// Whether a job from before a recovery has nodes here, while `peer` has yet to report.
    fn is_recovering(&self, peer: u8, id: JobId) -> bool {
        let has_nodes = |job: &Job| !job.base.is_terminal() && !job.is_pending_without_nodes();
        self.federation.awaited & member_bit(peer) != 0 && self.jobs.get(&id).is_some_and(has_nodes)
    }

    /// Drops the acknowledged reports that have no job.
    fn drop_reports(&mut self, peer: u8, after: u64, through: u64) {
        if through <= after {
            return;
        }
        let stamped = self.federation.changes.range(after + 1..=through).map(|(_, id)| *id);
        let is_over = |id: &JobId| {
            let stage = self.federation.records[id].stage();
            let has_no_job = matches!(stage, Some(Stage::Returned(_) | Stage::Declined(_)))
                || !self.jobs.contains_key(id);
            origin_of(*id) == peer && has_no_job
        };
        for id in Vec::from_iter(stamped.filter(is_over)) {
            self.federation.take(id);
        }
    }
}
