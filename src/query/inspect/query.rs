//! Queries and their errors. They travel as JSON: add only variants, and fields with a default.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Rows in a page if the query sets no limit.
pub const PAGE_DEFAULT: usize = 50;
/// Maximum rows in a page. A larger limit is lowered to it, and the reply states the limit in force.
pub const PAGE_MAX: usize = 1_000;

/// A read-only question about the cluster. The [`super::Reply`] has the variant of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "query", rename_all = "snake_case")]
pub enum Query {
    /// Job and node totals.
    Summary,
    /// One job, array task, array or hetjob.
    Job {
        /// `12`, `12_3`, `12+1` or a SLUID.
        id: String,
    },
    /// Why a job is pending.
    Explain {
        /// As in [`Self::Job`], or some tasks of an array: `12_[1-5]`.
        id: String,
    },
    /// A page of jobs.
    Jobs(ListQuery),
    /// The number of jobs that match.
    CountJobs(CountQuery),
    /// One node and its jobs.
    Node {
        /// The node's name.
        name: String,
    },
    /// A page of nodes.
    Nodes(ListQuery),
    /// The number of nodes that match.
    CountNodes(CountQuery),
    /// The state and load of every node that matches.
    NodeMap(Selection),
    /// The partitions.
    Partitions {
        /// Includes hidden partitions, like `sinfo --all`.
        #[serde(default)]
        all: bool,
    },
    /// A page of the backfill plan, by default ordered by planned start.
    Plan(ListQuery),
    /// The running and planned jobs that end or start first.
    Timeline(ListQuery),
    /// Current and historical usage by account.
    Usage,
    /// The state changes of a job.
    History {
        /// As in [`Self::Job`].
        id: String,
    },
    /// The Raft state of all controllers. Needs no quorum.
    Controllers,
}

/// Selects jobs or nodes. The default selects all that the caller may list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    /// Conditions that must all hold, such as `state=pending user=alice cpus>4`.
    pub filter: String,
    /// Words that must each occur in one of the main text fields, ignoring ASCII case.
    pub search: String,
    /// Includes the jobs of hidden partitions, like `squeue --all`.
    pub all: bool,
}

/// A page of a sorted selection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListQuery {
    /// The rows.
    #[serde(flatten)]
    pub selection: Selection,
    /// A field, with a leading `-` for descending order. Empty for the list's usual order.
    pub sort: String,
    /// Rows to skip.
    pub offset: usize,
    /// Rows to return; see [`PAGE_DEFAULT`] and [`PAGE_MAX`].
    pub limit: Option<usize>,
}

/// A count of a selection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CountQuery {
    /// The rows.
    #[serde(flatten)]
    pub selection: Selection,
    /// The field to group by.
    pub by: Option<String>,
}

/// The class of a [`QueryError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// The query is malformed.
    Invalid,
    /// The job or node does not exist, or the caller may not know that it does.
    NotFound,
    /// `PrivateData` hides the whole table.
    Denied,
    /// Too many queries are waiting.
    Busy,
    /// There is no quorum, the leader is too old, or a lookup failed.
    Unavailable,
    /// A bug.
    Internal,
}

/// The reason that a query has no reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryError {
    /// Its class.
    pub kind: ErrorKind,
    /// The cause and the remedy. May quote the query.
    pub message: String,
}

impl QueryError {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for QueryError {}
