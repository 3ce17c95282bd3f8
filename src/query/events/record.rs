//! Events in the compact form in which they are retained.

use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_model::{Job, JobBase, NodeName, PartitionName, PartitionState, Reason};

use super::cursor::Position;

/// Longest job name, task list or node reason in an event.
const TEXT_BYTES_MAX: usize = 1_024;
/// Estimated overhead of one allocation.
const ALLOCATION_BYTES: usize = 16;

macro_rules! event_types {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// The type of an event.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EventType {
            $($(#[$doc])* $variant,)*
        }

        impl EventType {
            /// All types.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name in output and filters.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

event_types! {
    /// A job, an array or a hetjob component was accepted.
    JobSubmitted = "job.submitted",
    /// A job was allocated its nodes.
    JobStarted = "job.started",
    /// A job was ended from outside, and its nodes have yet to confirm that.
    JobCompleting = "job.completing",
    /// A job has ended on all its nodes.
    JobFinished = "job.finished",
    /// A job is pending again.
    JobRequeued = "job.requeued",
    /// A job was suspended.
    JobSuspended = "job.suspended",
    /// A job was resumed.
    JobResumed = "job.resumed",
    /// A job was held.
    JobHeld = "job.held",
    /// A job was released.
    JobReleased = "job.released",
    /// A user updated a job, or cancelled some pending tasks of an array.
    JobChanged = "job.changed",
    /// A step was created.
    StepStarted = "step.started",
    /// A step has ended on all its nodes.
    StepFinished = "step.finished",
    /// A node was added, or its state or reason changed other than by its jobs.
    NodeChanged = "node.changed",
    /// A node was removed.
    NodeRemoved = "node.removed",
    /// A partition was added or updated.
    PartitionChanged = "partition.changed",
    /// A partition was removed.
    PartitionRemoved = "partition.removed",
    /// A different configuration took effect.
    ConfigChanged = "config.changed",
}

/// A retained event.
#[derive(Clone, Debug)]
pub(super) struct Record {
    /// The place after this event.
    pub(super) position: Position,
    pub(super) time: Time,
    pub(super) kind: EventType,
    pub(super) subject: Subject,
}

#[derive(Clone, Debug)]
pub(super) enum Subject {
    Job(JobRecord),
    /// `state` is Slurm's state number; `None` once the node is removed.
    Node {
        name: NodeName,
        state: Option<u32>,
        reason: Box<str>,
    },
    Partition {
        name: PartitionName,
        state: Option<PartitionState>,
    },
    Cluster,
}

#[derive(Clone, Debug)]
pub(super) struct JobRecord {
    pub(super) id: JobId,
    pub(super) labels: Arc<Labels>,
    /// The array task ID or the hetjob offset.
    pub(super) member: Option<u32>,
    pub(super) state: JobBase,
    pub(super) reason: Reason,
    /// Whether the idle GPU policy has found the job idle, or has ended it.
    pub(super) has_idle_gpus: bool,
    pub(super) restarts: u16,
    /// The allocated nodes, as a hostlist expression.
    pub(super) nodes: Option<NodeName>,
    pub(super) detail: Detail,
}

/// The fields of only some types of job event.
#[derive(Clone, Copy, Debug)]
pub(super) enum Detail {
    None,
    WaitStatus(u32),
    Step(u32),
}

/// A job's identity and access attributes, kept after it is purged. Consecutive events
/// share it if they can, as those of an array's tasks do.
#[derive(Debug)]
pub(super) struct Labels {
    pub(super) uid: u32,
    pub(super) array: Option<JobId>,
    pub(super) het_leader: Option<JobId>,
    pub(super) partition: PartitionName,
    pub(super) name: Box<str>,
    pub(super) user: Option<Box<str>>,
    pub(super) account: Option<Box<str>>,
    pub(super) mcs_label: Option<Box<str>>,
    /// The tasks of an array's meta record.
    pub(super) tasks: Option<Box<str>>,
}

pub(super) fn clipped(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

impl Labels {
    pub(super) fn of(job: &Job) -> Self {
        let spec = &job.spec;
        let meta = job.array.as_deref().filter(|array| array.task.is_none());
        Self {
            uid: spec.uid,
            array: job.array.as_ref().map(|array| array.job),
            het_leader: job.het.as_ref().map(|het| het.leader),
            partition: job.partition.clone(),
            name: clipped(&spec.name).into(),
            user: spec.user_name.as_deref().map(Box::from),
            account: spec.account.as_deref().map(Box::from),
            mcs_label: spec.requests.mcs_label.as_deref().map(Box::from),
            tasks: meta.map(|array| clipped(&array.undivided.to_string()).into()),
        }
    }

    /// Whether [`Self::of`] would return the same. Never true of a meta record.
    pub(super) fn fit(&self, job: &Job) -> bool {
        let spec = &job.spec;
        self.tasks.is_none()
            && job.array.as_ref().is_none_or(|array| array.task.is_some())
            && self.uid == spec.uid
            && self.array == job.array.as_ref().map(|array| array.job)
            && self.het_leader == job.het.as_ref().map(|het| het.leader)
            && self.partition == job.partition
            && *self.name == *clipped(&spec.name)
            && self.user.as_deref() == spec.user_name.as_deref()
            && self.account.as_deref() == spec.account.as_deref()
            && self.mcs_label.as_deref() == spec.requests.mcs_label.as_deref()
    }

    fn bytes(&self) -> usize {
        let optional = [&self.user, &self.account, &self.mcs_label, &self.tasks];
        let texts = optional.into_iter().flatten().chain([&self.name]);
        let text_bytes: usize = texts.map(|text| text.len() + ALLOCATION_BYTES).sum();
        size_of::<Self>() + 2 * ALLOCATION_BYTES + text_bytes
    }
}

impl Record {
    pub(super) fn job(&self) -> Option<&JobRecord> {
        match &self.subject {
            Subject::Job(job) => Some(job),
            Subject::Node { .. } | Subject::Partition { .. } | Subject::Cluster => None,
        }
    }

    /// The memory that this record takes in addition to its `neighbour` in the buffer.
    pub(super) fn bytes_beside(&self, neighbour: Option<&Self>) -> usize {
        let owned = match &self.subject {
            Subject::Job(job) => {
                let other = neighbour.and_then(Self::job);
                let is_shared = other.is_some_and(|other| Arc::ptr_eq(&other.labels, &job.labels));
                let nodes = job.nodes.as_ref().map_or(0, |nodes| nodes.len() + ALLOCATION_BYTES);
                nodes + if is_shared { 0 } else { job.labels.bytes() }
            }
            Subject::Node { reason, .. } => reason.len() + ALLOCATION_BYTES,
            Subject::Partition { .. } | Subject::Cluster => 0,
        };
        size_of::<Self>() + owned
    }
}
