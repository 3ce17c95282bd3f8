//! Unsupported values of supported options.

use flurm_model::shape::request::flags::ONE_TASK_PER_SHARING;
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, NO_VAL};

use crate::options::is_set;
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
    } else if lacks_nodes(desc) {
        (Errno::ESLURM_INVALID_NODE_COUNT, "--nodes=0")
    } else {
        return Ok(());
    };
    Err(Refused::because(errno.0, format!("{value}: not supported by this controller")))
}

/// Whether the node count is zero. As in Slurm, a single batch job may have a range from zero.
fn lacks_nodes(desc: &JobDesc) -> bool {
    let is_range = (1..NO_VAL).contains(&desc.max_nodes);
    desc.min_nodes == 0 && (!is_range || desc.script.is_none() || is_set(&desc.array_inx))
}

/// Whether a list of node counts is more than one range. Clients merge adjacent counts.
fn has_gaps(counts: &str) -> bool {
    counts.contains([',', ':'])
}
