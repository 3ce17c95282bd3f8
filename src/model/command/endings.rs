//! The arguments of commands that end an attempt or take a node down. These types are stored.

use flurm_base::{AttemptId, JobId};
use serde::{Deserialize, Serialize};

use crate::NodeName;

/// Why the controller itself takes a node out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DownCause {
    /// It did not respond for `SlurmdTimeout`.
    Silence,
    /// It rebooted unexpectedly.
    Reboot,
}

/// How to requeue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequeueFlags {
    /// Hold it afterwards: `scontrol requeuehold`.
    pub hold: bool,
    /// Hold it in SPECIAL_EXIT: `State=SpecialExit`.
    pub special_exit: bool,
    /// Requeue only a running or suspended job (`Incomplete`).
    pub incomplete_only: bool,
}

/// A node's report that a batch script has finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchEnd {
    /// Job ID.
    pub job: JobId,
    /// Attempt ID.
    pub attempt: AttemptId,
    /// The node that ran it.
    pub node: NodeName,
    /// The script's wait status.
    pub status: u32,
    /// Slurm's error when the script could not be run; 0 otherwise.
    pub errno: u32,
    /// The OOM killer killed one of its processes.
    pub out_of_memory: bool,
    /// The node restarted during the run and found a job record without a process.
    pub node_restarted: bool,
}
