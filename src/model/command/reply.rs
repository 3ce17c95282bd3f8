//! What commands answer, and what they change.

use flurm_base::{AttemptId, JobId};
use serde::{Deserialize, Serialize};

use crate::{NodeName, PartitionName, Refusal, TaskSet};

/// What became of some tasks of an array.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskOutcome {
    /// The tasks.
    pub tasks: TaskSet,
    /// Why not; `None` where it was done.
    pub refusal: Option<Refusal>,
}

/// Why a start was not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartRefusal {
    /// The job is gone, not pending, held, before its begin time, or another attempt is current.
    NotPending,
    /// The partition is gone, does not start jobs, or is not one of the job's.
    Partition,
    /// A node is gone, not usable, or not in the partition.
    Node,
    /// A node has not enough left.
    Resources,
    /// The placement is not one the job could have: too few CPUs, or a node twice.
    Shape,
    /// A licence is not free.
    Licenses,
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Done.
    Done,
    /// A job was accepted.
    Submitted {
        /// Its number.
        job: JobId,
        /// The first attempt.
        attempt: AttemptId,
        /// The same request had been accepted earlier: nothing was changed.
        repeated: bool,
    },
    /// Decisions were taken over.
    Scheduled {
        /// Jobs that started.
        started: Vec<JobId>,
        /// Starts that no longer held.
        refused: Vec<(JobId, StartRefusal)>,
    },
    /// A node is registered.
    Registered {
        /// Attempts it has that nobody wants: to be terminated there.
        orphans: Vec<(JobId, AttemptId)>,
    },
    /// A late or repeated report: nothing was changed, and there is no reason to repeat it.
    Stale,
    /// Not done.
    Refused(Refusal),
    /// What became of the tasks of an array.
    Tasks {
        /// The array.
        array: JobId,
        /// In order of the tasks.
        outcomes: Vec<TaskOutcome>,
    },
    /// A step was made.
    StepCreated {
        /// The job.
        job: JobId,
        /// Its number.
        step: u32,
    },
    /// A crontab was taken.
    Crontab {
        /// Its jobs.
        jobs: Vec<JobId>,
    },
    /// A crontab was not taken: nothing was changed.
    CrontabRefused {
        /// The first and the last line of the job that cannot be.
        lines: (u32, u32),
        /// Why.
        refusal: Refusal,
    },
}

/// What changed. Whoever waits is told; the state itself says what to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// The configuration.
    Configured,
    /// A job exists.
    JobSubmitted(JobId),
    /// A job's fields changed.
    JobChanged(JobId),
    /// An attempt has resources.
    JobStarted(JobId, AttemptId),
    /// An attempt is over and its nodes clean up.
    JobEnding(JobId, AttemptId),
    /// A job has ended and nothing of it is left.
    JobEnded(JobId, AttemptId),
    /// A job waits again, with this new attempt.
    JobRequeued(JobId, AttemptId),
    /// A job is forgotten.
    JobPurged(JobId),
    /// A node changed.
    NodeChanged(NodeName),
    /// A node is forgotten.
    NodeRemoved(NodeName),
    /// A partition changed.
    PartitionChanged(PartitionName),
    /// A partition is gone.
    PartitionRemoved(PartitionName),
    /// Nothing is left of a step.
    StepEnded(JobId, u32),
    /// A step was made, changed, or lost a part.
    StepChanged(JobId, u32),
    /// An attempt was suspended.
    JobSuspended(JobId, AttemptId),
    /// An attempt goes on after it was suspended.
    JobResumed(JobId, AttemptId),
    /// Nothing is left of a job's burst buffer.
    BurstOver(JobId),
}

/// What a command did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The answer.
    pub reply: Reply,
    /// What changed, in order.
    pub events: Vec<Event>,
}
