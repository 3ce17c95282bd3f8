//! The values that slurmdbd 26.05 would hold for an attempt, from cluster version 22 on.
//!
//! slurmctld reports a job at its submission, at its start, and after certain updates; the report of
//! its end carries only the outcome. slurmdbd takes the priority and the requested CPUs from the first
//! report alone. Our records are complete, so the values of earlier reports are kept here.

use flurm_base::{JobId, Span, Time};
use serde::{Deserialize, Serialize};

use super::jobs::{TEXT_BYTES_MAX, cut, head};
use super::tracker::fingerprint;
use crate::{
    CLUSTER_VERSION_LIMITS, Cluster, Command, Hold, Job, JobBase, JobDetails, JobFlags, JobRecord,
    Limit, PriorityChange, Reason, TaskAct, TresCounts,
};

/// slurmctld reports the rest of an array when it next saves its state, which takes up to this long.
const ARRAY_REPORT_DELAY: Span = Span::secs(5);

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
    /// Whether the scheduler had gone through the job's QOS list, which leaves the last one selected.
    has_last_qos: bool,
    /// The pending tasks of an array, and when that number last changed.
    tasks: (u32, Option<Time>),
    /// Whether the attempt has ended and been cleaned up without a requeue.
    is_finished: bool,
}

/// Whether sacct shows a pending reason.
pub(super) fn is_recorded(reason: Reason) -> bool {
    !matches!(reason, Reason::None | Reason::Priority | Reason::Resources)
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
    let run = job.start.map(|start| (start, job.time_limit));
    let times = (run, spec.time_limit, spec.begin, spec.deadline);
    let array = job.array.as_ref().map(|array| (array.task, &array.undivided));
    let priority = (spec.nice, (job.priority_fixed && job.priority != 0).then_some(job.priority));
    fingerprint(&(texts, names, &spec.size, times, priority, &job.partitions, array))
}

impl Cluster {
    pub(super) fn reports_as_slurmctld(&self) -> bool {
        self.version() >= CLUSTER_VERSION_LIMITS
    }

    /// The reason that slurmctld gives a new job only until its schedulers have seen it.
    fn transient_reason(&self, job: &Job) -> Option<Reason> {
        let is_due = job.start.is_none() && job.eligible.is_some_and(|since| since <= job.submit);
        if !is_due || job.array.is_none() && job.spec.time_min.is_none() {
            return None;
        }
        if job.array.is_some() {
            let exceeds = job.partitions.len() == 1
                && self.partition_reason(job) == Some(Reason::PartitionNodeLimit);
            return exceeds.then_some(Reason::PartitionConfig);
        }
        // Only backfill lowers the time limit.
        let Some(Limit::Max(minutes)) = job.spec.time_limit else { return None };
        let mut partitions = job.partitions.iter().filter_map(|name| self.partitions.get(name));
        let exceeds =
            partitions.all(|it| matches!(it.conf.time_max, Limit::Max(max) if max < minutes));
        exceeds.then_some(Reason::PartitionTimeLimit)
    }

    /// Brings the reported state of an open record up to date. Returns whether it has changed.
    pub(super) fn update_report(&mut self, at: Time, id: JobId, has_ended: bool) -> bool {
        let job = &self.jobs[&id];
        let is_new = self.tracker.jobs[&id].reported.is_none();
        let transient = if is_new { self.transient_reason(job) } else { None };
        let tracked = self.tracker.jobs.get_mut(&id).expect("the job is tracked");
        let (is_held, is_throttled) = (job.hold != Hold::None, is_throttled(job));
        let tasks = job.array.as_ref().map_or(0, |array| array.undivided.count());
        let reported = tracked.reported.get_or_insert(Reported {
            priority: job.priority,
            cpus: job.spec.size.cpus_min,
            reason: tracked.reason,
            eligible: job.eligible,
            is_throttled,
            was_held: is_held,
            has_waited: false,
            has_last_qos: false,
            tasks: (tasks, None),
            is_finished: false,
        });
        if has_ended {
            return true;
        }
        let was_held = std::mem::replace(&mut reported.was_held, is_held);
        reported.has_waited |= job.base == JobBase::Pending && job.reason != Reason::None;
        if reported.tasks.0 != tasks {
            reported.tasks = (tasks, (tasks != 0).then_some(at));
        }
        let is_delayed = reported.tasks.1.is_some_and(|since| at <= since + ARRAY_REPORT_DELAY);
        let current = (is_throttled || is_delayed && is_recorded(job.reason)).then_some(job.reason);
        let content = content(job);
        let is_due = tracked.content.replace(content) != Some(content)
            || is_held && !was_held
            || is_throttled && !reported.is_throttled
            || current.is_some_and(|reason| reason != reported.reason)
            || job.eligible.is_some() && job.eligible != reported.eligible;
        if is_due {
            // An array becomes eligible, and is reported again, in its first scheduling pass.
            reported.reason =
                current.or(transient.filter(|_| tasks != 0)).unwrap_or(tracked.reason);
            reported.has_last_qos |= !is_new && reported.eligible.is_some_and(|since| since <= at);
            (reported.eligible, reported.is_throttled) = (job.eligible, is_throttled);
        }
        tracked.reason = transient.unwrap_or(tracked.reason);
        is_due
    }

    /// Makes a report due after an update of the priority that leaves it as it was.
    pub(super) fn report_priority_update(&mut self, command: &Command, touched: &[JobId]) {
        let (by, priority) = match command {
            Command::Update { by, changes, .. } => (by, &changes.priority),
            Command::OfTasks { by, act: TaskAct::Update(changes), .. } => (by, &changes.priority),
            _ => return,
        };
        // slurmctld ignores an owner's release of a job that is not held.
        let is_reported =
            matches!(priority, Some(PriorityChange::Set(_))) || by.privileged && priority.is_some();
        for id in touched.iter().filter(|_| is_reported) {
            if let Some(tracked) = self.tracker.jobs.get_mut(id)
                && tracked.reported.as_ref().is_some_and(|it| !it.was_held)
            {
                tracked.content = None;
            }
        }
    }

    /// Keeps the state after a command for the job's later records.
    pub(super) fn track_state(&mut self, id: JobId) {
        self.track_reason(id);
        if self
            .job(id)
            .is_some_and(|job| job.base.is_terminal() && !job.flags.has(JobFlags::COMPLETING))
            && let Some(reported) =
                self.tracker.jobs.get_mut(&id).and_then(|it| it.reported.as_mut())
        {
            reported.is_finished = true;
        }
    }

    /// The allocated TRES that the next attempt shows until it starts. slurmctld clears them only
    /// during the cleanup of a requeued job.
    pub(super) fn stale_tres(&self, id: JobId) -> TresCounts {
        let finished = self.tracker.jobs[&id].reported.as_ref().filter(|it| it.is_finished);
        finished.map(|_| self.allocated(&self.jobs[&id])).unwrap_or_default()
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
        if record.start.is_none() {
            record.allocated.clone_from(&self.tracker.jobs[&job.id].stale_tres);
            if reported.has_last_qos && job.spec.qos_list().is_some() {
                record.request.qos = job.spec.qos_choices().last().map(str::to_owned);
            }
        }
        // Only the first component of a hetjob has the script.
        let leader = job.het.as_ref().and_then(|het| self.job(het.leader));
        if leader.unwrap_or(job).is_batch() {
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
