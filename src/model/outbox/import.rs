//! Continues the accounting records of imported jobs and reservations.
//!
//! An external storage has their records from the former controller, so they are tracked without
//! being sent again.

use flurm_base::{JobId, Time};

use crate::{Cluster, JobKey, JobRecord, Reason, Storage};

impl Cluster {
    /// Tracks a job under the key of its existing record.
    pub(crate) fn track_imported_job(&mut self, at: Time, key: JobKey) {
        if !self.is_recording() {
            return;
        }
        let id = key.job;
        let has_ended = self.jobs[&id].end.is_some();
        self.record_unless(has_ended || self.has_former_records(), |cluster| {
            let script = cluster.track(id);
            let tracked = cluster.tracker.jobs.get_mut(&id).expect("tracked above");
            (tracked.key, tracked.content) = (key, None);
            cluster.record_job(at, id);
            script.into_iter().for_each(|script| cluster.record_of_job(script));
            let steps = cluster.steps.get(&id).into_iter().flat_map(|it| it.running.keys());
            for step in steps.copied().collect::<Vec<u32>>() {
                cluster.record_step_start(id, step);
            }
        });
    }

    /// Makes the job's later records keep what only its existing one knows.
    pub(crate) fn continue_imported_record(
        &mut self,
        at: Time,
        id: JobId,
        reason: Reason,
        is_stored: bool,
    ) {
        self.track_state(at, id);
        let is_stored = is_stored && self.has_former_records();
        let Some((job, tracked)) = self.jobs.get(&id).zip(self.tracker.jobs.get_mut(&id)) else {
            return;
        };
        tracked.reason = reason;
        if let Some(seen) = &mut tracked.seen {
            seen.was_placed |= job.spec.placed_cpus().is_some();
        }
        let Some(report) = &mut tracked.report else { return };
        // Other jobs were probably last reported at their submission.
        if job.start.is_some() || job.array.is_some() {
            report.reason = reason;
        }
        report.eligible = report.eligible.and(job.eligible);
        if is_stored {
            report.priority = JobRecord::STORED_PRIORITY;
        }
    }

    /// Tracks a reservation under its existing ID.
    pub(crate) fn track_imported_reservation(&mut self, at: Time, name: &str, id: u32) {
        let last = std::mem::replace(&mut self.tracker.reservation_last, id.saturating_sub(1));
        if self.has_storage() {
            self.record_unless(self.has_former_records(), |it| it.record_reservation(at, name));
        }
        self.skip_reservation_ids(last.max(id));
    }

    pub(crate) fn skip_reservation_ids(&mut self, last: u32) {
        self.tracker.reservation_last = self.tracker.reservation_last.max(last);
    }

    /// Records the jobs that the import itself has changed, and the nodes that are out of service.
    pub(crate) fn record_imported_changes(&mut self, at: Time) {
        let touched: Vec<JobId> = std::mem::take(&mut self.touched.0);
        touched.into_iter().for_each(|id| self.record_job(at, id));
        if self.has_storage() {
            for name in self.nodes.keys().cloned().collect::<Vec<_>>() {
                self.record_node(at, &name);
            }
        }
    }

    fn has_former_records(&self) -> bool {
        self.settings.recording.storage == Storage::External
    }

    /// Runs `record`. If `is_known`, its records are discarded.
    fn record_unless(&mut self, is_known: bool, record: impl FnOnce(&mut Self)) {
        let take = |cluster: &mut Self| {
            let tracker = &mut cluster.tracker;
            (std::mem::take(&mut tracker.accounting), std::mem::take(&mut tracker.completions))
        };
        let kept = is_known.then(|| take(self));
        record(self);
        if let Some(outboxes) = kept {
            (self.tracker.accounting, self.tracker.completions) = outboxes;
        }
    }
}
