//! Checks that a command takes effect once, and that its reply says so.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::Oracle;
use crate::workload::{CHANGE_ANSWERED, CHANGE_COUNTED};
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// A valid command is not refused. It takes effect once if acknowledged, and else at most once.
pub(super) struct ChangesApplyOnce;

impl Oracle for ChangesApplyOnce {
    const NAME: &'static str = "changes_apply_once";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut acknowledged = BTreeSet::new();
        for (at, effect) in history.effects() {
            let Effect::Observed { who, what, value } = effect else { continue };
            match (what.as_str(), *value) {
                (CHANGE_ANSWERED, 0) => _ = acknowledged.insert(who),
                (CHANGE_ANSWERED, errno) => {
                    return Err((*at, format!("`{who}` was refused with error {errno}")));
                }
                (CHANGE_COUNTED, 0) if acknowledged.contains(who) => {
                    return Err((*at, format!("`{who}` was acknowledged and had no effect")));
                }
                (CHANGE_COUNTED, times @ 2..) => {
                    return Err((*at, format!("`{who}` took effect {times} times")));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
