//! Checks that a job cannot shed the usage that it has caused.

use crate::oracle::Oracle;
use crate::workload::RAW_USAGE;
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// Without decay, the cluster's `RawUsage` never falls, under any leader. Source: sshare(1).
pub(in crate::oracle) struct UsageIsKept;

impl Oracle for UsageIsKept {
    const NAME: &'static str = "usage_is_kept";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut highest = 0;
        for (at, effect) in history.effects() {
            let Effect::Observed { what, value, .. } = effect else { continue };
            if what == RAW_USAGE {
                if *value < highest {
                    return Err((*at, format!("the usage fell from {highest} to {value}")));
                }
                highest = *value;
            }
        }
        Ok(())
    }
}
