//! The layout of a job's private directories (job_container.conf(5)), and its record on the node.

use flurm_base::{JobId, Span};
use flurm_conf::{Conf, NodeConf, Paths};
use serde::{Deserialize, Serialize};

use crate::record;

const KIND: [u8; 6] = *b"FLMNSP";
const FORMAT: u16 = 1;
/// Name of the file on which a job's namespace is mounted.
pub const HOLDER: &str = ".ns";
/// The one private directory that is a new tmpfs instead of a directory in `BasePath`.
const SHARED_MEMORY: &str = "/dev/shm";

/// A `NamespaceType` other than tmpfs.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("NamespaceType={0} is not supported; use namespace/tmpfs")]
pub struct UnsupportedType(String);

/// Returns whether jobs get private directories.
///
/// # Errors
/// `NamespaceType` names a plugin that FLURM does not implement.
pub fn is_configured(conf: &Conf) -> Result<bool, UnsupportedType> {
    match conf.text("NamespaceType") {
        "" => Ok(false),
        name if name.rsplit('/').next() == Some("tmpfs") => Ok(true),
        name => Err(UnsupportedType(name.to_owned())),
    }
}

/// Expands `BasePath`. Node daemons that share a machine each get a subdirectory.
pub fn base_path(pattern: &str, conf: &Conf, node: &NodeConf) -> String {
    let path = Paths::for_node(pattern, node);
    let is_neighbour =
        |other: &NodeConf| other.hostname == node.hostname && other.name != node.name;
    match conf.nodes.iter().any(is_neighbour) && !pattern.contains("%n") {
        true => format!("{path}/{}", node.name),
        false => path,
    }
}

/// The private directories of one attempt. The attempt keeps them if the configuration changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobNamespace {
    /// The job's directory in `BasePath`.
    pub dir: String,
    /// `EntireStepInNS`.
    pub entire_step: bool,
    /// `CloneNSEpilog` and its timeout.
    pub epilog: Option<(String, Span)>,
}

impl JobNamespace {
    /// The file on which the namespace is mounted (`SLURM_NS`).
    pub fn holder(&self) -> String {
        format!("{}/{HOLDER}", self.dir)
    }

    /// The parent of the directories that the job sees (`SLURM_JOB_MOUNTPOINT_SRC`).
    pub fn sources(&self, job: JobId) -> String {
        format!("{}/.{job}", self.dir)
    }

    /// Returns the directory that backs the private directory `dir`; `None` for a tmpfs.
    pub fn source_of(&self, job: JobId, dir: &str) -> Option<String> {
        let name = dir.replace('/', "_");
        (dir.trim_end_matches('/') != SHARED_MEMORY)
            .then(|| format!("{}/{name}", self.sources(job)))
    }

    /// Encodes the record. `None` records that the node has no private directories.
    pub fn encode(namespace: Option<&Self>) -> Vec<u8> {
        record::encode(KIND, FORMAT, &namespace)
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// The record is corrupt or has another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, record::Error> {
        record::decode(KIND, FORMAT, bytes)
    }
}
