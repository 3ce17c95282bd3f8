//! Checks the precondition of an act at the moment of the act, from the simulated disks.
//!
//! The harm of a missing check often needs a second fault within milliseconds, whereas the act
//! itself happens in most runs. Each [`Rule`] is reported by the oracle of its name.

pub(crate) mod ledger;
pub(crate) mod outbox;
pub(crate) mod raft;
pub(crate) mod reads;

use crate::world::World;
use crate::world::evidence::{Breach, Rule};

/// Records a breach of `rule`, unless the precondition `holds`.
fn require(w: &mut World, rule: Rule, holds: bool, text: impl FnOnce() -> String) {
    if !holds {
        let at = w.now();
        w.history.evidence.breaches.push(Breach { rule, at, text: text() });
    }
}
