//! Checks the CPU count that the scheduler leaves in a job that never starts.

use std::collections::BTreeMap;

use super::Oracle;
use crate::workload::{CPUS_PLACED, CPUS_SHOWN};
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// A cancelled job that backfill has placed shows the CPUs of that placement, under every leader.
/// Source: `NumCPUs` on Slurm 26.05.
pub(super) struct EstimatesAreKept;

impl Oracle for EstimatesAreKept {
    const NAME: &'static str = "estimates_are_kept";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut placed = BTreeMap::new();
        for (at, effect) in history.effects() {
            let Effect::Observed { who, what, value } = effect else { continue };
            if what == CPUS_PLACED {
                placed.insert(who, value);
            } else if what == CPUS_SHOWN
                && let Some(cpus) = placed.get(who).filter(|cpus| **cpus != value)
            {
                return Err((*at, format!("{who} shows {value} CPUs instead of {cpus}")));
            }
        }
        Ok(())
    }
}
