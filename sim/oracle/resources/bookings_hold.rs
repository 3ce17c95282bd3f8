//! Checks that backfill does not delay the first job of the queue.

use std::collections::BTreeSet;

use crate::oracle::Oracle;
use crate::workload::{BEHIND_WIDE, WIDE};
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// The wide job of `submit_wide` starts before every later job, none of which fits before its
/// planned start. Source: `sched/backfill` in slurm.conf(5). All nodes must stay in service.
pub(in crate::oracle) struct BookingsHold;

impl Oracle for BookingsHold {
    const NAME: &'static str = "bookings_hold";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let (mut waiting, mut behind) = (None, BTreeSet::new());
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, .. } if what == WIDE => waiting = Some(who),
                Effect::Observed { who, what, .. } if what == BEHIND_WIDE => _ = behind.insert(who),
                Effect::Started(process) => match (&process.key, waiting) {
                    (Some(key), Some(wide)) if key == wide => waiting = None,
                    (Some(key), Some(wide)) if behind.contains(key) => {
                        return Err((*at, format!("{key} started on a node booked for {wide}")));
                    }
                    _ => {}
                },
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

    fn verdict(first: u32, second: u32) -> String {
        let observed = |who: &str, what: &str| Effect::Observed {
            who: who.into(),
            what: what.into(),
            value: 1,
        };
        let history =
            HistoryBuilder::new().then(observed("k1", WIDE)).then(observed("k2", BEHIND_WIDE));
        history.starts(&on(1, first, "a")).starts(&on(1, second, "a")).verdict::<BookingsHold>()
    }

    #[test]
    fn detects_a_job_that_overtakes_the_wide_one() {
        assert_eq!(verdict(1, 2), "fine");
        assert_eq!(verdict(2, 1), "k2 started on a node booked for k1");
    }
}
