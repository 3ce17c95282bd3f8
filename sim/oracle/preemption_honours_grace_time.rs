//! Checks preemption victims and their grace time.

use std::collections::BTreeSet;

use super::{Oracle, state};
use crate::workload::{GRACE, URGENT};
use crate::world::history::{Effect, Gone, History};
use crate::world::{Nanos, SECOND};

/// A job is preempted only once a job of a higher tier exists, and only after the configured grace
/// time, unless its script exits earlier. Source: `PreemptType` and `GraceTime` in slurm.conf(5).
pub(super) struct PreemptionHonoursGraceTime;

const PREEMPTED: u32 = 8;

impl Oracle for PreemptionHonoursGraceTime {
    const NAME: &'static str = "preemption_honours_grace_time";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut urgent: BTreeSet<&str> = BTreeSet::new();
        let mut grace = 0;
        let mut exited: BTreeSet<u32> = BTreeSet::new();
        // Listed times are whole seconds.
        let wrong = history.clocks_wrong / SECOND + 1;
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, .. } if what == URGENT => {
                    urgent.insert(who);
                }
                Effect::Observed { what, value, .. } if what == GRACE => grace = *value,
                Effect::Gone(process, Gone::Ended(status)) if status & 0x7f == 0 => {
                    exited.extend(process.job.filter(|_| !process.left_behind));
                }
                Effect::Listed { jobs, .. } => {
                    let gone = jobs.iter().filter(|job| state::base(job.state) == PREEMPTED);
                    for job in gone {
                        let (id, notice) = (job.job, job.notice_s.unwrap_or(0));
                        let text = if urgent.contains(job.name.as_str()) {
                            format!("job {id} of the highest tier was preempted")
                        } else if urgent.is_empty() {
                            format!("job {id} was preempted without a preemptor")
                        } else if notice + wrong < grace && !exited.contains(&id) {
                            format!("job {id} had {notice} s of grace, not {grace} s")
                        } else {
                            continue;
                        };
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
    use super::super::test_support::{HistoryBuilder, seen};
    use super::*;
    use crate::world::history::SeenJob;

    fn observed(who: &str, what: &str, value: u64) -> Effect {
        Effect::Observed { who: who.to_owned(), what: what.to_owned(), value }
    }

    fn verdict(job: u32, notice_s: u64) -> String {
        let gone = SeenJob { notice_s: Some(notice_s), ..seen(job, PREEMPTED) };
        let history =
            HistoryBuilder::new().then(observed("", GRACE, 9)).then(observed("k2", URGENT, 1));
        history.listed(1, &[gone]).verdict::<PreemptionHonoursGraceTime>()
    }

    #[test]
    fn preempted_job_gets_its_grace_time() {
        assert_eq!(verdict(1, 9), "fine");
        assert_eq!(verdict(1, 2), "job 1 had 2 s of grace, not 9 s");
    }

    #[test]
    fn preemption_needs_a_higher_tier_job() {
        assert_eq!(verdict(2, 9), "job 2 of the highest tier was preempted");
        let history = HistoryBuilder::new().listed(1, &[seen(1, PREEMPTED)]);
        assert_eq!(
            history.verdict::<PreemptionHonoursGraceTime>(),
            "job 1 was preempted without a preemptor"
        );
    }
}
