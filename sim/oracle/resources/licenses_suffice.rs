//! Checks that licenses are not overcommitted.

use std::collections::BTreeMap;

use crate::oracle::Oracle;
use crate::workload::{LICENSES, LICENSES_IN_ALL};
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// Concurrent jobs hold no more licenses than are configured. Source: `--licenses` in sbatch(1).
/// Only for scenarios whose nodes stay in service, because jobs on a lost node release their
/// licenses.
pub(in crate::oracle) struct LicensesSuffice;

impl Oracle for LicensesSuffice {
    const NAME: &'static str = "licenses_suffice";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut in_all = None;
        let mut requested: BTreeMap<&str, u64> = BTreeMap::new();
        let mut running: u64 = 0;
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { what, value, .. } if what == LICENSES_IN_ALL => {
                    in_all = Some(*value);
                }
                Effect::Observed { who, what, value } if what == LICENSES => {
                    requested.insert(who, *value);
                }
                Effect::Started(process) | Effect::Gone(process, _) if !process.left_behind => {
                    let key = process.key.as_deref().unwrap_or("");
                    let count = requested.get(key).copied().unwrap_or(0);
                    let starts = matches!(effect, Effect::Started(_));
                    running = if starts { running + count } else { running - count };
                    if let Some(most) = in_all.filter(|most| running > *most) {
                        let text = format!("{running} licenses in use, limit {most}");
                        return Err((*at, text));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};

    fn observed(who: &str, what: &str, value: u64) -> Effect {
        Effect::Observed { who: who.to_owned(), what: what.to_owned(), value }
    }

    fn two() -> HistoryBuilder {
        let history = HistoryBuilder::new().then(observed("", LICENSES_IN_ALL, 3));
        history
            .then(observed("k7", LICENSES, 2))
            .then(observed("k8", LICENSES, 2))
            .starts(&on(1, 7, "a"))
    }

    #[test]
    fn detects_overcommitted_licenses() {
        let text = "4 licenses in use, limit 3";
        assert_eq!(two().starts(&on(2, 8, "a")).verdict::<LicensesSuffice>(), text);
        let turns = two().ends(&on(1, 7, "a"), 0).starts(&on(2, 8, "a"));
        assert_eq!(turns.verdict::<LicensesSuffice>(), "fine");
    }
}
