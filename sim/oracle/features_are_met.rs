//! Checks that jobs run on nodes with the requested feature.

use std::collections::BTreeMap;

use super::Oracle;
use crate::workload::ON_AN_EVEN_NODE;
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// A job constrained to the feature `even` or `odd` runs on such a node. Source: `--constraint` in
/// sbatch(1).
pub(super) struct FeaturesAreMet;

impl Oracle for FeaturesAreMet {
    const NAME: &'static str = "features_are_met";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut wishes: BTreeMap<&str, bool> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, value } if what == ON_AN_EVEN_NODE => {
                    wishes.insert(who, *value == 1);
                }
                Effect::Started(process) if !process.left_behind => {
                    let key = process.key.as_deref().unwrap_or("");
                    let node = history.machine_name(process.machine);
                    let number = node.trim_start_matches('n').parse::<u32>().ok();
                    let even = number.map(|number| number.is_multiple_of(2));
                    if wishes.get(key).is_some_and(|request| Some(*request) != even) {
                        return Err((
                            *at,
                            format!("{key} starts on {node}, against its constraint"),
                        ));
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
    use super::super::test_support::{HistoryBuilder, on};
    use super::*;

    #[test]
    fn constrained_job_runs_on_a_matching_node() {
        let what = ON_AN_EVEN_NODE.to_owned();
        let request = || Effect::Observed { who: "k7".into(), what: what.clone(), value: 1 };
        let runs = |node| HistoryBuilder::new().then(request()).starts(&on(node, 7, "a"));
        assert_eq!(runs(2).verdict::<FeaturesAreMet>(), "fine");
        assert_eq!(runs(1).verdict::<FeaturesAreMet>(), "k7 starts on n1, against its constraint");
        assert_eq!(
            HistoryBuilder::new().starts(&on(1, 8, "a")).verdict::<FeaturesAreMet>(),
            "fine"
        );
    }
}
