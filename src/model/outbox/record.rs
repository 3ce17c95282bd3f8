//! The records of an outbox. They name associations, QOS and TRES, whose IDs only the storage knows.

use std::sync::Arc;

use flurm_base::{JobId, Time, codec};
use flurm_conf::associations::{Associations, Rights};
use serde::{Deserialize, Serialize};

use crate::{Batch, Limit, Memory, NodeName, PartitionName, Reason, Sharing, StepUsage, TaskSet};

/// Counts by TRES name, such as `cpu` or `gres/gpu`.
pub type TresCounts = Vec<(String, u64)>;

/// An entry of an outbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Record {
    /// The cluster exists and tracks these TRES besides the built-in ones.
    Registered {
        /// When it was configured.
        at: Time,
        /// `AccountingStorageTRES`.
        tres: Vec<String>,
    },
    /// The cluster's nodes or resources changed.
    Resources {
        /// When they changed.
        at: Time,
        /// All nodes, by node index.
        nodes: Vec<NodeName>,
        /// Their total.
        tres: TresCounts,
    },
    /// A node left or entered service.
    Node(Box<NodeRecord>),
    /// A reservation was created, changed or deleted.
    Reservation(Box<ReservationRecord>),
    /// The whole state of an attempt; it supersedes earlier records with its key. The accounting storage
    /// gets the details from cluster version 22.
    Job(Box<JobRecord>, Option<JobDetails>),
    /// A script or environment that job records refer to by digest.
    Script {
        /// The digests; the part without one is not stored.
        digests: Digests,
        /// The content.
        batch: Arc<Batch>,
    },
    /// An attempt was suspended or resumed.
    Suspension {
        /// The job record.
        key: JobKey,
        /// When.
        at: Time,
        /// Whether it is suspended from now on.
        suspended: bool,
    },
    /// A job record ends because the job shrank; a new one follows.
    Resized {
        /// The job record.
        key: JobKey,
        /// Its start.
        start: Time,
        /// Its end.
        end: Time,
    },
    /// A step started, with the minimum, maximum and governor of its `--cpu-freq`.
    StepStart(Box<StepStart>, [Option<u32>; 3]),
    /// A step ended.
    StepEnd(Box<StepEnd>),
    /// associations.conf changed; `None` if it was removed.
    Import(Time, Option<Box<(Associations, Rights)>>),
    /// A write for the embedded stores, such as a commit of sacctmgr. Opaque to the model.
    Write(#[serde(with = "codec::bytes")] Vec<u8>),
}

impl Record {
    /// The state of an attempt, if this is a record of one.
    pub fn job(&self) -> Option<&JobRecord> {
        if let Self::Job(job, _) = self { Some(job) } else { None }
    }

    /// The stored size, without the fields of cluster versions after 26. An outbox adds it at one
    /// version and can subtract it at a later one.
    pub fn bytes(&self) -> u64 {
        codec::in_version(26, || codec::encoded_len(self)) as u64
    }

    /// The order in which a full outbox discards records, lowest first; `None` for never.
    pub(crate) fn discard_rank(&self) -> Option<u8> {
        match self {
            Self::StepStart(..) | Self::StepEnd(_) => Some(0),
            Self::Script { .. } => Some(1),
            Self::Job(job, _) if job.end.is_none() => Some(2),
            _ => None,
        }
    }
}

/// Identifies a job record in the storage: by `index` in newer releases, and by job ID and submit
/// time in older ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobKey {
    /// Job ID.
    pub job: JobId,
    /// The attempt ID, or a fresh ID after a resize.
    pub index: u64,
    /// Submit time in seconds; later than that of the job's earlier records.
    pub submit_s: i64,
}

/// Digests of a job's script and environment, where `AccountingStoreFlags` asks for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digests {
    /// Of the script.
    pub script: Option<[u8; 32]>,
    /// Of the environment.
    pub environment: Option<[u8; 32]>,
}

/// A job's request, with long texts shortened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of `JobSpec`")]
pub struct JobRequest {
    pub name: String,
    pub uid: u32,
    pub gid: u32,
    pub user_name: Option<String>,
    pub account: Option<String>,
    pub qos: Option<String>,
    pub wckey: Option<String>,
    pub comment: Option<String>,
    pub admin_comment: Option<String>,
    pub extra: Option<String>,
    pub features: Option<String>,
    pub licenses: Option<String>,
    pub mcs_label: Option<String>,
    pub container: Option<String>,
    pub dependency: Option<String>,
    pub reservation: Option<String>,
    pub work_dir: String,
    /// Input, output and error.
    pub streams: [Option<String>; 3],
    pub submit_line: Option<String>,
    pub cpus: u32,
    pub memory: Option<Memory>,
    pub sharing: Option<Sharing>,
    pub segment: u16,
    pub is_batch: bool,
}

/// A job record's part of an array.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArrayPart {
    /// The array's job ID.
    pub job: JobId,
    /// The task; `None` for the meta record.
    pub task: Option<u32>,
    /// The tasks of the meta record.
    pub pending: TaskSet,
    /// The throttle.
    pub running_max: Option<u32>,
}

/// The state of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRecord {
    /// Its key.
    pub key: JobKey,
    /// The request.
    pub request: JobRequest,
    /// Its script and environment.
    pub digests: Digests,
    /// Its part of an array.
    pub array: Option<ArrayPart>,
    /// The hetjob's ID and this component's offset.
    pub het: Option<(JobId, u32)>,
    /// The partition that it runs in, or all that it may start in.
    pub partitions: Vec<PartitionName>,
    /// The ID of its reservation's record; 0 if none.
    pub reservation_id: u32,
    /// Priority.
    pub priority: u32,
    /// Time limit in minutes.
    pub time_limit: Limit,
    /// The last reason for waiting other than `Priority` and `Resources`.
    pub reason: Reason,
    /// Number of earlier attempts.
    pub restarts: u16,
    /// `None` while a hold or a dependency blocks it.
    pub eligible: Option<Time>,
    /// When it started.
    pub start: Option<Time>,
    /// Whether it is suspended.
    pub suspended: bool,
    /// The allocated nodes, with their indexes.
    pub nodes: Vec<(NodeName, u32)>,
    /// Requested TRES.
    pub requested: TresCounts,
    /// Allocated TRES.
    pub allocated: TresCounts,
    /// How it ended.
    pub end: Option<JobEnd>,
}

/// The fields of an attempt that complete its [`JobRecord`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobDetails {
    /// `--qos`.
    pub requested_qos: Option<String>,
    /// `--reservation`.
    pub requested_reservation: Option<String>,
    /// `JOB_EXCLUSIVE_*` and `JOB_OVERSUBSCRIBE_*`, after the partition's settings.
    pub sharing: (u8, u8),
    /// Whether it has no time limit until it starts.
    pub has_partition_limit: bool,
    /// Whether it waits for the throttle of its array.
    pub is_throttled: bool,
    /// Whether srun or salloc got the allocation without waiting.
    pub started_on_submit: bool,
    /// Whether it has started, or was requeued because its script exited or its node failed.
    pub was_scheduled: bool,
    /// The highest task ID of its array at submission, which sets the width of the task mask.
    pub last_task: Option<u32>,
    /// Whether its association had been deleted when it was requeued.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub lacks_association: bool,
}

/// The end of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobEnd {
    /// When.
    pub at: Time,
    /// Slurm's state number; `JOB_REQUEUE` if it was requeued on request.
    pub state: u32,
    /// Wait status of the batch script or client.
    pub exit_status: u32,
    /// Highest wait status of its steps.
    pub derived_exit_status: u32,
    /// The user who cancelled it.
    pub ended_by: Option<u32>,
    /// The node whose failure ended it.
    pub failed_node: Option<NodeName>,
}

/// The start of a batch, extern, interactive or numbered step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepStart {
    /// The job record.
    pub key: JobKey,
    /// Step ID, packed as in `flurm_base::steps`.
    pub step: u32,
    /// Name.
    pub name: String,
    /// When it started.
    pub start: Time,
    /// Its nodes, with their indexes.
    pub nodes: Vec<(NodeName, u32)>,
    /// Number of tasks.
    pub tasks: u32,
    /// Slurm's encoding of `--distribution`.
    pub distribution: u32,
    /// Time limit in minutes.
    pub time_limit: Option<Limit>,
    /// Allocated TRES.
    pub allocated: TresCounts,
    /// The command line.
    pub submit_line: Option<String>,
    /// `--container`.
    pub container: Option<String>,
    /// Working directory.
    pub work_dir: Option<String>,
    /// Input, output and error.
    pub streams: [Option<String>; 3],
}

/// The end of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepEnd {
    /// The job record.
    pub key: JobKey,
    /// Step ID.
    pub step: u32,
    /// When it started.
    pub start: Time,
    /// When it ended.
    pub end: Time,
    /// Number of tasks.
    pub tasks: u32,
    /// Slurm's state number; `None` if it follows from the status.
    pub state: Option<u32>,
    /// Highest wait status of its tasks.
    pub status: u32,
    /// The usage that its nodes reported.
    pub usage: Option<Box<StepUsage>>,
    /// The job's allocated TRES with its energy so far, if any was measured.
    pub job_allocated: TresCounts,
}

/// A change of a node's availability.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node.
    pub node: NodeName,
    /// When.
    pub at: Time,
    /// Slurm's state number if it is out of service; `None` if it has returned.
    pub down: Option<u32>,
    /// The reason.
    pub reason: String,
    /// The user who set the reason.
    pub reason_uid: u32,
    /// Its resources.
    pub tres: TresCounts,
}

/// The kind of a [`ReservationRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReservationChange {
    /// Created, or a new occurrence.
    Created,
    /// Changed; the storage has it with this start time.
    Changed(Time),
    /// Deleted at this time.
    Deleted(Time),
}

/// A change of a reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationRecord {
    /// The kind of change.
    pub change: ReservationChange,
    /// Its ID in the storage.
    pub id: u32,
    /// Name.
    pub name: String,
    /// Its start, or the time of its last change while active.
    pub start: Time,
    /// Its end.
    pub end: Time,
    /// Slurm's flags.
    pub flags: u64,
    /// Its nodes, with their indexes.
    pub nodes: Vec<(NodeName, u32)>,
    /// Reserved TRES.
    pub tres: TresCounts,
    /// `Users`.
    pub users: Vec<String>,
    /// `Accounts`.
    pub accounts: Vec<String>,
    /// `Comment`.
    pub comment: Option<String>,
}
