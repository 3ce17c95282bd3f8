//! The traces that slurmctld's schedulers leave in a pending job, from cluster version 22 on.
//!
//! They show only in accounting: reasons that last for less than a pass, the entry of a QOS list that
//! was tried last, and whether nodes were ever selected.

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use super::reported::qos_position;
use crate::Node;
use crate::cluster::version::CLUSTER_VERSION_DETAILS;
use crate::reservation_flags::ALL_NODES;
use crate::{Cluster, Hold, Job, JobBase, Memory, Reason};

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

    /// Keeps the state after a command for the job's later records.
    pub(super) fn track_state(&mut self, at: Time, id: JobId) {
        let (Some(job), Some(tracked)) = (self.job(id), self.tracker.jobs.get(&id)) else { return };
        let Some(mut seen) = tracked.seen else { return };
        let mut reasons = [job.shown_reason(), Reason::None, std::mem::take(&mut seen.trial)];
        let is_pending = job.is_pending_without_nodes();
        if is_pending && job.eligible.is_some_and(|since| since <= at) && !job.is_blocked(at) {
            (seen.qos, seen.was_queued) = (qos_position(job), true);
            seen.was_placed |= job.spec.placed_cpus().is_some();
            let between = self.reason_between_passes(job);
            reasons[1] = between.or_else(|| self.limit_of_last_qos(job)).unwrap_or_default();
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
        reasons.reduce(|earlier, last| if has_waited { last } else { earlier.and(last) })?
    }

    /// The reason that backfill leaves in a job with a QOS list, until the main scheduler runs.
    fn limit_of_last_qos(&self, job: &Job) -> Option<Reason> {
        let applies = self.version() >= CLUSTER_VERSION_DETAILS && job.reason == Reason::Priority;
        job.spec.qos_list().filter(|_| applies)?;
        let last = job.under_qos(job.spec.qos_choices().last());
        self.limit_in_isolation(&last.spec, &job.partition)
    }

    /// The reason that the test of a new job's choices leaves.
    fn reason_at_submission(&self, job: &Job) -> Reason {
        if self.lacks_usable_nodes(job) {
            return Reason::RequiredNodeNotAvailable;
        }
        if let Some(limit) = self.limit_before_shortening(job) {
            return limit;
        }
        if job.array.is_none() && !job.has_choices() {
            return Reason::None;
        }
        self.test_submission(
            job.submit,
            &job.spec,
            &self.usage_at_submission(job.submit),
            &|spec, conf| self.select_roughly(spec, conf),
        )
        .reason
    }

    /// The limit that the main scheduler finds for a job with `--time-min`, which it ignores.
    fn limit_before_shortening(&self, job: &Job) -> Option<Reason> {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return None;
        }
        job.spec.time_min.filter(|_| self.enforces_limits() && job.spec.deadline.is_none())?;
        if self.is_blocked_partition(&job.partition) {
            return None;
        }
        let (spec, usage) = (&*job.spec, self.usage_at_submission(job.submit));
        usage.refuses(spec, &job.partition, self.estimated_tres(spec), job.time_limit)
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
            return seen.trial;
        }
        // A job is tried in a magnetic reservation before that begins, and outside it first.
        let requests = &job.spec.requests;
        let magnet = requests.reservation.as_ref().filter(|_| requests.is_attracted());
        let has_waited = magnet
            .and_then(|name| self.reservations.get(name))
            .is_some_and(|it| it.start > job.submit || it.has(ALL_NODES));
        if has_waited && earlier == Reason::None { Reason::Reservation } else { earlier }
    }

    /// The CPUs and memory of a job after its partition's `MaxMemPerCPU` (`job_limits_check`).
    pub(super) fn reported_size(&self, job: &Job) -> (u32, Option<Memory>) {
        let size = &self.effective_request(job).size;
        let [own, adjusted] = [&job.spec.size, size].map(|size| (size.cpus_min, size.memory));
        // Each partition of a list starts from the submitted request.
        let has_list = job.partitions.len() > 1
            && job.start.is_none()
            && self.version() >= CLUSTER_VERSION_DETAILS;
        if own == adjusted || !has_list && self.partition_reason(job).is_none() {
            adjusted
        } else {
            own
        }
    }
}
