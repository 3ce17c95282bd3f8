//! The values that slurmdbd 26.05 would hold for an attempt, from cluster version 22 on.
//!
//! slurmctld's report of a job's end carries only the outcome, and slurmdbd takes the priority and
//! the requested CPUs from the first report alone. Our records are complete, so that a full outbox may
//! discard all but the last. The values of earlier reports are therefore kept here.

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use super::jobs::{TEXT_BYTES_MAX, cut};
use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Job, JobBase, JobDetails, JobEnd,
    JobRecord, PartitionName, Reason, Storage, TresCounts,
};

/// The columns of the last report that can lag behind the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) priority: u32,
    pub(super) cpus: u32,
    pub(super) reason: Reason,
    pub(super) eligible: Option<Time>,
    /// Position in the job's QOS list.
    pub(super) qos: u8,
    pub(super) reservation_id: u32,
    pub(super) has_started: bool,
    pub(super) is_throttled: bool,
    /// The report of a submission has the partitions as written, and later ones by tier.
    pub(super) has_sorted_partitions: bool,
    /// Whether the job's features have been updated since.
    pub(super) has_old_features: bool,
    /// slurmctld reports a hetjob's components at their submission, before it joins them.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(super) lacks_het_job: bool,
}

/// The fields that slurmctld does not clear when it requeues a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Inherited {
    /// Shown until the next start.
    allocated: TresCounts,
    was_scheduled: bool,
    ended_by: Option<u32>,
    /// Position in the job's QOS list.
    pub(super) qos: u8,
}

/// The position of the job's current QOS in its list.
pub(super) fn qos_position(job: &Job) -> u8 {
    let position = job.spec.qos_choices().position(|qos| Some(qos) == job.last_tried().1);
    position.and_then(|nth| nth.try_into().ok()).unwrap_or(0)
}

/// An entry of the job's QOS list, if it has one.
fn listed_qos(job: &Job, position: u8) -> Option<String> {
    job.spec.qos_list()?.split(',').nth(usize::from(position)).map(Into::into)
}

/// Whether the attempt has ended because its only node failed, which skips slurmctld's cleanup.
pub(super) fn lost_only_node(job: &Job) -> bool {
    job.reason == Reason::NodeDown
        && job.end.is_some()
        && job.allocation.as_ref().is_some_and(|all| all.shares.len() == 1)
}

impl Cluster {
    pub(super) fn reports_as_slurmctld(&self) -> bool {
        self.version() >= CLUSTER_VERSION_LIMITS
    }

    /// The fields that the next attempt takes from the current one; `None` before version 22.
    pub(super) fn inheritance(&self, id: JobId) -> Option<Box<Inherited>> {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let seen = tracked.seen.as_ref()?;
        let keeps_tres = seen.is_finished || self.keeps_lost_tres(job);
        Some(Box::new(Inherited {
            allocated: if keeps_tres { self.allocated(job) } else { TresCounts::new() },
            was_scheduled: !seen.is_finished && (seen.has_exited || job.reason == Reason::NodeDown),
            ended_by: job.ended_by.or(tracked.inherited.as_ref().and_then(|it| it.ended_by)),
            qos: qos_position(job),
        }))
    }

    /// Whether a job that is requeued for the loss of its nodes keeps its `AllocTRES`.
    fn keeps_lost_tres(&self, job: &Job) -> bool {
        match self.version() < CLUSTER_VERSION_DETAILS {
            true => lost_only_node(job),
            false => job.reason == Reason::NodeDown && job.last_tres().is_some(),
        }
    }

    /// Adds the parts of an outcome that the job does not keep.
    pub(super) fn complete_end(&self, id: JobId, end: &mut JobEnd) {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let Some(seen) = &tracked.seen else { return };
        if job.reason == Reason::NodeDown && end.state == JobBase::NodeFail.number() {
            // A requeued attempt fails with its node, like one that is not requeued.
            end.exit_status = 1;
        }
        // slurmctld cancels a preempted job as root.
        let preemptor = (job.base == JobBase::Preempted && !seen.has_exited).then_some(0);
        let earlier = tracked.inherited.as_ref().and_then(|it| it.ended_by);
        end.ended_by = end.ended_by.or(preemptor).or(earlier);
    }

    /// The entry of the completion log, which shows the job's latest values.
    pub(super) fn completion_record(&self, record: &JobRecord, is_first: bool) -> Box<JobRecord> {
        let (job, tracked) = (&self.jobs[&record.key.job], &self.tracker.jobs[&record.key.job]);
        let mut record = Box::new(record.clone());
        let (Some(seen), Some(report)) = (&tracked.seen, &tracked.report) else { return record };
        if record.start.is_none() {
            let (partition, qos) = job.last_tried();
            record.partitions = vec![partition.clone()];
            if let Some(last) = self.partition(partition).filter(|_| job.spec.time_limit.is_none())
            {
                record.time_limit = last.conf.time_max;
            }
            record.request.qos = qos.map(|name| cut(name, TEXT_BYTES_MAX));
            let cpus = job.spec.placed_cpus().filter(|_| seen.was_placed);
            record.allocated.extend(cpus.map(|cpus| ("cpu".to_owned(), cpus.into())));
        } else if is_first {
            record.eligible = report.eligible;
        }
        if !is_first && record.start.is_some() {
            (record.key.submit_s, record.eligible) = (job.submit.secs(), job.eligible);
        }
        record.request.qos.take_if(|name| self.has_storage() && self.qos(name).is_none());
        record
    }

    /// Puts the reported values into a record and returns its details; `None` before version 22.
    pub(super) fn complete_record(
        &self,
        record: &mut JobRecord,
        is_first: bool,
    ) -> Option<JobDetails> {
        let (job, tracked) = (&self.jobs[&record.key.job], &self.tracker.jobs[&record.key.job]);
        let (seen, report) = (tracked.seen.as_ref()?, tracked.report.as_ref()?);
        (record.priority, record.request.cpus) = (report.priority, report.cpus);
        if flurm_base::planted::is("model_records_the_latest_priority") {
            record.priority = job.priority;
        }
        (record.reason, record.reservation_id) = (report.reason, report.reservation_id);
        if is_first {
            // slurmdbd's rollup omits the usage of a job without an eligible time.
            let is_external = self.settings.recording.storage == Storage::External;
            record.eligible = report.eligible.or(record.start.filter(|_| is_external));
        }
        let inherited = tracked.inherited.as_deref();
        if record.start.is_none() {
            record.allocated = inherited.map(|it| it.allocated.clone()).unwrap_or_default();
            record.request.memory = self.reported_size(job).1;
            record.het.take_if(|_| report.lacks_het_job);
            // The storage keeps a text that a record omits.
            record.request.features.take_if(|_| report.has_old_features);
            record.request.qos = listed_qos(job, report.qos).or(record.request.qos.take());
            if report.has_sorted_partitions {
                let tier = |name: &PartitionName| Some(self.partition(name)?.conf.priority_tier);
                record.partitions.sort_by_key(|name| {
                    (job.restarts > 0 && *name != job.partition, std::cmp::Reverse(tier(name)))
                });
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
            is_throttled: report.is_throttled,
            last_task: job.spec.array.as_ref().and_then(|array| array.tasks.last()),
            started_on_submit: !job.is_batch() && job.het.is_none() && !seen.has_waited,
            was_scheduled: record.start.is_some() || inherited.is_some_and(|it| it.was_scheduled),
            lacks_association: self.has_lost_association(job),
        })
    }

    /// Whether a job has been requeued after the deletion of its association.
    pub(crate) fn has_lost_association(&self, job: &Job) -> bool {
        let applies =
            job.restarts > 0 && self.has_storage() && self.settings.accounting.is_current();
        applies && self.version() >= CLUSTER_VERSION_DETAILS && self.association_of(job).is_none()
    }
}
