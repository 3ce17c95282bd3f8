//! Unsupported values of supported options.

use flurm_model::shape::request::flags::ONE_TASK_PER_SHARING;
use flurm_wire::Errno;
use flurm_wire::records::JobDesc;

use crate::refused::Refused;

/// `--requeue=expedite` (slurm.h).
const EXPEDITED_REQUEUE: u64 = 1 << 45;

/// Refuses a value with the error of a Slurm that is not configured for it, if there is one.
pub(super) fn refuse_unsupported(desc: &JobDesc) -> Result<(), Refused> {
    let (errno, value) = if desc.bitflags & EXPEDITED_REQUEUE != 0 {
        (Errno::ESLURM_NOT_SUPPORTED, "--requeue=expedite")
    } else if desc.bitflags & ONE_TASK_PER_SHARING != 0 {
        (Errno::ESLURM_INVALID_GRES, "--gres-flags=one-task-per-sharing")
    } else if desc.job_size_str.as_deref().is_some_and(has_gaps) {
        (Errno::ESLURM_NOT_SUPPORTED, "--nodes with a list of counts")
    } else {
        return Ok(());
    };
    Err(Refused::because(errno.0, format!("{value}: not supported by this controller")))
}

/// Whether a list of node counts is more than one range. Clients merge adjacent counts.
fn has_gaps(counts: &str) -> bool {
    counts.contains([',', ':'])
}
