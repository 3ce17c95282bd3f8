//! Checks `afterok` dependencies.

use std::collections::{BTreeMap, BTreeSet};

use super::Oracle;
use crate::workload::{ACCEPTS_PURGED, AFTER_CANCELLED_TASK_OF, AFTER_SUCCESS_OF};
use crate::world::history::{Answer, Effect, Gone, History};
use crate::world::{Nanos, SECOND};

/// A job with `afterok` starts only after the other job's last process has exited 0. Source:
/// `--dependency` in sbatch(1). As in Slurm 22.05, a client of that release may name a job that is
/// already purged (`MinJobAge`), which counts as met. An array with a cancelled task never succeeds.
pub(super) struct AfterokNeedsSuccess;

impl Oracle for AfterokNeedsSuccess {
    const NAME: &'static str = "afterok_needs_success";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut waits: BTreeMap<&str, u32> = BTreeMap::new();
        let mut unsatisfiable: BTreeMap<&str, u64> = BTreeMap::new();
        let mut live: BTreeSet<u32> = BTreeSet::new();
        let mut last: BTreeMap<u32, (Nanos, Gone)> = BTreeMap::new();
        // Submissions of 22.05, and when they were acknowledged.
        let mut lenient: BTreeMap<&str, Nanos> = BTreeMap::new();
        let age =
            history.min_job_age_s.map(|secs| (secs * SECOND).saturating_sub(history.clocks_wrong));
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, .. } if what == ACCEPTS_PURGED => {
                    lenient.insert(who, Nanos::MAX);
                }
                Effect::Submitted { key, answer: Answer::Accepted(_) } => {
                    if let Some(accepted) = lenient.get_mut(key.as_str()) {
                        *accepted = (*accepted).min(*at);
                    }
                }
                Effect::Observed { who, what, value } if what == AFTER_SUCCESS_OF => {
                    waits.insert(who, u32::try_from(*value).unwrap_or(0));
                }
                Effect::Observed { who, what, value } if what == AFTER_CANCELLED_TASK_OF => {
                    unsatisfiable.insert(who, *value);
                }
                Effect::Started(process) if !process.left_behind => {
                    let other = process.key.as_deref().and_then(|key| waits.get(key));
                    let Some(job) = process.job else { continue };
                    if let Some(array) =
                        process.key.as_deref().and_then(|key| unsatisfiable.get(key))
                    {
                        return Err((*at, format!("job {job} starts, but array {array} failed")));
                    }
                    if let Some(other) = other {
                        let ended = last.get(other).filter(|_| !live.contains(other));
                        let accepted = process.key.as_deref().and_then(|key| lenient.get(key));
                        let purged = ended.zip(age).map(|((ended, _), age)| ended + age);
                        let old =
                            purged.zip(accepted).is_some_and(|(purged, it)| purged <= *at.min(it));
                        let well = ended.is_some_and(|(_, how)| *how == Gone::Ended(0));
                        if !well && !old {
                            let text = format!("job {job} starts before job {other} succeeded");
                            return Err((*at, text));
                        }
                    }
                    live.insert(job);
                }
                Effect::Gone(process, how) if !process.left_behind => {
                    let Some(job) = process.job else { continue };
                    live.remove(&job);
                    last.insert(job, (*at, *how));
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

    fn pair() -> HistoryBuilder {
        let what = AFTER_SUCCESS_OF.to_owned();
        HistoryBuilder::new().then(Effect::Observed { who: "k8".into(), what, value: 7 })
    }

    #[test]
    fn the_second_starts_after_the_success_of_the_first_only() {
        let (first, second) = (on(1, 7, "a"), on(2, 8, "a"));
        let early = "job 8 starts before job 7 succeeded";
        let well = pair().starts(&first).ends(&first, 0).starts(&second);
        assert_eq!(well.verdict::<AfterokNeedsSuccess>(), "fine");
        let ill = pair().starts(&first).ends(&first, 256).starts(&second);
        assert_eq!(ill.verdict::<AfterokNeedsSuccess>(), early);
        let live = pair().starts(&first).starts(&second);
        assert_eq!(live.verdict::<AfterokNeedsSuccess>(), early);
        assert_eq!(pair().starts(&second).verdict::<AfterokNeedsSuccess>(), early);
    }

    #[test]
    fn only_a_client_of_22_05_may_name_a_purged_job() {
        let (first, second) = (on(1, 7, "a"), on(2, 8, "a"));
        let passes = |what: &str, submitted_after| {
            let note = Effect::Observed { who: "k8".into(), what: what.to_owned(), value: 1 };
            let failed = pair().purging_after(5).then(note).starts(&first).ends(&first, 256);
            let history = failed.later(submitted_after).submitted("k8", Answer::Accepted(8));
            history.later(500).starts(&second).verdict::<AfterokNeedsSuccess>() == "fine"
        };
        assert!(passes(ACCEPTS_PURGED, 10));
        assert!(!passes(ACCEPTS_PURGED, 0));
        assert!(!passes("another note", 10));
    }
}
