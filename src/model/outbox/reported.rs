//! The values that slurmdbd 26.05 would hold for an attempt, from cluster version 22 on.
//!
//! slurmctld reports a job at its submission, at its start, and after certain updates; the report of
//! its end carries only the outcome. slurmdbd takes the priority and the requested CPUs from the first
//! report alone. Our records are complete, so the values of earlier reports are kept here.

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use super::jobs::{TEXT_BYTES_MAX, cut, head};
use super::tracker::fingerprint;
use crate::{CLUSTER_VERSION_LIMITS, Cluster, Hold, Job, JobBase, JobDetails, JobRecord, Reason};

/// The reported state of a job record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reported {
    priority: u32,
    cpus: u32,
    reason: Reason,
    eligible: Option<Time>,
    is_throttled: bool,
    /// Whether the job was held after the previous command.
    was_held: bool,
    /// Whether it has had a pending reason.
    has_waited: bool,
}

/// Whether it is the record of an array's pending tasks, and they wait for the throttle.
fn is_throttled(job: &Job) -> bool {
    job.reason == Reason::ArrayTaskLimit && job.array.as_ref().is_some_and(|it| it.task.is_none())
}

/// The fields whose update slurmctld reports (`update_accounting` in `_update_job`).
fn content(job: &Job) -> u64 {
    let (spec, requests) = (&job.spec, &job.spec.requests);
    let texts = [
        &spec.account,
        &spec.qos,
        &requests.wckey,
        &requests.reservation,
        &requests.licenses,
        &requests.tres_per_job,
        &requests.tres_per_node,
        &requests.tres_per_task,
    ];
    let texts = texts.map(|text| text.as_deref().map(head));
    let names = (head(&spec.name), head(&spec.work_dir), spec.qos_request().map(head));
    let times = (job.start, job.time_limit, spec.time_limit, spec.begin, spec.deadline);
    let priority = (spec.nice, (job.priority_fixed && job.priority != 0).then_some(job.priority));
    fingerprint(&(texts, names, &spec.size, times, priority, &job.partitions, &job.array))
}

impl Cluster {
    pub(super) fn reports_as_slurmctld(&self) -> bool {
        self.version() >= CLUSTER_VERSION_LIMITS
    }

    /// Brings the reported state of an open record up to date. Returns whether it has changed.
    pub(super) fn update_report(&mut self, id: JobId, has_ended: bool) -> bool {
        let job = &self.jobs[&id];
        let tracked = self.tracker.jobs.get_mut(&id).expect("the job is tracked");
        let (is_held, is_throttled) = (job.hold != Hold::None, is_throttled(job));
        let reported = tracked.reported.get_or_insert(Reported {
            priority: job.priority,
            cpus: job.spec.size.cpus_min,
            reason: tracked.reason,
            eligible: job.eligible,
            is_throttled,
            was_held: is_held,
            has_waited: false,
        });
        if has_ended {
            return true;
        }
        let was_held = std::mem::replace(&mut reported.was_held, is_held);
        reported.has_waited |= job.base == JobBase::Pending && job.reason != Reason::None;
        let content = content(job);
        let is_due = tracked.content.replace(content) != Some(content)
            || is_held && !was_held
            || is_throttled && !reported.is_throttled
            || job.eligible.is_some() && job.eligible != reported.eligible;
        if is_due {
            reported.reason = if is_throttled { job.reason } else { tracked.reason };
            (reported.eligible, reported.is_throttled) = (job.eligible, is_throttled);
        }
        is_due
    }

    /// Puts the reported values into a record and returns its details; `None` before version 22.
    pub(super) fn complete_record(
        &self,
        record: &mut JobRecord,
        is_first: bool,
    ) -> Option<JobDetails> {
        let job = &self.jobs[&record.key.job];
        let reported = self.tracker.jobs[&job.id].reported.as_ref()?;
        (record.priority, record.request.cpus) = (reported.priority, reported.cpus);
        if flurm_base::planted::is("model_records_the_latest_priority") {
            record.priority = job.priority;
        }
        record.reason = reported.reason;
        if is_first {
            // Listings and rollups omit a job that ran before it was eligible.
            record.eligible = reported.eligible.into_iter().chain(record.start).min();
        }
        if job.is_batch() {
            let pattern = if job.array.is_some() { "slurm-%A_%a.out" } else { "slurm-%j.out" };
            let [_, output, _] = &mut record.request.streams;
            output.get_or_insert_with(|| pattern.to_owned());
        }
        let short = |text: &str| cut(text, TEXT_BYTES_MAX);
        let requests = &job.spec.requests;
        let reservation = requests.reservation_text().filter(|_| !requests.is_attracted());
        Some(JobDetails {
            requested_qos: job.spec.qos_request().map(short),
            requested_reservation: reservation.as_deref().map(short),
            sharing: self.sharing_codes(job),
            has_partition_limit: record.start.is_none() && job.spec.time_limit.is_none(),
            is_throttled: reported.is_throttled && record.start.is_none(),
            started_on_submit: !job.is_batch() && job.het.is_none() && !reported.has_waited,
        })
    }
}
