//! Checks that power saving powers down only idle nodes.

use std::collections::BTreeMap;

use super::Oracle;
use crate::cluster::SWITCHED_OFF;
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// No job runs on a node when `SuspendProgram` powers it down. Source: `SuspendTime` in
/// slurm.conf(5).
pub(super) struct OnlyIdleNodesPowerDown;

impl Oracle for OnlyIdleNodesPowerDown {
    const NAME: &'static str = "only_idle_nodes_power_down";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut running: BTreeMap<&str, u32> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Started(process) if !process.left_behind => {
                    *running.entry(history.machine_name(process.machine)).or_default() += 1;
                }
                Effect::Gone(process, _) if !process.left_behind => {
                    let count = running.entry(history.machine_name(process.machine)).or_default();
                    *count = count.saturating_sub(1);
                }
                Effect::Observed { who, what, .. } if what == SWITCHED_OFF => {
                    let count = running.get(who.as_str()).copied().unwrap_or(0);
                    if count > 0 {
                        return Err((*at, format!("{who} is powered down with {count} jobs")));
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

    fn off(node: &str) -> Effect {
        Effect::Observed { who: node.to_owned(), what: SWITCHED_OFF.to_owned(), value: 1 }
    }

    #[test]
    fn a_busy_node_keeps_its_power() {
        let history = || HistoryBuilder::new().starts(&on(1, 7, "a"));
        let ill = history().then(off("n1"));
        assert_eq!(ill.verdict::<OnlyIdleNodesPowerDown>(), "n1 is powered down with 1 jobs");
        assert_eq!(history().then(off("n2")).verdict::<OnlyIdleNodesPowerDown>(), "fine");
        let over = history().ends(&on(1, 7, "a"), 0).then(off("n1"));
        assert_eq!(over.verdict::<OnlyIdleNodesPowerDown>(), "fine");
    }
}
