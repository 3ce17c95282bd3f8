//! Decides which jobs a listing may lack because they have finished and were purged (`MinJobAge`).

use std::collections::{BTreeMap, BTreeSet};

use crate::workload::MAY_END_UNSTARTED;
use crate::workload::is_het_follower;
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History, SeenJob};
use crate::world::job_state::is_finished;

/// The jobs that may have finished, as far as the effects so far show.
#[derive(Default)]
pub(super) struct Purgeable<'h> {
    purges: bool,
    jobs: BTreeSet<u32>,
    keys: BTreeSet<&'h str>,
    followers: BTreeSet<u32>,
}

impl<'h> Purgeable<'h> {
    pub(super) fn new(history: &History) -> Self {
        Self { purges: history.purges, ..Self::default() }
    }

    pub(super) fn learn(&mut self, effect: &'h Effect) {
        match effect {
            Effect::Gone(process, _) => self.jobs.extend(process.job),
            _ if !self.purges => {}
            Effect::Cancelling { job } => self.jobs.extend([*job]),
            Effect::Observed { who, what, .. } if what == MAY_END_UNSTARTED => {
                self.keys.insert(who);
            }
            Effect::Submitted { key, answer: Answer::Accepted(job) } => {
                self.jobs.extend(self.keys.contains(key.as_str()).then_some(*job));
            }
            Effect::Listed { jobs, .. } => {
                for job in jobs {
                    if is_finished(job.state) || self.keys.contains(job.name.as_str()) {
                        self.jobs.insert(job.job);
                    } else if is_het_follower(&job.name) {
                        self.followers.insert(job.job);
                    }
                }
            }
            _ => {}
        }
    }

    /// A heterogeneous component ends with its leader, whose ID precedes its own.
    pub(super) fn contains(&self, job: u32) -> bool {
        self.jobs.contains(&job) || self.followers.contains(&job) && self.contains(job - 1)
    }
}

/// Each job as it was last listed, with the time of that request. Includes purged jobs.
pub(super) fn last_sightings(history: &History) -> BTreeMap<u32, (Nanos, &SeenJob)> {
    let mut last = BTreeMap::new();
    for (_, effect) in history.effects().iter().rev() {
        let Effect::Listed { asked: requested, jobs, .. } = effect else { continue };
        for job in jobs {
            last.entry(job.job).or_insert((*requested, job));
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, seen};
    use super::*;
    use crate::oracle::state;

    #[test]
    fn a_cancelled_job_may_vanish_only_with_purging() {
        let (cancel, mut history) = (Effect::Cancelling { job: 7 }, History::default());
        for purges in [false, true] {
            history.purges = purges;
            let mut purgeable = Purgeable::new(&history);
            purgeable.learn(&cancel);
            assert_eq!((purgeable.contains(7), purgeable.contains(8)), (purges, false));
        }
    }

    #[test]
    fn a_purged_job_keeps_its_last_state() {
        let listed = HistoryBuilder::new().listed(1, &[seen(7, state::RUNNING)]);
        let listed = listed.listed(1, &[seen(7, state::FAILED)]).listed(1, &[]);
        assert_eq!(last_sightings(listed.history())[&7].1.state, state::FAILED);
    }
}
