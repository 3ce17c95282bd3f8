//! Checks that jobs on healthy nodes are unaffected by faults of controllers, clients or clocks.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, state};
use crate::world::Nanos;
use crate::world::history::{Effect, Gone, History, Order};

/// Without node faults, a script is killed only by a cancellation, a requeue or its time limit, and
/// no job is requeued automatically or ends as `NODE_FAIL`. Source: failover must not affect jobs.
pub(super) struct NothingIsDisturbed;

const NODE_FAIL: u32 = 7;

impl Oracle for NothingIsDisturbed {
    const NAME: &'static str = "nothing_is_disturbed";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut touched: BTreeSet<u32> = BTreeSet::new();
        let mut limited: BTreeSet<&str> = BTreeSet::new();
        let mut scripts: BTreeMap<(u32, u32), bool> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Cancelling { job } => {
                    touched.insert(*job);
                }
                Effect::Ordering(Order::Requeue(job)) => {
                    touched.insert(*job);
                }
                Effect::Wanted { key, time_limit_min: Some(_), .. } => {
                    limited.insert(key);
                }
                Effect::Started(process) => {
                    scripts.insert((process.machine.0, process.pid), !process.left_behind);
                }
                Effect::Gone(process, Gone::Ended(status)) => {
                    let script = scripts.remove(&(process.machine.0, process.pid)) == Some(true);
                    let Some(job) = process.job.filter(|_| script) else { continue };
                    let allowed = touched.contains(&job)
                        || process.key.as_deref().is_some_and(|key| limited.contains(key));
                    if status & 0x7f != 0 && !allowed {
                        let machine = history.machine_name(process.machine);
                        return Err((
                            *at,
                            format!("job {job} was killed on {machine} without cause"),
                        ));
                    }
                }
                Effect::Listed { jobs, .. } => {
                    for job in jobs.iter().filter(|job| !touched.contains(&job.job)) {
                        if job.restarts > 0 || state::base(job.state) == NODE_FAIL {
                            let (id, state) = (job.job, state::name(job.state));
                            let text = format!(
                                "job {id} is {state} after {} restarts, without a node fault",
                                job.restarts
                            );
                            return Err((*at, text));
                        }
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
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;
    use crate::world::history::SeenJob;

    #[test]
    fn a_script_that_is_killed_for_no_reason_is_noticed() {
        let history = HistoryBuilder::new().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 256);
        assert_eq!(history.verdict::<NothingIsDisturbed>(), "fine");
        let history = HistoryBuilder::new().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 15);
        assert_eq!(history.verdict::<NothingIsDisturbed>(), "job 7 was killed on n1 without cause");
        let history =
            HistoryBuilder::new().starts(&on(1, 7, "a")).then(Effect::Cancelling { job: 7 });
        assert_eq!(history.ends(&on(1, 7, "a"), 15).verdict::<NothingIsDisturbed>(), "fine");
    }

    #[test]
    fn a_killed_node_daemon_excuses_no_requeue() {
        let again = [SeenJob { restarts: 1, ..seen(7, 1) }];
        let history = HistoryBuilder::new().then(Effect::NodeDaemonKilled).starts(&on(1, 7, "a"));
        assert_ne!(history.listed(1, &again).verdict::<NothingIsDisturbed>(), "fine");
    }

    #[test]
    fn a_requeue_for_no_reason_is_noticed() {
        let again = SeenJob { restarts: 1, ..seen(7, 0) };
        let text = "job 7 is PENDING after 1 restarts, without a node fault";
        assert_eq!(HistoryBuilder::new().listed(1, &[again]).verdict::<NothingIsDisturbed>(), text);
    }
}
