//! Backward compatibility: the cluster versions, formats and rules of earlier releases.

pub(crate) mod format;
pub(crate) mod rules;
pub(crate) mod versions;

use crate::codec::HEADER_BYTES;
use crate::{CLUSTER_VERSION_OLDEST, Cluster};

/// Whether a log entry or a snapshot that begins with `bytes` has a format below
/// [`CLUSTER_VERSION_OLDEST`].
pub fn is_legacy_format(bytes: &[u8]) -> bool {
    bytes.get(HEADER_BYTES - 1).is_some_and(|format| *format < CLUSTER_VERSION_OLDEST)
}

impl Cluster {
    /// Whether an earlier release has left this state below [`CLUSTER_VERSION_OLDEST`]. Nothing may
    /// be decided on it until it is finalized.
    pub fn is_legacy(&self) -> bool {
        self.version() < CLUSTER_VERSION_OLDEST && self.is_configured()
    }

    /// Whether log entries have a [`crate::Stamp`].
    pub fn has_stamps(&self) -> bool {
        self.version() >= versions::CLUSTER_VERSION_FAULTS
    }
}
