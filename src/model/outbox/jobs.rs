//! Records of jobs. Each attempt has one, which is rewritten as it changes and ended exactly once.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::kangaroo_twelve;
use flurm_base::{AttemptId, JobId, Time};

use super::reported::{Inherited, Report};
use super::seen::{Seen, is_recorded};
use super::steps::OpenStep;
use super::tracker::{counts, fingerprint};
use super::triggers::Update;
use crate::{
    Amounts, ArrayPart, CLUSTER_VERSION_DETAILS, Cluster, Digests, EndCause, Job, JobBase, JobEnd,
    JobFlags, JobKey, JobRecord, JobRequest, JobSpec, Reason, Record, TresCounts, store_flags,
};

/// Length at which a recorded text is cut, so that the tasks of an array cannot multiply it.
pub(super) const TEXT_BYTES_MAX: usize = 8 << 10;
/// The same for the comments and the command line of a job that is not an array task.
pub(super) const LONG_TEXT_BYTES_MAX: usize = 65_535;
/// `AccountingStorageEnforce=nojobs`.
const NO_JOBS: u16 = 1 << 5;

crate::codec::split_record! {
    /// The recorded state of a job's current attempt.
    pub(crate) struct TrackedJob;
    /// The fields of a [`TrackedJob`] that are usually empty until the job starts.
    run: TrackedRun;

    own {
        pub(super) attempt: AttemptId,
        pub(super) key: JobKey,
    }
    shared {
        digests: Digests,
    }
    own {
        /// Of the last record; `None` if one is due.
        pub(super) content: Option<u64>,
        /// The last reason for waiting other than `Priority` and `Resources`.
        pub(super) reason: Reason,
        restarts: u16,
    }
    shared {
        resized: Option<Time>,
    }
    own {
        suspended: bool,
        ended: bool,
        /// Whether the batch and extern steps were opened.
        pub(super) launched: bool,
    }
    shared {
        pub(super) steps: BTreeMap<u32, OpenStep>,
        /// Joules used by its finished steps.
        pub(super) energy: u64,
    }
    own {
        #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
        #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
        pub(super) seen: Option<Seen>,
        #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
        #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
        pub(super) report: Option<Report>,
    }
    shared {
        #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
        #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
        pub(super) inherited: Option<Box<Inherited>>,
    }
}

const _: () = assert!(size_of::<TrackedJob>() <= 144);

impl TrackedJob {
    /// Makes an unfinished attempt be recorded again, for a new storage.
    pub(super) fn forget_recorded(&mut self) {
        if !self.ended {
            (self.content, self.launched, self.suspended) = (None, false, false);
            self.steps.clear();
        }
    }
}

/// `text`, cut at a character boundary.
pub(super) fn cut(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

fn request(job: &Job) -> JobRequest {
    let spec: &JobSpec = &job.spec;
    let is_task = job.array.as_ref().is_some_and(|array| array.task.is_some());
    let long_max = if is_task { TEXT_BYTES_MAX } else { LONG_TEXT_BYTES_MAX };
    let short = |text: &Option<String>| text.as_deref().map(|text| cut(text, TEXT_BYTES_MAX));
    let long = |text: &Option<String>| text.as_deref().map(|text| cut(text, long_max));
    JobRequest {
        name: cut(&spec.name, TEXT_BYTES_MAX),
        uid: spec.uid,
        gid: spec.gid,
        user_name: short(&spec.user_name),
        account: short(&spec.account),
        qos: short(&spec.qos),
        wckey: short(&spec.requests.wckey),
        comment: long(&spec.comment),
        admin_comment: long(&spec.admin_comment),
        extra: long(&spec.requests.extra),
        features: short(&spec.requests.prefer)
            .filter(|_| job.preference_at_start() == Some(true))
            .or_else(|| short(&spec.features)),
        licenses: short(&spec.requests.licenses),
        mcs_label: short(&spec.requests.mcs_label),
        container: short(&spec.requests.container),
        dependency: short(&spec.requests.dependency),
        reservation: short(&spec.requests.reservation),
        work_dir: cut(&spec.work_dir, TEXT_BYTES_MAX),
        streams: [&spec.streams.std_in, &spec.streams.std_out, &spec.streams.std_err].map(short),
        submit_line: spec.submit_line.as_deref().map(|text| cut(text, long_max)),
        cpus: spec.size.cpus_min,
        memory: spec.size.memory,
        sharing: spec.sharing,
        segment: spec.requests.segment,
        is_batch: job.is_batch(),
    }
}

/// The part of a text by which a change of it is detected.
pub(super) fn head(text: &str) -> (usize, &str) {
    (text.len(), &text[..text.floor_char_boundary(256)])
}

/// The fields whose change is worth a new record before cluster version 22.
fn content(job: &Job) -> u64 {
    let spec = &job.spec;
    let texts = [&spec.account, &spec.qos, &spec.requests.wckey, &spec.requests.reservation];
    let texts = texts.map(|text| text.as_deref().map(head));
    let size = (spec.size.cpus_min, spec.size.nodes_min, spec.size.memory);
    let times = (job.eligible, job.start, job.time_limit);
    fingerprint(&(texts, head(&spec.name), size, times, &job.partitions, &job.array))
}

/// The end of the attempt; `None` while it is pending or running.
fn end_of(job: &Job, at: Time) -> Option<JobEnd> {
    let state = match job.base {
        _ if job.has_started_elsewhere() => JobFlags::REVOKED,
        JobBase::Running | JobBase::Suspended => return None,
        JobBase::Pending if job.start.is_none() || job.end.is_none() => return None,
        JobBase::Pending if flurm_base::planted::is("model_omits_requeued_attempts") => {
            return None;
        }
        JobBase::Pending if job.end_cause == Some(EndCause::Preempted) || job.preempt.is_some() => {
            JobBase::Preempted.number()
        }
        JobBase::Pending if matches!(job.reason, Reason::NodeDown | Reason::Launch) => {
            JobBase::NodeFail.number()
        }
        JobBase::Pending => JobFlags::REQUEUE,
        terminal => terminal.number(),
    };
    Some(ended(job, state, job.end.unwrap_or(at)))
}

fn ended(job: &Job, state: u32, at: Time) -> JobEnd {
    JobEnd {
        at,
        state,
        exit_status: job.exit_status,
        derived_exit_status: job.derived_exit_status,
        ended_by: job.ended_by,
        failed_node: job.failed_node.clone().filter(|_| state == JobBase::NodeFail.number()),
    }
}

impl Cluster {
    /// Brings the records of a job up to date.
    pub(crate) fn record_job(&mut self, at: Time, id: JobId) {
        self.record_job_after(at, id, None);
    }

    pub(super) fn record_job_after(&mut self, at: Time, id: JobId, update: Option<Update<'_>>) {
        if !self.is_recording() || !self.jobs.contains_key(&id) {
            return;
        }
        let script = self.track(id);
        self.record_resize(id);
        let (end, is_open) = (end_of(&self.jobs[&id], at), !self.tracker.jobs[&id].ended);
        let is_due = if self.reports_as_slurmctld() {
            is_open && (end.is_some() || self.report_changes(at, id, update))
        } else {
            self.track_reason(id);
            let content = content(&self.jobs[&id]);
            let tracked = self.tracker.jobs.get_mut(&id).expect("tracked above");
            is_open && (tracked.content.replace(content) != Some(content) || end.is_some())
        };
        if is_due {
            self.write_job(id, end);
        }
        self.record_cancelled_requeue(id, at);
        if let Some(script) = script {
            self.record_of_job(script);
        }
        self.record_suspension(id, at);
        self.record_own_steps(at, id);
    }

    /// Keeps the reason of a pending job for its later records, before cluster version 22.
    fn track_reason(&mut self, id: JobId) {
        if let Some(job) = self.jobs.get(&id)
            && job.base == JobBase::Pending
            && job.start.is_none()
            && is_recorded(job.reason)
            && let Some(tracked) = self.tracker.jobs.get_mut(&id)
        {
            tracked.reason = job.reason;
        }
    }

    /// Changes the state of an ended attempt to REQUEUED, for `RequeueExit` and scrontab
    /// (`job_hold_requeue`). The completion log keeps its outcome.
    pub(crate) fn record_automatic_requeue(&mut self, at: Time, id: JobId) {
        let tracked = self.tracker.jobs.get(&id).filter(|it| it.ended && it.report.is_some());
        let Some(tracked) = tracked else { return };
        let job = &self.jobs[&id];
        let end = ended(job, JobFlags::REQUEUE, job.end.unwrap_or(at));
        let record = self.build_record(id, start_of(job, tracked), Some(end));
        self.store_job_record(record);
    }

    /// Adds the failed node, which has become known since, to the record of a requeued attempt.
    pub(crate) fn record_failed_node(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let tracked = self.tracker.jobs.get(&id).filter(|it| it.ended && it.report.is_some());
        let Some((tracked, end)) = tracked.zip(end_of(job, at)) else { return };
        let end = JobEnd { failed_node: job.failed_node.clone(), ..end };
        let record = self.build_record(id, start_of(job, tracked), Some(end));
        self.store_job_record(record);
    }

    /// Ends the records of an attempt that is about to be replaced or removed.
    pub(crate) fn record_last(&mut self, at: Time, id: JobId, removed: bool) {
        let Some(tracked) = self.tracker.jobs.get(&id) else { return };
        let job = &self.jobs[&id];
        // A requeued copy goes back to its origin before its next attempt has a record.
        if removed && job.flags.has(JobFlags::REVOKED) && tracked.attempt != job.attempt {
            self.tracker.jobs.remove(&id);
            return;
        }
        self.record_job(at, id);
        if !self.tracker.jobs[&id].ended
            && !flurm_base::planted::is("model_omits_requeued_attempts")
        {
            let state = match removed {
                _ if self.jobs[&id].flags.has(JobFlags::REVOKED) => JobFlags::REVOKED,
                true => JobBase::Cancelled.number(),
                false => JobFlags::REQUEUE,
            };
            self.write_job(id, Some(ended(&self.jobs[&id], state, at)));
        }
        self.close_steps(at, id);
        if removed {
            self.tracker.jobs.remove(&id);
        } else {
            let inherited = self.inheritance(id);
            self.tracker.jobs.get_mut(&id).expect("looked up above").inherited = inherited;
        }
    }

    /// Like [`Self::record`], subject to `AccountingStorageEnforce=nojobs`.
    pub(super) fn record_of_job(&mut self, record: Record) {
        if self.settings.accounting.enforce & NO_JOBS == 0 {
            self.record(record);
        }
    }

    /// Starts to track the job's current attempt. Returns the record of its script, if that is new.
    pub(super) fn track(&mut self, id: JobId) -> Option<Record> {
        let job = &self.jobs[&id];
        let earlier = self.tracker.jobs.get(&id);
        if earlier.is_some_and(|earlier| earlier.attempt == job.attempt) {
            return None;
        }
        let related = earlier.or_else(|| self.tracker.jobs.get(&job.array.as_ref()?.job));
        let digests = related.map_or_else(|| self.digests(job), |related| related.digests);
        let is_stored = related.is_none() && digests != Digests::default();
        let batch = is_stored.then(|| self.batch_of(&job.spec)).flatten();
        let submit_s = job.submit.secs().max(earlier.map_or(1, |earlier| earlier.key.submit_s + 1));
        let array = related.filter(|_| earlier.is_none());
        let seen = array.and_then(|it| it.seen).map(Seen::of_task);
        // Slurm splits off only a few tasks for burst buffers, so most stay listed.
        let is_deferred = seen.is_some() && job.allocation.is_none() && job.burst.is_none();
        let started_from = array.filter(|_| job.allocation.is_some()).map(|it| it.key.job);
        let inherited = earlier.and_then(|earlier| earlier.inherited.clone());
        let run = TrackedRun { digests, resized: job.resized, inherited, ..Default::default() };
        let tracked = TrackedJob {
            attempt: job.attempt,
            key: JobKey { job: id, index: job.attempt.0, submit_s },
            content: array.filter(|_| is_deferred).and_then(|it| it.content),
            reason: array.map_or(Reason::None, |it| it.reason),
            restarts: job.restarts,
            suspended: false,
            ended: false,
            launched: false,
            seen,
            report: None,
            run: TrackedRun::share(run),
        };
        self.tracker.jobs.insert(id, tracked);
        if let Some(rest) =
            started_from.and_then(|id| self.tracker.jobs.get_mut(&id)?.seen.as_mut())
        {
            rest.was_placed = true;
        }
        batch.map(|batch| Record::Script { digests, batch })
    }

    fn digests(&self, job: &Job) -> Digests {
        let flags = self.settings.recording.flags;
        let stores = |flag| job.is_batch() && self.has_storage() && flags & flag != 0;
        let script = stores(store_flags::SCRIPT).then(|| self.script_of(&job.spec)).flatten();
        let digest = |text: &str| kangaroo_twelve(text.as_bytes(), b"");
        Digests {
            script: script.as_deref().map(digest),
            environment: stores(store_flags::ENVIRONMENT)
                .then(|| digest(&self.environment_of(&job.spec).join("\n"))),
        }
    }

    /// Adds a job that is about to shrink to the completion log.
    pub(crate) fn log_resize(&mut self, at: Time, id: JobId) {
        let (job, rules) = (&self.jobs[&id], &self.settings.recording);
        let tracked = self.tracker.jobs.get(&id).filter(|it| it.attempt == job.attempt);
        let Some(tracked) = tracked.filter(|_| rules.completions && job.resized != Some(at)) else {
            return;
        };
        let end = ended(job, JobFlags::RESIZING, at);
        let record = self.build_record(id, start_of(job, tracked), Some(end));
        let entry =
            Record::Job(self.completion_record(&record, is_first_record(job, tracked)), None);
        self.tracker.completions.push(Arc::new(entry), rules.backlog_max);
    }

    /// Ends the record of a job that has shrunk and begins another, as Slurm does.
    fn record_resize(&mut self, id: JobId) {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let resized = job.resized.filter(|_| job.resized != tracked.resized && !tracked.ended);
        let (Some(end), Some(start)) = (resized, start_of(job, tracked)) else { return };
        let key = tracked.key;
        self.record_of_job(Record::Resized { key, start, end });
        let index = self.next_attempt(end).0;
        let tracked = self.tracker.jobs.get_mut(&id).expect("looked up above");
        tracked.key = JobKey { job: id, index, submit_s: end.secs().max(key.submit_s + 1) };
        (tracked.resized, tracked.content, tracked.suspended) = (resized, None, false);
        tracked.report = None;
    }

    /// Records a job that was cancelled after its requeue but before its next attempt was queued.
    /// Otherwise its newest record would say REQUEUED for ever.
    fn record_cancelled_requeue(&mut self, id: JobId, at: Time) {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let is_cancelled = matches!(job.base, JobBase::Cancelled | JobBase::Deadline);
        if !is_cancelled || !tracked.ended || job.restarts == tracked.restarts {
            return;
        }
        let (restarts, end) = (job.restarts, ended(job, job.base.number(), at));
        let submit_s = at.secs().max(tracked.key.submit_s + 1);
        let index = self.next_attempt(at).0;
        let tracked = self.tracker.jobs.get_mut(&id).expect("looked up above");
        (tracked.key, tracked.restarts) = (JobKey { job: id, index, submit_s }, restarts);
        if let Some(report) = &mut tracked.report
            && report.priority == JobRecord::STORED_PRIORITY
        {
            report.priority = self.jobs[&id].priority;
        }
        self.write_record(id, None, Some(end));
    }

    fn record_suspension(&mut self, id: JobId, at: Time) {
        let job = &self.jobs[&id];
        let resized = job.resized.filter(|_| self.version() >= CLUSTER_VERSION_DETAILS);
        let (suspended, at) =
            (job.base == JobBase::Suspended, job.suspend.max(resized).unwrap_or(at));
        let tracked = self.tracker.jobs.get_mut(&id).expect("the job is tracked");
        if std::mem::replace(&mut tracked.suspended, suspended) != suspended {
            let key = tracked.key;
            self.record_of_job(Record::Suspension { key, at, suspended });
        }
    }

    /// The TRES allocated to a job, with the energy that it has used.
    pub(super) fn allocated(&self, job: &Job) -> TresCounts {
        if job.start.is_none() || job.allocation.is_none() {
            return TresCounts::new();
        }
        let mut amounts = Amounts::held(job);
        amounts.billing = self.job_billing(&job.spec, &job.partition, &amounts);
        amounts.others.insert("energy".into(), self.tracker.jobs[&job.id].energy);
        counts(&amounts)
    }

    fn write_job(&mut self, id: JobId, mut end: Option<JobEnd>) {
        if let Some(end) = end.as_mut().filter(|_| self.reports_as_slurmctld()) {
            self.report_end(id);
            self.complete_end(id, end);
        }
        self.write_record(id, start_of(&self.jobs[&id], &self.tracker.jobs[&id]), end);
    }

    fn write_record(&mut self, id: JobId, start: Option<Time>, end: Option<JobEnd>) {
        let is_last = end.is_some();
        let is_revoked = end.as_ref().is_some_and(|end| end.state == JobFlags::REVOKED);
        if let Some(end) = &end {
            // The storage takes the state of a resumption, so it must precede the end.
            self.record_suspension(id, end.at);
        }
        let record = self.build_record(id, start, end);
        self.tracker.jobs.get_mut(&id).expect("the job is tracked").ended = is_last;
        if is_last && self.settings.recording.completions && !is_revoked {
            let backlog_max = self.settings.recording.backlog_max;
            let is_first = is_first_record(&self.jobs[&id], &self.tracker.jobs[&id]);
            let entry = Record::Job(self.completion_record(&record, is_first), None);
            self.tracker.completions.push(Arc::new(entry), backlog_max);
        }
        self.store_job_record(record);
    }

    fn store_job_record(&mut self, mut record: Box<JobRecord>) {
        let id = record.key.job;
        let is_first = is_first_record(&self.jobs[&id], &self.tracker.jobs[&id]);
        let details = self.complete_record(&mut record, is_first);
        let record = Record::Job(record, details);
        self.record_of_job(record);
    }

    /// The ID of the record of the job's reservation; 0 if it has none.
    pub(super) fn reservation_id(&self, job: &Job) -> u32 {
        // A magnetic reservation has only the attempt that it has attracted.
        let is_left = job.spec.requests.is_attracted()
            && job.allocation.is_none()
            && self.version() >= CLUSTER_VERSION_DETAILS;
        let name = job.spec.requests.reservation.as_ref().filter(|_| !is_left);
        name.and_then(|name| self.tracker.reservations.get(name)).map_or(0, |it| it.id)
    }

    fn build_record(&self, id: JobId, start: Option<Time>, end: Option<JobEnd>) -> Box<JobRecord> {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let requested = self.billed_request(job);
        let shares = job.allocation.iter().filter(|_| start.is_some()).flat_map(|all| &all.shares);
        Box::new(JobRecord {
            key: tracked.key,
            request: request(job),
            digests: tracked.digests,
            array: job.array.as_deref().map(|array| ArrayPart {
                job: array.job,
                task: array.task,
                pending: array.undivided.clone(),
                running_max: array.running_max,
            }),
            het: job.het.as_ref().map(|het| (het.leader, het.offset)),
            partitions: if start.is_some() {
                vec![job.partition.clone()]
            } else {
                job.partitions.to_vec()
            },
            reservation_id: self.reservation_id(job),
            priority: job.priority,
            time_limit: job.time_limit,
            reason: tracked.reason,
            restarts: tracked.restarts,
            eligible: if is_first_record(job, tracked) {
                job.eligible.or(start)
            } else {
                start.or(end.as_ref().map(|end| end.at))
            },
            start,
            suspended: tracked.suspended,
            nodes: self.indexed(shares.map(|share| &share.node)),
            requested: counts(&requested),
            allocated: start.map(|_| self.allocated(job)).unwrap_or_default(),
            end,
        })
    }
}

/// Whether the record is the attempt's first. An imported one may have an index other than its
/// attempt; then one of the two is Slurm's counter, below any that [`Cluster::next_attempt`] issues.
fn is_first_record(job: &Job, tracked: &TrackedJob) -> bool {
    const COUNTER_MAX: u64 = 1 << 48;
    let is_imported = tracked.key.index.min(job.attempt.0) < COUNTER_MAX;
    tracked.key.index == job.attempt.0 || is_imported && tracked.resized.is_none()
}

/// The start of the current record: of the attempt, or of its last resize.
fn start_of(job: &Job, tracked: &TrackedJob) -> Option<Time> {
    let start = job.start.filter(|_| job.allocation.is_some())?;
    Some(if tracked.key.index == job.attempt.0 { start } else { tracked.resized.unwrap_or(start) })
}
