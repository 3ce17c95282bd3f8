//! Checks association and QOS limits.

use std::collections::{BTreeMap, BTreeSet};

use super::{Limit, Oracle, last_sightings, state};
use crate::world::Nanos;
use crate::world::history::{Effect, History, JobProcess, Order, SeenJob};

/// No listing and no set of live processes exceeds a declared limit. Source: sacctmgr(1).
///
/// As in Slurm, a job stops counting when it is told to terminate. Therefore only the processes of
/// attempts that completed count together, and listings cover the others. Requeueing a finished job
/// is not a submission.
pub(super) struct LimitsHold;

/// The requests and limits of the submissions, by key.
#[derive(Default)]
struct Declared<'h> {
    sizes: BTreeMap<&'h str, (u32, u32)>,
    limits: BTreeMap<&'h str, Vec<(Limit, &'h str, u64)>>,
}

impl<'h> Declared<'h> {
    /// Checks the limits that `applies` selects against these submissions together.
    fn check(
        &self,
        keys: impl IntoIterator<Item = &'h str>,
        applies: fn(Limit) -> bool,
    ) -> Result<(), String> {
        let mut totals: BTreeMap<&str, u64> = BTreeMap::new();
        for key in keys {
            let (cpus, minutes) = self.sizes.get(key).copied().unwrap_or_default();
            let limits = self.limits.get(key).into_iter().flatten();
            for &(limit, name, most) in limits.filter(|(limit, ..)| applies(*limit)) {
                let total = totals.entry(name).or_default();
                *total += limit.amount(cpus, minutes);
                if *total > most {
                    return Err(format!("{total} {name} with {key}, limit {most}"));
                }
            }
        }
        Ok(())
    }

    /// A running job that has requested no time limit has at most that of its `MaxWall`.
    fn check_imposed_time(&self, job: &SeenJob) -> Result<(), String> {
        let key = job.name.as_str();
        let is_untimed = self.sizes.get(key).is_some_and(|(_, minutes)| *minutes == 0);
        let mut limits = self.limits.get(key).filter(|_| is_untimed).into_iter().flatten();
        let minutes = job.lasts_s / 60;
        match limits.find(|(limit, _, most)| *limit == Limit::JobMinutes && minutes > *most) {
            Some((_, name, most)) => Err(format!("{minutes} {name} with {key}, limit {most}")),
            None => Ok(()),
        }
    }

    fn check_listing(&self, jobs: &'h [SeenJob], requeued: &BTreeSet<u32>) -> Result<(), String> {
        let live = || jobs.iter().filter(|job| state::base(job.state) < state::COMPLETED);
        let running = live().filter(|job| state::base(job.state) != state::PENDING);
        running.clone().try_for_each(|job| self.check_imposed_time(job))?;
        self.check(running.map(|job| job.name.as_str()), bounds_running)?;
        let submitted = live().filter(|job| !requeued.contains(&job.job));
        self.check(submitted.map(|job| job.name.as_str()), |limit| limit == Limit::SubmittedJobs)
    }
}

fn bounds_running(limit: Limit) -> bool {
    matches!(limit, Limit::RunningJobs | Limit::RunningCpus)
}

/// The last script of each job that was last listed as COMPLETED, unless it started after that.
fn completed_scripts(history: &History) -> BTreeMap<u32, &JobProcess> {
    let (sightings, mut scripts) = (last_sightings(history), BTreeMap::new());
    for (at, effect) in history.effects() {
        if let Effect::Started(process) = effect
            && !process.left_behind
            && let Some((requested, job)) = process.job.and_then(|job| sightings.get(&job))
            && state::base(job.state) == state::COMPLETED
            && at <= requested
        {
            scripts.insert(job.job, process);
        }
    }
    scripts
}

impl Oracle for LimitsHold {
    const NAME: &'static str = "limits_hold";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let completed = completed_scripts(history);
        let counts = |process: &JobProcess| {
            process.job.and_then(|job| completed.get(&job)).is_some_and(|last| *last == process)
        };
        let mut declared = Declared::default();
        let (mut running, mut requeued) = (BTreeSet::new(), BTreeSet::new());
        for (at, effect) in history.effects() {
            let failed = |text| (*at, text);
            match effect {
                Effect::Wanted { key, cpus, time_limit_min, .. } => {
                    declared.sizes.insert(key, (*cpus, time_limit_min.unwrap_or(0)));
                }
                Effect::Observed { who, what, value } => {
                    let Some(limit) = Limit::of(what) else { continue };
                    declared.limits.entry(who).or_default().push((limit, what, *value));
                }
                Effect::Ordering(Order::Requeue(job)) => {
                    requeued.insert(*job);
                }
                Effect::Listed { jobs, .. } => {
                    declared.check_listing(jobs, &requeued).map_err(failed)?;
                }
                Effect::Started(process) => {
                    let key = process.key.as_deref();
                    declared.check(key, Limit::is_per_job).map_err(failed)?;
                    running.extend(key.filter(|_| counts(process)));
                    declared.check(running.iter().copied(), bounds_running).map_err(failed)?;
                }
                Effect::Gone(process, _) if counts(process) => {
                    running.remove(process.key.as_deref().unwrap_or_default());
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

    /// Jobs 7 and 8, of 2 CPUs and 10 minutes each, under one limit.
    fn limited(limit: Limit, value: u64) -> HistoryBuilder {
        ["k7", "k8"].into_iter().fold(HistoryBuilder::new(), |history, key| {
            let wanted = Effect::Wanted {
                key: key.into(),
                cpus: 2,
                memory_mib: 0,
                partition: None,
                time_limit_min: Some(10),
                held: false,
            };
            let what = limit.observation("lab");
            history.then(wanted).then(Effect::Observed { who: key.into(), what, value })
        })
    }

    #[test]
    fn detects_concurrent_scripts_that_no_listing_shows() {
        let verdict = |first_state| {
            let history =
                limited(Limit::RunningCpus, 3).starts(&on(1, 7, "a")).starts(&on(2, 8, "b"));
            history
                .listed(1, &[seen(7, first_state), seen(8, state::COMPLETED)])
                .verdict::<LimitsHold>()
        };
        assert_eq!(verdict(state::COMPLETED), "4 running CPUs of lab with k8, limit 3");
        assert_eq!(verdict(state::FAILED), "fine");
    }

    #[test]
    fn pending_jobs_count_as_submitted_only() {
        let jobs = [seen(7, state::RUNNING), seen(8, state::PENDING)];
        let verdict = |limit| limited(limit, 1).listed(1, &jobs).verdict::<LimitsHold>();
        assert_eq!(verdict(Limit::RunningJobs), "fine");
        assert_eq!(verdict(Limit::SubmittedJobs), "2 submitted jobs of lab with k8, limit 1");
    }

    #[test]
    fn detects_the_start_of_a_job_that_is_too_long() {
        let verdict =
            |most| limited(Limit::JobMinutes, most).starts(&on(1, 7, "a")).verdict::<LimitsHold>();
        assert_eq!(verdict(9), "10 minutes per job of lab with k7, limit 9");
        assert_eq!(verdict(10), "fine");
    }
}
