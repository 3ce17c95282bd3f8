//! The errors of `lua`.

use std::io;
use std::str::Utf8Error;

use saphyr_parser::ScanError;

use super::yaml::BYTES_MAX;

/// Why a value cannot be converted from or to JSON or YAML.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DocumentError {
    #[error("invalid JSON: {0}")]
    Json(#[source] serde_json::Error),
    #[error("invalid YAML: {0}")]
    Yaml(#[source] Box<Self>),
    #[error("expected a string, not {0}")]
    NotText(String),
    #[error("the document is nested deeper than {0} levels")]
    TooDeep(usize),
    #[error("a key cannot be {0}")]
    InvalidKey(String),
    #[error("cannot convert {0}")]
    Unconvertible(String),
    #[error("nested deeper than {0} levels")]
    YamlTooDeep(usize),
    #[error("an alias contains itself")]
    AliasCycle,
    #[error("expands to more than {BYTES_MAX} bytes")]
    TooLarge,
    #[error(transparent)]
    Scan(#[from] ScanError),
}

/// Why an operation that a script or the controller asks for fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("job_desc.{name} must be {expected}, not {found}")]
    FieldType { name: String, expected: String, found: String },
    #[error("job_desc.environment.{name} must be a string, not {found}")]
    VariableType { name: String, found: String },
    #[error("received an unrequested table")]
    UnrequestedTable,
    #[error("the controller has not sent the table")]
    TableMissing,
    #[error("request too large")]
    TooLarge,
    #[error("the operation has no name")]
    Unnamed,
    #[error("invalid arguments for {0}")]
    InvalidArguments(String),
    /// A message of the controller cannot be decoded.
    #[error(transparent)]
    Undecodable(flurm_base::codec::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Utf8(#[from] Utf8Error),
    #[error(transparent)]
    Document(#[from] DocumentError),
}
