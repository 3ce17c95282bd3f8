//! Replies and events produced by commands.

use flurm_base::{AttemptId, JobId};
use serde::{Deserialize, Serialize};

use crate::{NodeName, PartitionName, Refusal, TaskSet};

/// The result of an action on some tasks of an array.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskOutcome {
    /// The tasks.
    pub tasks: TaskSet,
    /// `None` on success.
    pub refusal: Option<Refusal>,
}

/// Why a start was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartRefusal {
    /// The job is gone, not pending, held, before its begin time, or another attempt is current.
    NotPending,
    /// The partition is gone, does not start jobs, or is not one of the job's.
    Partition,
    /// A node is gone, not usable, or not in the partition.
    Node,
    /// A node has too few free resources.
    Resources,
    /// The placement does not match the request: too few CPUs or a duplicate node, for example.
    Shape,
    /// A license is unavailable.
    Licenses,
}

/// The reply to a command. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Success.
    Done,
    /// A job was accepted.
    Submitted {
        /// Job ID.
        job: JobId,
        /// The first attempt.
        attempt: AttemptId,
        /// The same request had been accepted earlier: nothing was changed.
        repeated: bool,
    },
    /// A scheduling pass was applied.
    Scheduled {
        /// Jobs that started.
        started: Vec<JobId>,
        /// Starts that were no longer valid.
        refused: Vec<(JobId, StartRefusal)>,
    },
    /// A node is registered.
    Registered {
        /// Reported attempts that are not allocated to the node and must be terminated.
        orphans: Vec<(JobId, AttemptId)>,
    },
    /// A late or duplicate report: nothing changed, and it need not be retried.
    Stale,
    /// The command was refused.
    Refused(Refusal),
    /// Per-task results of an action on an array.
    Tasks {
        /// The array.
        array: JobId,
        /// In order of the tasks.
        outcomes: Vec<TaskOutcome>,
    },
    /// A step was created.
    StepCreated {
        /// The job.
        job: JobId,
        /// Step ID.
        step: u32,
    },
    /// A crontab was installed.
    Crontab {
        /// Its jobs.
        jobs: Vec<JobId>,
    },
    /// A crontab was refused; nothing changed.
    CrontabRefused {
        /// First and last line of the invalid entry.
        lines: (u32, u32),
        /// The refusal of that entry.
        refusal: Refusal,
    },
    /// A step was refused after it had been given an ID, which no later step gets.
    StepFailed(Refusal),
    /// The request has a [`crate::Receipt`] already; nothing changed.
    Repeated,
}

/// A change notification. Events only wake observers, which read the details from the state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// The configuration changed.
    Configured,
    /// A job was submitted.
    JobSubmitted(JobId),
    /// A job's fields changed.
    JobChanged(JobId),
    /// An attempt was allocated resources.
    JobStarted(JobId, AttemptId),
    /// An attempt ended and its nodes are cleaning up.
    JobEnding(JobId, AttemptId),
    /// A job ended and all its nodes have cleaned up.
    JobEnded(JobId, AttemptId),
    /// A job is pending again, with this new attempt.
    JobRequeued(JobId, AttemptId),
    /// A job was purged.
    JobPurged(JobId),
    /// A node changed.
    NodeChanged(NodeName),
    /// A node was removed.
    NodeRemoved(NodeName),
    /// A partition changed.
    PartitionChanged(PartitionName),
    /// A partition was removed.
    PartitionRemoved(PartitionName),
    /// A step completed on all its nodes.
    StepEnded(JobId, u32),
    /// A step was created, changed, or completed on some nodes.
    StepChanged(JobId, u32),
    /// An attempt was suspended.
    JobSuspended(JobId, AttemptId),
    /// An attempt was resumed.
    JobResumed(JobId, AttemptId),
    /// A job's burst buffer was torn down.
    BurstOver(JobId),
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The reply for the proposer.
    pub reply: Reply,
    /// The changes, in order and without duplicates.
    pub events: Vec<Event>,
}
