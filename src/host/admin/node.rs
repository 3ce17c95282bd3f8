//! The controllers' queries about the jobs and GPUs of a node. Only SlurmUser and root may send them.

use std::time::Duration;

use flurm_base::{AttemptId, JobId};
use flurm_model::NodeName;
use serde::{Deserialize, Serialize};

/// How long a node may take to read a file.
pub(crate) const READ_MAX: Duration = Duration::from_secs(8);

/// A query with its addressee: another node may have taken that one's address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeRequest {
    pub(crate) node: NodeName,
    pub(crate) query: NodeQuery,
}

/// A query, with the type of its reply. Add only variants, and fields that have a default.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum NodeQuery {
    /// `Result<Option<`[`FileChunk`]`>, QueryError>`; `None` while there is no file.
    Output(FileQuery),
    /// `Option<`[`flurm_node::usage::Series`]`>`, of the job's last attempt there.
    Usage(JobId),
    /// [`flurm_ctld::idle_gpus::NodeReport`].
    IdleGpus,
}

/// Selects a part of a job's output file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FileQuery {
    pub(crate) job: JobId,
    /// An attempt that may not have opened the file yet, which would then be that of an earlier one.
    pub(crate) starting: Option<AttemptId>,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// Used if the node does not know the user.
    pub(crate) groups: Vec<u32>,
    /// The parts of the path between which the node's name or host name stands.
    pub(crate) path: Vec<String>,
    /// The inode and offset to continue at; `None` for the last bytes. Another or a shorter file is read
    /// from its start.
    pub(crate) position: Option<(u64, u64)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FileChunk {
    pub(crate) path: String,
    pub(crate) inode: u64,
    pub(crate) size: u64,
    pub(crate) offset: u64,
    pub(crate) length: u64,
    /// In base64.
    pub(crate) data: String,
}
