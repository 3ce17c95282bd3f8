//! Input and output types of the request handlers.

use flurm_base::{JobId, RequestKey, Time};
use flurm_model::{Cluster, NodeName};
use flurm_wire::Message;
use flurm_wire::messages::ReturnCode;
use serde::{Deserialize, Serialize};

use crate::access::identity::Identity;
use crate::view::estimates::StartEstimates;

/// An authenticated request, with the lookup results and settings needed to decide it.
#[derive(Clone)]
pub struct Request<'a> {
    /// The caller.
    pub identity: Identity,
    /// The decoded message.
    pub message: &'a Message,
    /// Idempotency key, shared by all retries.
    pub key: Option<RequestKey>,
    /// The caller's protocol version.
    pub release: u16,
    /// Login name and gids of the user that [`crate::Lookups::uid`] selects, if found.
    pub user: Option<(String, Vec<u32>)>,
    /// Those groups of [`crate::groups_to_name`] that partitions have in `AllowGroups`.
    pub group_names: Vec<String>,
    /// Names and gids of the groups in a reservation request.
    pub named_groups: Vec<(String, u32)>,
    /// The caller's IP address; empty if unknown.
    pub peer: String,
    /// `PrivateData` as bits.
    pub private_data: u16,
    /// Task sampling interval (`JobAcctGatherFrequency`) in seconds; 0 if disabled.
    pub gather_s: u64,
    /// Whether `SlurmSchedLogFile` is set.
    pub has_scheduler_log: bool,
    /// The restrictions in the leader's slurm.conf.
    pub restrictions: crate::Restrictions,
    /// The scheduler's start estimates for pending jobs.
    pub estimates: &'a StartEstimates,
    /// The inputs of its command that the message lacks.
    pub command_inputs: crate::CommandInputs,
}

/// An authorized request, with the state and the time at which it is decided.
#[derive(Clone, Copy)]
pub(crate) struct Rpc<'a> {
    pub(crate) request: &'a Request<'a>,
    /// The user whose permissions apply: the sender, unless a job update acts for another user.
    pub(crate) caller: Identity,
    pub(crate) cluster: &'a Cluster,
    pub(crate) now: Time,
}

/// Method of combining the results of several commands into one reply. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Gather {
    /// The return code of the first refusal, or success.
    FirstRefusal,
    /// One result per job.
    Killed(Vec<JobId>),
    /// Success, with a list of the skipped nodes for clients that can print it.
    Rebooted {
        /// The nodes, in command order.
        names: Vec<NodeName>,
        /// Whether the client can print the list (24.11 and later).
        tells: bool,
    },
    /// One result per job, where some were refused without a command.
    PartlyKilled {
        /// The jobs, in command order.
        jobs: Vec<JobId>,
        /// The other jobs, with their errors.
        refused: Vec<(JobId, u32)>,
    },
    /// `EAGAIN`, whatever the results: the sender repeats its request.
    Again,
    /// Like [`Self::PartlyKilled`], without the jobs that were signalled.
    KillErrors {
        /// The jobs, in command order.
        jobs: Vec<JobId>,
        /// The other jobs, with their errors.
        refused: Vec<(JobId, u32)>,
    },
}

/// The kind of reply to build from a committed command's result. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplyKind {
    /// The ID of the submitted job or asynchronous step.
    Submitted,
    /// A return code.
    Code,
    /// The results for array tasks, grouped by error.
    Tasks,
    /// The return code for signalling a whole array; finished tasks are ignored.
    ArrayKilled,
    /// The highest return code among the signalled tasks.
    TasksKilled,
    /// An allocation, which the host builds once the scheduler has evaluated the job.
    Allocated {
        /// Refuse the job if it does not start at once.
        immediate: bool,
    },
    /// The allocations of a hetjob.
    HetAllocated {
        /// Always false: as in Slurm, a hetjob with `--immediate` is refused.
        immediate: bool,
    },
    /// A created step, which the host builds because it signs the credential.
    StepCreated {
        /// The caller's protocol version.
        release: u16,
    },
    /// The result of a crontab update.
    Crontab,
    /// The name of the created reservation.
    Reserved(String),
    /// `EAGAIN`: the caller must send the request again.
    Again,
    /// This return code as a warning, although the command succeeded.
    Warning(u32),
    /// A return code. A stale report counts as success, so that it is not retried.
    Report,
    /// The reply to a node registration.
    Registered {
        /// The node.
        node: NodeName,
        /// Whether the node requested the TRES list.
        wants_tres: bool,
    },
}

pub(crate) fn code(return_code: u32) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code })
}
