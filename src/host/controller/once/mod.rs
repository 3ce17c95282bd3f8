//! Makes a request take effect once, however often controllers retry it.
//!
//! The leader commits through an [`Attempt`], whose first entry stores the decision as a [`Plan`] in
//! a replicated receipt. A retry finds the receipt before any validation, commits the commands that
//! are missing, and builds the reply from the stored results. See docs/decisions/idempotency.md.

mod attempt;
mod plan;

use flurm_base::RequestKey;
use flurm_model::Refusal;
use flurm_rt::Env;
use flurm_wire::Message;

pub(crate) use self::attempt::{Attempt, InFlight};
pub(crate) use self::plan::Plan;
use crate::admin::RefusalCode;
use crate::controller::state::Controller;
use crate::net::rpc::OUTCOME_UNKNOWN;

/// The error for a change whose outcome no leader has reported in time.
pub(crate) const IN_DOUBT: &str = RefusalCode::OutcomeUnknown.encode();

/// A key for a request without a unique credential.
pub(crate) fn fresh_key<E: Env>(controller: &Controller<E>) -> RequestKey {
    let mut key = [0; 16];
    controller.env().random(&mut key);
    RequestKey(key)
}

/// [`IN_DOUBT`] as a reply. A controller that gets it from the leader retries with the same key.
/// Slurm's clients, whose retry would have a new key, report it.
pub(crate) fn in_doubt() -> Message {
    Refusal::new(OUTCOME_UNKNOWN, IN_DOUBT).into()
}
