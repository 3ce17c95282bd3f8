//! The requests of `flurm logs` and `flurm dashboard`, which every user may send to a controller.

use serde::{Deserialize, Serialize};

use crate::auth::jose;

/// A request that is newer than [`super::Request`], with the type of its reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserRequest {
    /// `Result<`[`Output`]`, QueryError>`.
    Output(OutputQuery),
    /// `Result<`[`SignInLink`]`, QueryError>`.
    SignInLink,
}

/// Selects a part of a job's output. The controller derives the path from the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OutputQuery {
    /// A job ID expression.
    pub id: String,
    /// Whether to read standard error.
    pub is_error: bool,
    /// The [`Output::cursor`] of the last reply.
    pub cursor: Option<String>,
    /// Without a cursor: whether to begin near the end.
    pub is_tail: bool,
}

/// A part of a job's output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Output {
    /// The job's state before the file was read.
    pub state: String,
    /// Whether the job had ended for good by then.
    pub is_finished: bool,
    /// The number of its requeues.
    pub restarts: u16,
    /// The file; `None` while there is none.
    pub path: Option<String>,
    /// Whether standard error has a file of its own.
    pub has_error_file: bool,
    /// The position after the data.
    pub cursor: String,
    /// The bytes, in base64.
    pub data: String,
    /// Their position in the file.
    pub offset: u64,
    /// The size of the file.
    pub size: u64,
    /// Whether they begin another file than that of the query's cursor, or a truncated one.
    pub is_reset: bool,
    /// Why the file may hold another job's output.
    pub warning: Option<String>,
}

impl Output {
    /// Decodes the data.
    pub fn bytes(&self) -> Vec<u8> {
        jose::unbase64(&self.data).unwrap_or_default()
    }
}

/// A single-use link to the dashboard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SignInLink {
    /// `DashboardURL`.
    pub url: Option<String>,
    /// The fragment of the URL, with its `#`.
    pub fragment: String,
    /// For how many seconds it is valid.
    pub lifespan_s: u64,
}
