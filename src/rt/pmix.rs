//! Interface to the system's PMIx server library, which MPI tasks use to bootstrap.

use std::future::Future;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Description of a job for the PMIx server on one of its nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PmixJob {
    /// PMIx namespace.
    pub name: String,
    /// UID of the tasks.
    pub uid: u32,
    /// GID of the tasks.
    pub gid: u32,
    /// The nodes by name, each with the ranks of its tasks.
    pub nodes: Vec<(String, Vec<u32>)>,
    /// Index of the local node in `nodes`.
    pub node_id: u32,
    /// User-owned directory for the library's temporary files.
    pub folder: PathBuf,
}

/// A request or result from the PMIx library.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PmixEvent {
    /// All local participants have reached a fence. Answer with the concatenated data of all nodes.
    Fence {
        /// Request ID for [`PmixServer::answer`].
        ticket: u64,
        /// Participating ranks; empty means all.
        ranks: Vec<u32>,
        /// This node's contribution.
        #[serde(with = "flurm_base::codec::bytes")]
        data: Vec<u8>,
    },
    /// Requests the data that a task on another node has published (direct modex).
    Fetch {
        /// Request ID for [`PmixServer::answer`].
        ticket: u64,
        /// Rank of the remote task.
        rank: u32,
    },
    /// The answer to [`PmixServer::find`].
    Found {
        /// Request ID passed to `find`.
        ticket: u64,
        /// The task's published data, or `None` if the lookup failed.
        data: Option<Vec<u8>>,
    },
    /// A task called `PMIx_Abort`.
    Abort {
        /// Rank of the task.
        rank: u32,
        /// Requested exit code.
        status: i32,
    },
}

/// The PMIx server of one job on one node. It runs in a dedicated process in the tasks' container
/// and ignores signals, which are meant for the tasks.
pub trait PmixServer: Sized + Send + Sync + 'static {
    /// A failure of the library.
    type Error: std::error::Error + Send;

    /// Starts the server.
    ///
    /// # Errors
    /// The library could not be loaded or initialized.
    fn start(job: &PmixJob) -> Result<Self, Self::Error>;
    /// Returns the `NAME=value` variables that the task with `rank` needs.
    ///
    /// # Errors
    /// The library could not set up the task.
    fn environment(&self, rank: u32) -> Result<Vec<String>, Self::Error>;
    /// Waits for the next event. Cancel-safe.
    fn event(&self) -> impl Future<Output = PmixEvent> + Send;
    /// Answers a fence, or a fetch; `None` is a failure.
    fn answer(&self, ticket: u64, data: Option<Vec<u8>>);
    /// Requests the data of a local task. [`PmixEvent::Found`] follows once it is published.
    fn find(&self, ticket: u64, rank: u32);
}

impl PmixJob {
    /// The variable that names a directory for the tasks' temporary files, which the server creates.
    /// Without it they use [`Self::folder`].
    pub const CLIENT_DIR: &str = "FLURM_PMIX_CLIENT_DIR";
}
