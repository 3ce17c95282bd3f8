//! Classes of pending jobs that a scheduling pass cannot tell apart, and the order within one.

use std::sync::Arc;

use flurm_base::codec::encode_into;
use flurm_base::{JobId, Time};
use flurm_model::{Cluster, Hold, Job, JobSpec, JobTemplate, Reason, Requests, priority_flags};

/// Everything that a pass reads of a job, except its place in the queue.
///
/// The recorded pending reason is included, so all members of a class need the same update.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClassKey {
    bytes: Arc<[u8]>,
    /// Length of the prefix that encodes the lane.
    lane: usize,
}

impl ClassKey {
    pub(super) fn of(job: &Job) -> Self {
        let mut bytes = Vec::with_capacity(256);
        let requests = &job.spec.requests;
        let is_reserved = requests.reservation.is_some() && !requests.is_attracted();
        let qos = job.spec.qos_list().or(job.spec.qos.as_deref());
        let precedence = (is_reserved, job.spec.is_expediting());
        encode_into(&(&job.partition, &job.partitions, qos, precedence), &mut bytes);
        let lane = bytes.len();
        let array = job.array.as_ref().map(|array| array.job);
        let earlier_cpus = job.allocation.as_ref().map(|allocation| allocation.cpus());
        let state = (job.hold, job.reason, lasting_dependency(job), job.priority_fixed);
        let limit = (job.time_limit, job.time_limit_fixed);
        let own = is_unique(job).then_some(job.id);
        encode_into(&(own, array, earlier_cpus, state, limit), &mut bytes);
        encode_request(&job.spec, &mut bytes);
        Self { bytes: bytes.into(), lane }
    }

    /// The partitions, the QOS, and whether there is a reservation or expediting. Within a lane, priority alone
    /// orders the queue. Keys of one lane sort next to each other.
    pub(super) fn lane(&self) -> &[u8] {
        &self.bytes[..self.lane]
    }
}

/// Whether a pass treats the job according to its own state or submit time.
fn is_unique(job: &Job) -> bool {
    job.het.is_some()
        || job.burst.is_some()
        || job.tasks_waiting() > 0
        || job.spec.deadline.is_some()
        || job.spec.requests.switches.is_some()
        || job.dependency_reason(Time::MIN) != lasting_dependency(job)
}

/// The dependency reason that remains when all `after` delays have expired.
fn lasting_dependency(job: &Job) -> Option<Reason> {
    job.dependency_reason(Time::MAX)
}

/// The time before which the job cannot start unless its record changes.
pub(super) fn eligible_from(job: &Job) -> Time {
    match job.hold == Hold::None && lasting_dependency(job).is_none() {
        true => job.spec.begin.unwrap_or(Time::MIN),
        false => Time::MAX,
    }
}

/// Names every field, so that a new one has to be classified.
fn encode_request(spec: &JobSpec, bytes: &mut Vec<u8>) {
    #[rustfmt::skip]
    let JobSpec {
        uid, requests, template,
        // Without effect on a pass.
        name: _, work_dir: _, streams: _, batch: _, mail: _, submit_line: _, alloc_sid: _,
    } = spec;
    #[rustfmt::skip]
    let JobTemplate {
        gid, user_name, groups, account, size, time_limit, time_min, nice, begin,
        nodes_required, nodes_excluded, features, sharing, contiguous, warning, reboot,
        // Covered by the lane, the job's record or `is_unique`.
        partitions: _, qos: _, priority: _, deadline: _, array: _,
        // Without effect on a pass.
        comment: _, admin_comment: _, requeue: _, kill_on_node_fail: _, wait_all_nodes: _,
        kill_on_invalid_dependency: _, immediate: _, submit_host: _, client_release: _, cron: _,
    } = &**template;
    let owner = (uid, gid, user_name, groups, account);
    let nodes = (nodes_required, nodes_excluded, features, sharing, contiguous, reboot);
    encode_into(&(owner, size, nodes, time_limit, time_min, nice, begin, warning), bytes);
    match requests.dependency {
        None => encode_into(requests, bytes),
        Some(_) => encode_into(&Requests { dependency: None, ..Requests::clone(requests) }, bytes),
    }
}

/// A job's place among the members of its class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) rank: i64,
    pub(super) submit: Time,
    pub(super) job: JobId,
}

impl Position {
    /// Sorts before the position of every job.
    pub(super) const FIRST: Self = Self { rank: i64::MIN, submit: Time::MIN, job: JobId(0) };
    /// No job's position sorts after it.
    pub(super) const LAST: Self = Self { rank: i64::MAX, submit: Time::MAX, job: JobId(u32::MAX) };
}

/// The sort key of a class's members. Their computed priorities differ only in the age factor, so
/// the order does not change with time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// `priority/basic`, or `PriorityFlags=INCR_ONLY`.
    Priority,
    /// `priority/multifactor`, if age has no weight or counts from submission.
    Submission,
    /// `priority/multifactor` otherwise.
    Accrual,
}

impl Order {
    pub(super) fn of(cluster: &Cluster) -> Self {
        match &cluster.settings().priority {
            None => Self::Priority,
            Some(_) if cluster.priorities_only_rise() => Self::Priority,
            Some(rules) if rules.age == 0 || rules.has(priority_flags::ACCRUE_ALWAYS) => {
                Self::Submission
            }
            Some(_) => Self::Accrual,
        }
    }

    pub(super) fn position(self, job: &Job) -> Position {
        let is_computed = job.hold == Hold::None && !job.priority_fixed;
        let rank = match self {
            Self::Submission if is_computed => 0,
            Self::Accrual if is_computed => {
                job.accrues_since().map_or(i64::MAX, |since| since.micros())
            }
            Self::Priority | Self::Submission | Self::Accrual => -i64::from(job.priority),
        };
        Position { rank, submit: job.queued_at(), job: job.id }
    }
}
