//! The traces that slurmctld's schedulers leave in a pending job, from cluster version 22 on.
//!
//! They show only in accounting: reasons that last for less than a pass, the entry of a QOS list that
//! was tried last, and whether nodes were ever selected.

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use super::reported::qos_position;
use crate::reservation_flags::ALL_NODES;
use crate::reservation_flags::FLEX;
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Hold, Job, JobBase, JobSpec, Memory, Node, PartitionConf,
    PriorityCalculator, Reason,
};

/// The state of an attempt after the previous command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seen {
    pub(super) reason: Reason,
    pub(super) eligible: Option<Time>,
    pub(super) is_held: bool,
    pub(super) reservation_id: u32,
    /// The pending tasks of an array's record.
    pub(super) tasks: u32,
    /// When a task left that record, until the others have a new reason.
    pub(super) split: Option<Time>,
    /// The position in the job's QOS list that was tried last.
    pub(super) qos: u8,
    /// The reason that the test at submission has left, until that command is over.
    trial: Reason,
    /// Whether it has had a pending reason.
    pub(super) has_waited: bool,
    /// Whether it has been eligible, so that the schedulers went through its lists.
    pub(super) was_queued: bool,
    /// Whether nodes were selected for it, or for a task of its array.
    pub(super) was_placed: bool,
    /// Whether its batch script has ended by itself.
    pub(super) has_exited: bool,
    /// Whether it has ended and been cleaned up without a requeue.
    pub(super) is_finished: bool,
    /// The priority before an update, until that command is over.
    #[serde(skip)]
    pub(super) priority: Option<u32>,
}

impl Seen {
    /// The state of a task that is split off this record.
    pub(super) fn of_task(self) -> Self {
        Self { tasks: 0, split: None, ..self }
    }
}

/// Whether sacct shows a pending reason.
pub(super) fn is_recorded(reason: Reason) -> bool {
    !matches!(reason, Reason::None | Reason::Priority | Reason::Resources)
}

impl Cluster {
    /// The state of a tracked job after the previous command, or else its first state.
    pub(super) fn seen_or_first(&mut self, id: JobId) -> Seen {
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        if let Some(seen) = tracked.seen {
            return seen;
        }
        let (qos, trial) = match &tracked.inherited {
            Some(inherited) => (inherited.qos, Reason::None),
            None if job.base == JobBase::Pending => {
                (qos_position(job), self.reason_at_submission(job))
            }
            None => (qos_position(job), Reason::None),
        };
        let seen = Seen {
            reason: job.reason,
            is_held: job.hold != Hold::None,
            tasks: job.tasks_waiting(),
            qos,
            trial,
            ..Seen::default()
        };
        self.tracker.jobs.get_mut(&id).expect("the job is tracked").seen = Some(seen);
        seen
    }

    /// Keeps the priority of a job for the report of its update, which precedes the new priority.
    pub(crate) fn note_priority_before_update(&mut self, at: Time, job: &Job) {
        let applies = self.version() >= CLUSTER_VERSION_DETAILS && self.stores_priorities();
        // Other jobs have a report already, which has their priority.
        if !applies || !self.is_recording() || job.array.is_none() && job.allocation.is_none() {
            return;
        }
        self.refresh_priority_inputs(at);
        let (id, (partition, qos)) = (job.id, job.last_tried());
        let priority =
            PriorityCalculator::cached(self, at).priority_in(&job.under_qos(qos), partition);
        if let Some(script) = self.track(id) {
            self.record_of_job(script);
        }
        let seen = Seen { priority: Some(priority), ..self.seen_or_first(id) };
        self.tracker.jobs.get_mut(&id).expect("tracked above").seen = Some(seen);
    }

    /// Keeps the state after a command for the job's later records.
    pub(super) fn track_state(&mut self, at: Time, id: JobId) {
        let (Some(job), Some(tracked)) = (self.job(id), self.tracker.jobs.get(&id)) else { return };
        let Some(mut seen) = tracked.seen else { return };
        seen.priority = None;
        let mut reasons = [job.shown_reason(), Reason::None, std::mem::take(&mut seen.trial)];
        let is_pending = job.is_pending_without_nodes();
        if is_pending && job.eligible.is_some_and(|since| since <= at) && !job.is_blocked(at) {
            (seen.qos, seen.was_queued) = (qos_position(job), true);
            seen.was_placed |= job.spec.placed_cpus().is_some();
            let between = self.reason_between_passes(job);
            reasons[1] = between.or_else(|| self.limit_of_last_qos(at, job)).unwrap_or_default();
        }
        seen.has_waited |= is_pending && job.reason != Reason::None;
        (seen.reason, seen.is_finished) = (job.reason, seen.is_finished || job.is_finished());
        let reason = reasons.into_iter().find(|reason| is_pending && is_recorded(*reason));
        let tracked = self.tracker.jobs.get_mut(&id).expect("looked up above");
        (tracked.seen, tracked.reason) = (Some(seen), reason.unwrap_or(tracked.reason));
    }

    /// The reason that each pass gives a job while it builds its queue: that of the last partition.
    /// The main scheduler ignores `--time-min`, so such a job has it until backfill starts it.
    pub(super) fn reason_between_passes(&self, job: &Job) -> Option<Reason> {
        let has_waited = job.reason != Reason::None && job.partitions.len() > 1;
        if !has_waited && job.spec.time_min.is_none() || job.time_limit_fixed {
            return None;
        }
        let partitions = self.by_tier(&job.partitions);
        let reasons = partitions.iter().map(|conf| self.reason_in(&job.spec, conf));
        // A later partition clears every objection but this one.
        let stays = |it: &Reason| {
            *it == Reason::PartitionConfig && self.version() >= CLUSTER_VERSION_DETAILS
        };
        reasons.reduce(|earlier, last| match has_waited {
            true => last.or(earlier.filter(stays)),
            false => earlier.and(last),
        })?
    }

    /// The reason that backfill leaves in a job with a QOS list, until the main scheduler runs.
    pub(super) fn limit_of_last_qos(&self, at: Time, job: &Job) -> Option<Reason> {
        let applies = self.version() >= CLUSTER_VERSION_DETAILS
            && matches!(job.reason, Reason::Priority | Reason::Resources);
        job.spec.qos_list().filter(|_| applies)?;
        self.expected_limit(at, &job.under_qos(job.spec.qos_choices().last()).spec, &job.partition)
    }

    /// The limit of a new array under its first QOS. The main scheduler tries no other.
    fn limit_of_first_qos(&self, job: &Job) -> Option<Reason> {
        let applies = self.version() >= CLUSTER_VERSION_DETAILS && job.array.is_some();
        job.spec.qos_list().filter(|_| applies && job.eligible == Some(job.submit))?;
        self.expected_limit(job.submit, &job.spec, &job.partition)
    }

    /// The reason that the test of a new job's choices leaves.
    fn reason_at_submission(&self, job: &Job) -> Reason {
        let lacks_nodes = self.lacks_usable_nodes(job);
        let limit = || self.limit_before_shortening(job).or_else(|| self.limit_of_first_qos(job));
        if let Some(limit) = (!lacks_nodes).then(limit).flatten() {
            return limit;
        }
        let is_current = self.version() >= CLUSTER_VERSION_DETAILS;
        let is_shortened = is_current && job.spec.time_min.is_some();
        if job.array.is_none() && !job.has_choices() && !is_shortened && !lacks_nodes {
            return Reason::None;
        }
        let usage = self.usage_at_submission(job.submit);
        let select = |spec: &JobSpec, conf: &PartitionConf| self.select_roughly(spec, conf);
        let reason = self.test_submission(job.submit, &job.spec, &usage, &select).reason;
        let is_reserved = || {
            let conf = self.partition(&job.partition).filter(|_| is_current);
            conf.is_some_and(|it| self.is_cluster_reserved(job.submit, &job.spec, &it.conf))
        };
        match reason {
            // Backfill, which may start the job, comes after the main scheduler.
            Reason::Resources if is_shortened && is_reserved() => Reason::RequiredNodeNotAvailable,
            Reason::Resources if is_reserved() => Reason::Reservation,
            reason => reason,
        }
    }

    /// The limit that the main scheduler finds for a job with `--time-min`, which it ignores. The
    /// last partition and QOS give it.
    fn limit_before_shortening(&self, job: &Job) -> Option<Reason> {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return None;
        }
        job.spec.time_min.filter(|_| self.enforces_limits() && job.spec.deadline.is_none())?;
        let partition = &self.by_tier(&job.partitions).last()?.name;
        if self.is_blocked_partition(partition) {
            return None;
        }
        let last = job.under_qos(job.spec.qos_choices().last());
        self.expected_limit(job.submit, &last.spec, partition)
    }

    /// Whether a job's only partition has enough nodes, but too few of them in service.
    fn lacks_usable_nodes(&self, job: &Job) -> bool {
        let is_tested = self.version() >= CLUSTER_VERSION_DETAILS && !job.has_choices();
        let members = self.index.members.get(&job.partition).filter(|_| is_tested);
        members.is_some_and(|members| {
            let needed = job.spec.size.nodes_min.max(1) as usize;
            let usable = members.iter().filter(|name| self.node(name).is_some_and(Node::is_usable));
            needed <= members.len() && usable.take(needed).count() < needed
        })
    }

    /// The reason in a new report, if `earlier` is the last one that the job has shown.
    pub(super) fn reported_reason(&self, job: &Job, earlier: Reason, seen: &Seen) -> Reason {
        // An array over a partition's limit becomes eligible only in the scheduler, after the latter
        // has stored the reason of its submission (`set_job_elig_time`).
        if seen.trial != Reason::None
            && seen.tasks > 0
            && job.spec.begin.is_none()
            && self.exceeds_own_limits(job, &job.partition)
        {
            let is_hidden = !is_recorded(seen.trial) && self.version() >= CLUSTER_VERSION_DETAILS;
            return if is_hidden { earlier } else { seen.trial };
        }
        // A job is tried in a magnetic reservation before that begins, and outside it first.
        let requests = &job.spec.requests;
        let magnet = requests.reservation.as_ref().filter(|_| requests.is_attracted());
        let has_waited = magnet
            .and_then(|name| self.reservations.get(name))
            .filter(|it| !it.has(FLEX) || self.version() < CLUSTER_VERSION_DETAILS)
            .is_some_and(|it| it.start > job.submit || it.has(ALL_NODES));
        if has_waited && earlier == Reason::None { Reason::Reservation } else { earlier }
    }

    /// The CPUs and memory of a job after its partition's `MaxMemPerCPU` (`job_limits_check`).
    pub(super) fn reported_size(&self, job: &Job) -> (u32, Option<Memory>) {
        let is_pending = job.start.is_none() && self.version() >= CLUSTER_VERSION_DETAILS;
        let of = |spec: &JobSpec| (spec.size.cpus_min, spec.size.memory);
        let recorded = job.spec.recorded_tres().and_then(|[cpus, ..]| u32::try_from(cpus).ok());
        let recorded = recorded.filter(|_| is_pending);
        let own = (recorded.unwrap_or(job.spec.size.cpus_min), job.spec.size.memory);
        let adjusted = match is_pending && job.partitions.len() > 1 {
            // The test at submission ends with the first partition that admits the job.
            true => (self.by_tier(&job.partitions).into_iter())
                .find(|conf| self.reason_in(&job.spec, conf).is_none())
                .and_then(|conf| Some(of(&*self.request_in(&job.spec, conf)?))),
            false => self.partition_reason(job).is_none().then(|| of(&self.effective_request(job))),
        };
        // After an update, only `MaxMemPerCPU` changes the count.
        adjusted.filter(|it| recorded.is_none() || it.1 != own.1).unwrap_or(own)
    }
}
