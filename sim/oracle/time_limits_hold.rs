//! Checks that time limits are enforced neither late nor early.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, state};
use crate::world::history::{Effect, History, JobProcess, Order};
use crate::world::{Nanos, SECOND};

/// In a healed cluster, a job does not run much past its time limit. It never gets TIMEOUT early,
/// allowing for clock skew. The limit counts from the job's start time, even if the script starts
/// later because its node daemon is down. Source: `--time` in sbatch(1).
pub(super) struct TimeLimitsHold;

/// Allowance for detection and the termination request.
const REACTION: Nanos = 10 * SECOND;
/// Time after the healing in which retries may still delay that request.
const RECOVERY: Nanos = 30 * SECOND;
/// Tolerance for an early timeout, in addition to clock skew.
const EARLY_MAX: Nanos = 3 * SECOND;
const TIMEOUT: u32 = 6;

impl Oracle for TimeLimitsHold {
    const NAME: &'static str = "time_limits_hold";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut limits: BTreeMap<&str, Nanos> = BTreeMap::new();
        let mut changed: BTreeSet<u32> = BTreeSet::new();
        let drawn = history.subjects_of(crate::workload::DRAWN_OPTIONS);
        let mut live: BTreeMap<(u32, u32), (Nanos, &JobProcess)> = BTreeMap::new();
        let mut longest: BTreeMap<u32, Nanos> = BTreeMap::new();
        let end = history.effects().last().map_or(0, |(at, _)| *at);
        let healed = history.healed_at().unwrap_or(Nanos::MAX);
        for (at, effect) in history.effects() {
            match effect {
                Effect::Wanted { key, time_limit_min: Some(minutes), .. }
                    if !drawn.contains(&**key) =>
                {
                    limits.insert(key, u64::from(*minutes) * 60 * SECOND);
                }
                Effect::Ordering(Order::TimeLimit(job, _) | Order::SuspendJob(job)) => {
                    changed.insert(*job);
                }
                Effect::Started(process) if !process.left_behind => {
                    live.insert((process.machine.0, process.pid), (*at, process));
                }
                Effect::Gone(process, _) => {
                    let Some((began, _)) = live.remove(&(process.machine.0, process.pid)) else {
                        continue;
                    };
                    let Some(job) = process.job else { continue };
                    let ran = longest.entry(job).or_insert(0);
                    *ran = (*ran).max(*at - began);
                    late(history, &limits, &changed, process, (began, *at, healed))
                        .map_err(|text| (*at, text))?;
                }
                Effect::Listed { jobs, .. } => {
                    let timed_out = jobs.iter().filter(|job| state::base(job.state) == TIMEOUT);
                    for job in timed_out.filter(|job| !changed.contains(&job.job)) {
                        let Some(limit) = limits.get(job.name.as_str()) else { continue };
                        let ran = longest.get(&job.job).copied().unwrap_or(*limit);
                        let ran = ran.max(job.lasts_s.saturating_mul(SECOND));
                        if ran + EARLY_MAX + history.clocks_wrong < *limit {
                            let (id, ran, limit) = (job.job, ran / SECOND, limit / SECOND);
                            let text = format!("job {id} timed out after {ran} s of {limit} s");
                            return Err((*at, text));
                        }
                    }
                }
                _ => {}
            }
        }
        for (began, process) in live.into_values() {
            late(history, &limits, &changed, process, (began, end, healed))
                .map_err(|text| (end, text))?;
        }
        Ok(())
    }
}

fn late(
    history: &History,
    limits: &BTreeMap<&str, Nanos>,
    changed: &BTreeSet<u32>,
    process: &JobProcess,
    (began, ended, healed): (Nanos, Nanos, Nanos),
) -> Result<(), String> {
    let (Some(job), Some(key)) = (process.job, process.key.as_deref()) else { return Ok(()) };
    let Some(limit) = limits.get(key).filter(|_| !changed.contains(&job)) else { return Ok(()) };
    let options = &history.evidence.site.options;
    let allowed_s = options.number("KillWait").unwrap_or(30)
        + 60 * options.number("OverTimeLimit").unwrap_or(0);
    // Gang scheduling suspends jobs without an order.
    let suspended = if options.has("PreemptMode", "GANG") { *limit } else { 0 };
    let due =
        (began + limit + suspended + history.clocks_wrong).max(healed.saturating_add(RECOVERY));
    if ended > due.saturating_add(allowed_s * SECOND + REACTION) {
        let (ran, limit) = ((ended - began) / SECOND, limit / SECOND);
        return Err(format!("job {job} ran for {ran} s and its limit is {limit} s"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;
    use crate::world::history::SeenJob;

    fn limited() -> HistoryBuilder {
        let (key, partition, time_limit_min) = ("k7".to_owned(), None, Some(1));
        let wanted =
            Effect::Wanted { key, cpus: 1, memory_mib: 0, partition, time_limit_min, held: false };
        HistoryBuilder::new().then(wanted).then(Effect::Healed).starts(&on(1, 7, "a"))
    }

    #[test]
    fn a_job_is_ended_when_its_time_is_up_and_a_while() {
        let history = limited().later(95).ends(&on(1, 7, "a"), 9);
        assert_eq!(history.verdict::<TimeLimitsHold>(), "fine");
        let history = limited().later(300).ends(&on(1, 7, "a"), 9);
        assert_eq!(
            history.verdict::<TimeLimitsHold>(),
            "job 7 ran for 301 s and its limit is 60 s"
        );
    }

    #[test]
    fn a_job_that_still_runs_long_after_its_time_is_caught() {
        let history = limited().later(300).listed(1, &[seen(7, 1)]);
        assert_eq!(
            history.verdict::<TimeLimitsHold>(),
            "job 7 ran for 301 s and its limit is 60 s"
        );
    }

    #[test]
    fn a_timeout_before_its_time_is_caught() {
        let history = limited().later(20).ends(&on(1, 7, "a"), 9).listed(1, &[seen(7, TIMEOUT)]);
        assert_eq!(history.verdict::<TimeLimitsHold>(), "job 7 timed out after 21 s of 60 s");
    }

    #[test]
    fn time_counts_from_the_start_that_the_queue_shows() {
        let late = |lasts_s| SeenJob { lasts_s, ..seen(7, TIMEOUT) };
        let history = limited().later(20).ends(&on(1, 7, "a"), 9).listed(1, &[late(60)]);
        assert_eq!(history.verdict::<TimeLimitsHold>(), "fine");
        let history = limited().later(20).ends(&on(1, 7, "a"), 9).listed(1, &[late(30)]);
        assert_eq!(history.verdict::<TimeLimitsHold>(), "job 7 timed out after 30 s of 60 s");
    }
}
