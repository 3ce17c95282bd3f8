//! Checks that an acknowledged cancellation is final.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, state};
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History, Order};

/// A cancellation takes effect before it is acknowledged: no later listing shows the job as
/// pending, running or completed, unless it was explicitly requeued. Source: the semantics of
/// `scancel`.
pub(super) struct CancelIsFinal;

impl Oracle for CancelIsFinal {
    const NAME: &'static str = "cancel_is_final";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut cancelled: BTreeMap<u32, Nanos> = BTreeMap::new();
        let arrays = super::job_exists_once::shared_names(history);
        let mut brought_back: BTreeSet<u32> = BTreeSet::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Cancelled { job, answer: Answer::Done } => {
                    cancelled.entry(*job).or_insert(*at);
                }
                Effect::Ordering(Order::Requeue(job)) => {
                    brought_back.insert(*job);
                }
                Effect::Listed { asked: requested, jobs, .. } => {
                    for job in jobs {
                        let Some(done) = cancelled.get(&job.job) else { continue };
                        let came_back = brought_back.contains(&job.job);
                        // The task that has the ID of a cancelled array may have completed before.
                        let is_task = state::base(job.state) == state::COMPLETED
                            && arrays.contains(&*job.name);
                        if *done < *requested && !came_back && !is_task && !may_follow(job.state) {
                            let (id, state) = (job.job, state::name(job.state));
                            let text = format!("job {id} was cancelled and is {state} afterwards");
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

/// Whether a state is valid after a cancellation: CANCELLED, or a failure that came first.
fn may_follow(job: u32) -> bool {
    let base = state::base(job);
    base > state::COMPLETED
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, seen};
    use super::*;

    fn cancelled() -> HistoryBuilder {
        let history = HistoryBuilder::new().submitted("k1", Answer::Accepted(1));
        history.then(Effect::Cancelled { job: 1, answer: Answer::Done }).later(1)
    }

    #[test]
    fn later_listings_show_the_cancellation() {
        assert_eq!(cancelled().listed(1, &[seen(1, 4)]).verdict::<CancelIsFinal>(), "fine");
        let text = "job 1 was cancelled and is RUNNING afterwards";
        assert_eq!(cancelled().listed(1, &[seen(1, 1)]).verdict::<CancelIsFinal>(), text);
        let text = "job 1 was cancelled and is COMPLETED afterwards";
        assert_eq!(cancelled().listed(1, &[seen(1, 3)]).verdict::<CancelIsFinal>(), text);
    }

    #[test]
    fn an_unanswered_cancellation_and_a_requeue_promise_nothing() {
        let history =
            HistoryBuilder::new().then(Effect::Cancelled { job: 1, answer: Answer::None });
        assert_eq!(history.listed(1, &[seen(1, 1)]).verdict::<CancelIsFinal>(), "fine");
        let history = cancelled().then(Effect::Ordering(Order::Requeue(1)));
        assert_eq!(history.listed(1, &[seen(1, 0)]).verdict::<CancelIsFinal>(), "fine");
    }
}
