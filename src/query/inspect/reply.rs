//! Replies to queries. Times are Unix seconds, durations seconds and memory MB.
//!
//! Strings that users supply are unescaped: whoever displays them must escape them.

use serde::{Deserialize, Serialize};

use super::rows::{JobRow, NodeRow, PartitionRow, ReservationRow, StepRow};
use flurm_ctld::explain::{Explanation, JobExplanation};

/// The reply to the [`super::Query`] of the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub enum Reply {
    /// Job and node totals.
    Summary(Summary),
    /// One job.
    Job(Box<JobDetail>),
    /// Why a job is pending.
    Explain(Explanation),
    /// A page of jobs.
    Jobs(Page<JobRow>),
    /// A count of jobs.
    CountJobs(Counts),
    /// One node.
    Node(Box<NodeDetail>),
    /// A page of nodes.
    Nodes(Page<NodeRow>),
    /// A count of nodes.
    CountNodes(Counts),
    /// All nodes.
    NodeMap(NodeMap),
    /// The partitions.
    Partitions {
        /// In configuration order.
        rows: Vec<PartitionRow>,
    },
    /// The backfill plan.
    Plan(Plan),
    /// Running and planned jobs.
    Timeline(Timeline),
    /// Usage by account.
    Usage(Usage),
    /// A job's history.
    History(History),
    /// The controllers.
    Controllers(Controllers),
}

/// Part of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Page<T> {
    /// Rows that match. The pending tasks of an array are one row, as in squeue.
    pub total: usize,
    /// Like `total`, but counting every array task, as `squeue --array` does.
    pub count: u64,
    /// Rows before this page.
    pub offset: usize,
    /// The page limit in force.
    pub limit: usize,
    /// The page.
    pub rows: Vec<T>,
}

/// The number of jobs or nodes with one value of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The value; empty where the field is not set.
    pub value: String,
    /// Nodes, or jobs counting every array task.
    pub count: u64,
}

/// A count, optionally grouped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Nodes, or jobs counting every array task.
    pub count: u64,
    /// The field of the groups.
    pub by: Option<String>,
    /// The largest groups first, at most [`super::PAGE_MAX`]. With a field that has several values,
    /// such as a node's partitions, a row counts in several groups.
    pub groups: Vec<Group>,
    /// The sum of the groups that are left out.
    pub others: u64,
}

/// Totals over what the caller may list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// `ClusterName`.
    pub cluster: String,
    /// The time of the reply.
    pub now: i64,
    /// The caller's name, or else uid.
    pub user: String,
    /// Whether `PrivateData=jobs` restricts the caller.
    pub jobs_are_private: bool,
    /// Jobs by state, including finished jobs that are not yet purged.
    pub jobs: Counts,
    /// `None` if `PrivateData` hides the nodes.
    pub nodes: Option<NodeTotals>,
}

/// Totals over nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTotals {
    /// Nodes by state.
    pub states: Counts,
    /// Configured CPUs.
    pub cpus: u64,
    /// Allocated CPUs.
    pub cpus_allocated: u64,
    /// Configured memory.
    pub memory_mb: u64,
    /// Allocated memory.
    pub memory_allocated_mb: u64,
    /// Configured GPUs.
    pub gpus: u64,
    /// Allocated GPUs.
    pub gpus_allocated: u64,
}

/// A field as scontrol names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribute {
    /// Such as `WorkDir`.
    pub name: String,
    /// Never empty.
    pub value: String,
}

/// One job. For a whole array or hetjob, `job` is the record with its ID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobDetail {
    /// The main fields.
    pub job: JobRow,
    /// Further fields that are set. Never the script or the environment.
    pub attributes: Vec<Attribute>,
    /// Its running steps, at most [`super::PAGE_MAX`].
    pub steps: Vec<StepRow>,
    /// The number of its running steps.
    pub steps_total: usize,
    /// Why it is pending, if it is.
    pub explanation: Option<JobExplanation>,
    /// The first records of a whole array, or the components of a hetjob.
    pub members: Option<Page<JobRow>>,
    /// The tasks of a whole array, or the components of a hetjob, by state.
    pub member_states: Vec<Group>,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeDetail {
    /// The main fields.
    pub node: NodeRow,
    /// Further fields that are set.
    pub attributes: Vec<Attribute>,
    /// The jobs on it that the caller may list.
    pub jobs: Page<JobRow>,
}

/// Nodes in configuration order, as parallel arrays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMap {
    /// The states that occur, as sinfo prints them.
    pub states: Vec<Group>,
    /// Each node's name.
    pub names: Vec<String>,
    /// Each node's index into `states`.
    pub state: Vec<usize>,
    /// Each node's configured CPUs.
    pub cpus: Vec<u32>,
    /// Each node's allocated CPUs.
    pub cpus_allocated: Vec<u32>,
}

/// The pending jobs for which the scheduler has planned a start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The time of the scheduling pass; `None` before the first one.
    pub made: Option<i64>,
    /// `start_time`, `end_time` and `nodelist` are the planned ones.
    pub jobs: Page<JobRow>,
}

/// Running and planned jobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Timeline {
    /// The time of the reply.
    pub now: i64,
    /// Running and suspended jobs, by default ordered by end time.
    pub running: Page<JobRow>,
    /// As in [`Plan::jobs`].
    pub planned: Page<JobRow>,
    /// The current and future reservations, by start time; at most [`super::PAGE_MAX`].
    pub reservations: Vec<ReservationRow>,
}

/// Usage by account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Usage {
    /// The unfinished jobs that the caller may list, by account; most running CPUs first.
    pub accounts: Vec<AccountLoad>,
    /// The number of those accounts. At most [`super::PAGE_MAX`] are listed.
    pub accounts_total: usize,
    /// The associations that `sshare --all` shows the caller, in its order.
    pub shares: Vec<Share>,
    /// The number of those associations. Beyond [`super::PAGE_MAX`], accounts and the caller's own
    /// associations take precedence.
    pub shares_total: usize,
}

/// The unfinished jobs of an account, counting every array task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountLoad {
    /// Empty for the jobs without an account.
    pub account: String,
    /// Running and suspended jobs.
    pub running_jobs: u64,
    /// Their CPUs.
    pub running_cpus: u64,
    /// Their GPUs.
    pub running_gpus: u64,
    /// Pending jobs.
    pub pending_jobs: u64,
    /// The CPUs that those request.
    pub pending_cpus: u64,
}

/// A row of sshare.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Share {
    /// The account.
    pub account: String,
    /// `None` for the account itself.
    pub user: Option<String>,
    /// The partition of a user's association.
    pub partition: Option<String>,
    /// Depth in the hierarchy; 0 for `root`.
    pub depth: usize,
    /// `RawShares`; `None` for `root` and with `Fairshare=parent`.
    pub shares_raw: Option<u32>,
    /// `NormShares`.
    pub shares_norm: f64,
    /// `RawUsage`: decayed billing seconds.
    pub usage_raw: u64,
    /// `EffectvUsage`.
    pub usage_effective: f64,
    /// `FairShare`; `None` where sshare shows none.
    pub fair_share: Option<f64>,
}

/// The state changes of a job, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The job, as squeue prints its ID.
    pub id: String,
    /// At most [`super::PAGE_MAX`] changes.
    pub entries: Vec<HistoryEntry>,
    /// Why changes may be missing; `None` if the history is complete.
    pub incomplete: Option<String>,
}

/// One state change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// When it happened.
    pub time: i64,
    /// Its Raft log index; `None` if it is derived from the job's timestamps.
    pub index: Option<u64>,
    /// The job or array task, as squeue prints its ID.
    pub job: String,
    /// Such as `submitted`, `started` or `finished`.
    pub event: String,
    /// The job's state afterwards.
    pub state: String,
    /// `Key=value` pairs, such as `NodeList=n1`; may be empty.
    pub detail: String,
}

/// The controllers, as the one that answers sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Controllers {
    /// The name of the controller that answers.
    pub answered_by: String,
    /// The name of the leader, if one has confirmed its quorum.
    pub leader: Option<String>,
    /// Whether a leader has confirmed its quorum.
    pub has_quorum: bool,
    /// The number of voters that form a quorum.
    pub quorum: usize,
    /// The leader's commit index.
    pub commit: Option<u64>,
    /// The cluster version.
    pub cluster_version: u8,
    /// Ordered by Raft ID.
    pub rows: Vec<ControllerRow>,
}

/// One controller. The optional fields are `None` if it does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerRow {
    /// Its Raft ID.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// `leader`, `follower`, `candidate`, `learner`, `empty` before it has joined, `unreachable`,
    /// or `unknown` if it runs an older release.
    pub role: String,
    /// Whether it votes.
    pub is_voter: bool,
    /// Its Raft term.
    pub term: Option<u64>,
    /// The index of its last log entry.
    pub last_log: Option<u64>,
    /// The index of the last entry that it has applied.
    pub applied: Option<u64>,
    /// Entries that it has yet to apply, of those that another controller has applied.
    pub lag: Option<u64>,
    /// Its FLURM release.
    pub version: Option<String>,
}
