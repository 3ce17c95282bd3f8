//! Input and output types of the request handlers.

use flurm_base::{JobId, RequestKey};
use flurm_model::{Command, JobSpec, NodeName};
use flurm_wire::Message;
use flurm_wire::messages::ReturnCode;

use crate::access::identity::Identity;
use crate::view::estimates::StartEstimates;

/// One request, with what the host knows about it.
pub struct Request<'a> {
    /// Who asks.
    pub identity: Identity,
    /// What.
    pub message: &'a Message,
    /// Ties retries together.
    pub key: Option<RequestKey>,
    /// Protocol number of the asker's release.
    pub release: u16,
    /// The asker's login name and groups, where known.
    pub user: Option<(String, Vec<u32>)>,
    /// Names of the groups that [`groups_to_name`] asks for.
    pub group_names: Vec<String>,
    /// Groups that a reservation names, with their numbers.
    pub named_groups: Vec<(String, u32)>,
    /// The address that the asker connected from; empty where it is not known.
    pub peer: String,
    /// `PrivateData` as bits.
    pub private_data: u16,
    /// How often tasks are looked at (`JobAcctGatherFrequency`), seconds; 0 for never.
    pub gather_s: u64,
    /// The scheduler has a log of its own (`SlurmSchedLogFile`).
    pub has_scheduler_log: bool,
    /// What the planner expects of waiting jobs.
    pub outlook: &'a StartEstimates,
}

/// How to answer.
#[derive(Debug)]
pub enum Decision {
    /// Nothing changes: this is the reply.
    Reply(Message),
    /// Propose the command, then answer with [`committed`].
    Propose(Box<Command>, ReplyKind),
    /// Propose the commands one after the other; the reply is made by [`crate::committed_many`].
    ProposeMany(Vec<Box<Command>>, Gather),
    /// Ask the planner when this job would start.
    WillRun(WillRunQuery),
    /// Not a request that the replicated state answers.
    Elsewhere,
}

/// How the replies of several commands become one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gather {
    /// A return code: the first refusal's, if there is one.
    FirstRefusal,
    /// One outcome a job.
    Killed(Vec<JobId>),
    /// Success, with the nodes that were left out where the client shows that.
    Rebooted {
        /// The nodes.
        names: Vec<NodeName>,
        /// Whether it does.
        tells: bool,
    },
}

/// How a committed command's reply becomes a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplyKind {
    /// A submission's answer.
    Submitted,
    /// A return code.
    Code,
    /// What became of the tasks of an array, by error.
    Tasks,
    /// A return code of an array that is signalled as a whole: what is over already is left out.
    ArrayKilled,
    /// A return code of tasks that are signalled: the worst.
    TasksKilled,
    /// An allocation's answer: the host makes it once the planner has looked at the job.
    Allocated {
        /// Refuse it when it could not start at once.
        immediate: bool,
    },
    /// The same for a job of several components.
    HetAllocated {
        /// Refuse it when it could not start at once.
        immediate: bool,
    },
    /// A step's answer: the host makes it, since it needs a signature.
    StepCreated {
        /// Protocol number of the asker's release.
        release: u16,
    },
    /// What became of a crontab.
    Crontab,
    /// The name of the reservation that was made.
    Reserved(String),
    /// A return code that asks for the same request once more.
    Again,
    /// The same code although it is done: what the client is to know of it.
    But(u32),
    /// A return code; a late report is success, since there is no reason to repeat it.
    Report,
    /// A node's registration: its answer, if it asked for one.
    Registered {
        /// The node.
        node: NodeName,
        /// It wants the list of trackable resources.
        wants_tres: bool,
    },
}

/// The job whose start is asked for.
#[derive(Clone, Debug, PartialEq)]
pub enum WillRunQuery {
    /// One that waits.
    Waiting(JobId),
    /// One that is not submitted, settled as it would be.
    New(Box<JobSpec>),
}

pub(crate) fn code(return_code: u32) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code })
}
