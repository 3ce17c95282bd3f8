//! When slurmctld 26.05 reports a job to the accounting storage, from cluster version 22 on.
//!
//! It does so at a submission, requeue or start, after certain updates, when the job becomes eligible
//! or loses its account or QOS, and when tasks leave an array's record. A task that is split off has
//! no record until it is updated or starts.

use flurm_base::{JobId, Span, Time};

use super::jobs::head;
use super::reported::Report;
use super::seen::{Seen, is_recorded};
use super::tracker::fingerprint;
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, Command, Hold, Job, JobBase, JobChanges,
    PriorityChange, Reason,
};

/// slurmctld reports the rest of an array when it next saves its state, which takes up to this long.
const ARRAY_REPORT_DELAY: Span = Span::secs(5);

/// A client's update of a job.
#[derive(Clone, Copy)]
pub(super) struct Update<'c> {
    by: Actor,
    changes: &'c JobChanges,
}

impl<'c> Update<'c> {
    pub(super) fn of(command: &'c Command) -> Option<Self> {
        command.operation.job_changes().map(|(by, changes)| Self { by, changes })
    }

    /// Whether it is reported even if [`content`] stays the same.
    fn is_reported(self, job: &Job, seen: &Seen) -> bool {
        let changes = self.changes;
        let sets_priority = match changes.priority {
            // The priority of such a job is 0 already.
            _ if seen.is_held || job.gives_cpus_away() => false,
            Some(PriorityChange::Hold { .. }) => job.hold != Hold::None,
            Some(PriorityChange::Set(priority)) => !self.by.privileged && priority <= job.priority,
            Some(PriorityChange::Release) => self.by.privileged,
            None => false,
        };
        let repeats_list = job.base == JobBase::Pending
            && job.spec.qos_list().is_some()
            && changes.qos.as_deref() == job.spec.qos_request();
        sets_priority || repeats_list || changes.licenses.as_deref() == Some("")
    }
}

/// The fields whose change is reported (`update_accounting` in `_update_job`).
fn content(cluster: &Cluster, job: &Job) -> u64 {
    let (spec, size, requests) = (&job.spec, &job.spec.size, &job.spec.requests);
    let texts = [
        spec.account.as_deref(),
        spec.qos_list().or(spec.qos.as_deref()),
        Some(spec.name.as_str()),
        Some(spec.work_dir.as_str()),
        requests.wckey.as_deref(),
        requests.licenses.as_deref(),
        requests.tres_per_job.as_deref(),
        requests.tres_per_node.as_deref(),
    ];
    let cpus = spec.recorded_tres().map_or(size.cpus_min.into(), |[cpus, ..]| cpus);
    let nodes = (size.nodes_min, size.nodes_max.or(size.tasks).unwrap_or(size.nodes_min));
    let memory_mb = job.start.is_none().then(|| cluster.requested_tres(job).memory_mb);
    let counts = (cpus, size.cpus_max, nodes, memory_mb);
    let run = job.start.map(|start| (start, job.time_limit));
    let times = (run, spec.time_limit, spec.begin, spec.deadline);
    let priority = (spec.nice, (job.priority_fixed && job.priority != 0).then_some(job.priority));
    fingerprint(&(texts.map(|text| text.map(head)), counts, times, priority, &spec.partitions))
}

impl Cluster {
    /// Makes a new report of an unfinished attempt if slurmctld would, and returns whether it has.
    pub(super) fn report_changes(
        &mut self,
        at: Time,
        id: JobId,
        update: Option<Update<'_>>,
    ) -> bool {
        let mut seen = self.seen_or_first(id);
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let (last, content) = (tracked.report, content(self, job));
        seen.is_held |=
            seen.reason == Reason::BadConstraints && self.version() >= CLUSTER_VERSION_DETAILS;
        let has_lost_tasks = seen.tasks != job.tasks_waiting();
        let update = update.filter(|_| !has_lost_tasks);
        if has_lost_tasks || update.is_some() {
            // The state is saved at once if only the clock has led to the split.
            let is_timed = matches!(seen.reason, Reason::BeginTime | Reason::Reservation);
            seen.split = (has_lost_tasks && !is_timed && job.tasks_waiting() > 0).then_some(at);
        }
        let has_new_reason = job.reason != seen.reason;
        let delayed = (seen.split.take_if(|_| has_new_reason && job.reason != Reason::None))
            .filter(|since| at <= *since + ARRAY_REPORT_DELAY)
            .and_then(|_| self.reason_to_record(at, job));
        let is_updated =
            tracked.content != Some(content) || update.is_some_and(|it| it.is_reported(job, &seen));
        let has_become_eligible = last.is_some()
            && job.base == JobBase::Pending
            && job.eligible.is_some_and(|since| Some(since) != seen.eligible);
        let reservation_id = self.reservation_id(job);
        let has_new_reservation = match update.filter(|it| it.changes.reservation.is_some()) {
            Some(_) => reservation_id != seen.reservation_id,
            // The next occurrence of a recurring reservation has another ID.
            None => ![0, seen.reservation_id].contains(&reservation_id) && job.start.is_none(),
        };
        let is_due = is_updated
            || has_lost_tasks
            || delayed.is_some()
            || has_become_eligible
            || has_new_reservation
            || has_new_reason && matches!(job.reason, Reason::InvalidAccount | Reason::InvalidQos);
        let is_new_hold = update.is_some() && !seen.is_held && job.hold != Hold::None;
        seen.qos = super::reported::qos_position(job);
        let mut report = if is_due { Some(self.next_report(id, &seen)) } else { last };
        if let Some(report) = report.as_mut().filter(|_| is_due) {
            report.reason = delayed.unwrap_or(report.reason);
            if let Some(update) = update.filter(|_| job.base == JobBase::Pending) {
                self.report_update(report, job, update, last.is_none());
            } else if has_lost_tasks && job.tasks_waiting() == 0 {
                report.eligible = report.eligible.or(seen.eligible);
            }
            self.report_void_begin(report, job, at, update.is_some());
            report.eligible.take_if(|since| is_new_hold && since.secs() < at.secs());
            report.is_throttled = job.start.is_none()
                && match has_lost_tasks || delayed.is_some() || seen.split.is_some() {
                    true => job.tasks_waiting() > 0 && self.array_is_full(job),
                    // The job still has this reason when it becomes eligible.
                    false => update.is_none() && seen.reason == Reason::ArrayTaskLimit,
                };
        } else if let Some(report) = &mut report {
            report.has_old_features |= update.is_some_and(|it| it.changes.features.is_some());
        }
        (seen.tasks, seen.reservation_id) = (job.tasks_waiting(), reservation_id);
        (seen.eligible, seen.is_held) = (job.eligible, job.hold != Hold::None);
        let tracked = self.tracker.jobs.get_mut(&id).expect("the job is tracked");
        (tracked.content, tracked.report, tracked.seen) = (Some(content), report, Some(seen));
        is_due
    }

    /// The reason that a report of a pending job would have now.
    fn reason_to_record(&self, at: Time, job: &Job) -> Option<Reason> {
        Some(job.reason)
            .filter(|it| is_recorded(*it))
            .or_else(|| self.reason_between_passes(job))
            .or_else(|| self.limit_of_last_qos(at, job))
    }

    /// Undoes what slurmctld does only after its report of a pending job's update: clearing the new
    /// begin time of a blocked job, and computing the priority.
    fn report_update(&self, report: &mut Report, job: &Job, update: Update<'_>, is_first: bool) {
        report.eligible = report.eligible.or(update.changes.begin.and(job.spec.begin));
        // The record from which the task was split has its priority before the update.
        let array = job.array.as_ref().and_then(|array| self.job(array.job));
        if let Some(array) = array.filter(|it| it.base == JobBase::Pending && it.hold == job.hold)
            && is_first
            && self.version() < CLUSTER_VERSION_DETAILS
            && self.settings.priority.is_some()
            && update.changes.priority.is_none()
        {
            report.priority = array.priority;
        }
        if let Some(PriorityChange::Set(priority)) = update.changes.priority
            && is_first
            && self.version() >= CLUSTER_VERSION_DETAILS
        {
            report.priority = priority;
        }
    }

    /// A dependency or an array's throttle clears a begin time, but only after the second in which it comes.
    fn report_void_begin(&self, report: &mut Report, job: &Job, at: Time, is_update: bool) {
        if self.version() < CLUSTER_VERSION_DETAILS || job.start.is_some() {
            return;
        }
        let has_come = job.spec.begin.filter(|begin| begin.secs() == at.secs());
        if is_update {
            report.eligible =
                report.eligible.or(has_come.filter(|_| job.reason == Reason::Dependency));
        } else if job.reason == Reason::Dependency
            || job.tasks_waiting() == 0 && self.array_is_full(job)
        {
            report.eligible.take_if(|since| *since <= at && has_come.is_none());
        }
    }

    /// Makes sure that an attempt which has ended has a report.
    pub(super) fn report_end(&mut self, id: JobId) {
        let seen = self.seen_or_first(id);
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let has_started = job.allocation.is_some();
        let last = tracked.report.filter(|it| it.has_started == has_started);
        let mut report = last.unwrap_or_else(|| self.next_report(id, &seen));
        // slurmctld reports only the end of these jobs, so that no time window lists them.
        let is_unreported = last.is_none() && tracked.content.is_some() && job.array.is_some()
            || job.spec.immediate && seen.reason == Reason::Priority;
        report.eligible.take_if(|_| is_unreported && !has_started);
        self.tracker.jobs.get_mut(&id).expect("the job is tracked").report = Some(report);
    }

    fn next_report(&self, id: JobId, seen: &Seen) -> Report {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let (last, start) = (tracked.report, job.start.filter(|_| job.allocation.is_some()));
        Report {
            priority: last.map(|it| it.priority).or(seen.priority).unwrap_or(job.priority),
            cpus: last.map_or_else(|| self.reported_size(job).0, |it| it.cpus),
            reason: match last
                .filter(|_| job.reason == Reason::InvalidAccount && self.has_lost_association(job))
            {
                Some(last) => last.reason,
                None => self.reported_reason(job, tracked.reason, seen),
            },
            eligible: match last.filter(|it| it.has_started) {
                Some(last) => last.eligible,
                // Listings and rollups omit a job that ran before it was eligible.
                None => job.eligible.into_iter().chain(start).min(),
            },
            qos: seen.qos,
            reservation_id: self.reservation_id(job),
            has_started: start.is_some(),
            is_throttled: false,
            has_sorted_partitions: job.restarts > 0
                || (last.is_some() || job.array.is_some() && job.eligible == Some(job.submit))
                    && job.details().has_sorted_partitions,
            has_old_features: false,
            lacks_het_job: job.het.is_some()
                && last.is_none()
                && job.restarts == 0
                && self.version() >= CLUSTER_VERSION_DETAILS,
        }
    }
}
