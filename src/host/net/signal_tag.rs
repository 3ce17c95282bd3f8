//! Identifies a signal, so that a node delivers it once however often the controllers send it.
//!
//! The tag travels in the component number of the step ID, which controllers otherwise leave unset.

use flurm_model::SignalRequest;
use flurm_wire::NO_VAL;
use flurm_wire::messages::SignalTasks;

/// The bits that hold the tag.
const TAG: u32 = (1 << 30) - 1;
/// The other bits of a tagged field. Neither a component number nor `NO_VAL` has them.
const MARK: u32 = 1 << 31;

/// The identity of one signal on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SignalKey {
    job: u32,
    attempt: u64,
    step: u32,
    tag: u32,
}

/// Tags `message`. The time is part of the tag because a restored state repeats sequence numbers.
pub(crate) fn put(message: &mut SignalTasks, request: &SignalRequest) {
    let time = u32::try_from(request.at.micros() & i64::from(TAG)).unwrap_or(0);
    let tag = time.wrapping_mul(0x9e37_79b9).wrapping_add(request.sequence) & TAG;
    message.step_id.step_het_comp = MARK | tag;
}

/// Removes the tag from `message`, if it has one.
pub(crate) fn take(message: &mut SignalTasks) -> Option<SignalKey> {
    let id = &mut message.step_id;
    if id.step_het_comp & !TAG != MARK {
        return None;
    }
    let tag = std::mem::replace(&mut id.step_het_comp, NO_VAL);
    Some(SignalKey { job: id.job_id, attempt: id.sluid, step: id.step_id, tag })
}
