//! The argument of commands that address several jobs. This type is stored.

use serde::{Deserialize, Serialize};

use crate::{JobChanges, RequeueFlags};

/// An action on array tasks or hetjob components.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskAct {
    /// Update, hold or release.
    Update(Box<JobChanges>),
    /// Requeue.
    Requeue(RequeueFlags),
    /// Signal; SIGKILL without flags cancels.
    Kill {
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
    },
    /// Suspend or resume.
    Suspend {
        /// Resume instead of suspend.
        resume: bool,
    },
}
