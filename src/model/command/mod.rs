//! Commands: the entries of the Raft log, and the only way to change the cluster.

pub(crate) mod changes;
mod endings;
mod operation;
mod parts;
pub(crate) mod reply;
pub(crate) mod stamp;
mod task_act;

pub use endings::{BatchEnd, DownCause, RequeueFlags};
use flurm_base::{AttemptId, JobId, Time};
pub use operation::Operation;
use serde::{Deserialize, Serialize};
pub use task_act::TaskAct;

use crate::codec::{self, CodecError, KIND_COMMAND};
use crate::{CommandTexts, NodeName, PartitionName, ReceiptPart};

/// The user behind a command. Authorization precedes the proposal, but the actor can still affect
/// the result (user hold or administrator hold, for example).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// User ID.
    pub uid: u32,
    /// Operator, SlurmUser or root.
    pub privileged: bool,
}

/// A scheduler decision to start a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// Job ID.
    pub job: JobId,
    /// The attempt that was pending when the decision was taken.
    pub attempt: AttemptId,
    /// The partition to run in.
    pub partition: PartitionName,
    /// Resources per node, in node order; the first node is the default batch host.
    pub placements: Vec<Placement>,
    /// A reduced time limit in minutes, no less than `--time-min`.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub time_limit: Option<u32>,
}

/// The resources that the scheduler assigns to a job on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Node name.
    pub node: NodeName,
    /// Allocated CPUs.
    pub cpus: u32,
    /// Allocated memory in MB.
    pub memory_mb: u64,
    /// Number of tasks.
    pub tasks: u32,
    /// Whether the node is allocated exclusively.
    pub whole_node: bool,
    /// Generic resources.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresGrant>,
    /// Whether the CPUs may be oversubscribed.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub shared: bool,
}

/// A state change, as stored in the Raft log. [`Operation::at`] creates one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Command {
    /// The leader's time when it decided on the command.
    pub at: Time,
    /// The client's request that it belongs to. It is applied unless the [`crate::Receipt`] of that
    /// request has a reply to it.
    pub receipt: Option<ReceiptPart>,
    /// The texts to which its [packed](crate::Cluster::pack) batches refer.
    pub(crate) texts: CommandTexts,
    /// The state change.
    pub operation: Operation,
}

impl Command {
    /// Its time, which the confirmation of a signal lacks up to format 27.
    pub fn time(&self) -> Option<Time> {
        (self.at != Time::EPOCH).then_some(self.at)
    }

    /// Serializes the command in the newest format. The Raft log needs [`Self::encode_for`].
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(KIND_COMMAND, self)
    }

    /// Deserializes a command from the Raft log. An unknown command is an error that must stop the
    /// process: skipping it would make replicas diverge.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        stamp::decode(bytes)
    }
}
