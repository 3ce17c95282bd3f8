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
    /// `Result<Option<`[`FileChunk`]`>, QueryError>`; `None` if the attempt's files are not recorded.
    RecordedOutput(FileQuery),
    /// `Option<`[`flurm_node::usage::Series`]`>`, of the job's last attempt there.
    Usage(JobId),
    /// [`flurm_ctld::idle_gpus::NodeReport`].
    IdleGpus,
}

/// Selects a part of a job's output file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FileQuery {
    pub(crate) job: JobId,
    /// 0 for the last one, if accounting does not know it.
    pub(crate) attempt: AttemptId,
    pub(crate) owner: u32,
    /// The user with whose rights the file is read.
    pub(crate) reader: u32,
    /// That user's primary and other groups, for a node that does not know the user.
    pub(crate) groups: Option<(u32, Vec<u32>)>,
    /// Whether the viewer may see bytes that the attempt has not written.
    pub(crate) may_see_all: bool,
    pub(crate) is_error: bool,
    /// Where to continue; `None` for the last bytes.
    pub(crate) cursor: Option<Cursor>,
}

/// A position in the output of a job. The default is its start.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) attempt: u64,
    pub(crate) inode: u64,
    pub(crate) offset: u64,
}

/// A part of the output. Its offsets count from the job's first byte in the file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FileChunk {
    pub(crate) path: String,
    pub(crate) has_error_file: bool,
    /// Whether something has written to the file since the attempt ended.
    pub(crate) has_changed: bool,
    /// Whether it begins another file than that of the cursor, or a truncated one.
    pub(crate) is_reset: bool,
    pub(crate) size: u64,
    pub(crate) offset: u64,
    /// The position after the data.
    pub(crate) next: Cursor,
    /// In base64.
    pub(crate) data: String,
}
