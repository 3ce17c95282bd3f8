//! RPCs of scrun's anchor process for OCI containers. 23.02 and later.

use crate::records::KeyPair;
use crate::{List, StepId, Wire};

/// Result of starting a container. 12002.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ContainerStarted {
    /// Slurm error code; 0 on success.
    pub rc: u32,
    /// The step that runs it.
    pub step_id: StepId,
}

/// Runs a program in a container. 12005.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct ContainerExec {
    /// The program with its arguments, as JSON.
    pub args: Option<String>,
    /// Its environment, as JSON.
    pub env: Option<String>,
}

/// Signals a container. 12007.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ContainerSignal {
    /// The signal.
    pub signal: u32,
}

/// Deletes a container. 12009.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ContainerDelete {
    /// Delete it even if it is running.
    pub force: bool,
}

/// OCI state of a container. 12012.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct ContainerState {
    /// The version of the OCI runtime specification.
    pub oci_version: Option<String>,
    /// The container.
    pub id: Option<String>,
    /// Its state.
    pub status: u32,
    /// The anchor's process.
    pub pid: u32,
    /// The bundle directory.
    pub bundle: Option<String>,
    /// OCI annotations.
    pub annotations: List<KeyPair>,
}
