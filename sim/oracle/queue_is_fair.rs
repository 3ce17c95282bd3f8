//! Checks first-in, first-out scheduling.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, state};
use crate::world::history::{Answer, Effect, History, SeenJob};
use crate::world::{Nanos, SECOND};

/// Maximum time a job may stay pending after being overtaken. A start is refused if its node
/// changed since the scheduling pass; the other starts of that pass succeed, and the job is
/// rescheduled at once.
const OVERTAKEN_MAX: Nanos = SECOND;

/// Within a partition, no job stays pending while a later job that requests at least as many
/// resources and as much time has started. Smaller or shorter jobs may be backfilled. Held,
/// cancelled, updated and requeued jobs are exempt. Source: priority/basic in slurm.conf(5).
pub(super) struct QueueIsFair;

/// Timing and resources of a submission.
#[derive(Clone, Debug)]
struct Asked<'h> {
    first_sent: Option<Nanos>,
    acknowledged: Option<Nanos>,
    cpus: u32,
    memory_mib: u64,
    partition: Option<&'h str>,
    time_limit_min: Option<u32>,
    held: bool,
}

impl Asked<'_> {
    /// Whether this submission was acknowledged before `other` was sent, and requests no more.
    fn comes_before(&self, other: &Self) -> bool {
        let earlier = match (self.acknowledged, other.first_sent) {
            (Some(known), Some(sent)) => known < sent,
            (None, _) | (_, None) => false,
        };
        let fits = self.cpus <= other.cpus && self.memory_mib <= other.memory_mib;
        let shorter = match (self.time_limit_min, other.time_limit_min) {
            (Some(own), Some(others)) => own <= others,
            (None, None) => true,
            (None, Some(_)) | (Some(_), None) => false,
        };
        earlier && fits && shorter && self.partition == other.partition
    }
}

fn has_started(job: &SeenJob) -> bool {
    // Other states, such as CANCELLED, do not imply a start.
    let base = state::base(job.state);
    matches!(base, state::RUNNING | state::SUSPENDED | state::COMPLETED | state::FAILED)
}

impl Oracle for QueueIsFair {
    const NAME: &'static str = "queue_is_fair";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        // `starts_are_justified` checks the order that replaces this one.
        if history.evidence.site.learns_run_times() {
            return Ok(());
        }
        let mut requested: BTreeMap<&str, Asked<'_>> = BTreeMap::new();
        let mut touched: BTreeSet<u32> = BTreeSet::new();
        let mut started: BTreeMap<u32, Nanos> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Wanted { key, cpus, memory_mib, partition, time_limit_min, held } => {
                    let one = Asked {
                        first_sent: None,
                        acknowledged: None,
                        cpus: *cpus,
                        memory_mib: *memory_mib,
                        partition: partition.as_deref(),
                        time_limit_min: *time_limit_min,
                        held: *held,
                    };
                    requested.insert(key, one);
                }
                Effect::Submitting { key, .. } => {
                    if let Some(one) = requested.get_mut(key.as_str()) {
                        one.first_sent.get_or_insert(*at);
                    }
                }
                Effect::Submitted { key, answer: Answer::Accepted(_) } => {
                    if let Some(one) = requested.get_mut(key.as_str()) {
                        // The queue is ordered by submit times, which come from the leaders' clocks.
                        one.acknowledged.get_or_insert(*at + history.clocks_wrong);
                    }
                }
                Effect::Ordering(order) => touched.extend(order.job()),
                Effect::Cancelling { job } => {
                    touched.insert(*job);
                }
                Effect::Listed { asked: since, jobs, .. } => {
                    for job in jobs.iter().filter(|job| has_started(job)) {
                        started.entry(job.job).or_insert(*at);
                    }
                    let left: Vec<(&SeenJob, &Asked<'_>)> = jobs
                        .iter()
                        .filter(|job| !touched.contains(&job.job) && job.restarts == 0)
                        .filter_map(|job| Some((job, requested.get(job.name.as_str())?)))
                        .filter(|(_, one)| !one.held)
                        .collect();
                    let for_long = |job: u32| started[&job] + OVERTAKEN_MAX <= *since;
                    compare(&left, for_long).map_err(|text| (*at, text))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn compare(
    jobs: &[(&SeenJob, &Asked<'_>)],
    started_for_long: impl Fn(u32) -> bool,
) -> Result<(), String> {
    let waits = |job: &&&(&SeenJob, &Asked<'_>)| state::base(job.0.state) == state::PENDING;
    for (waiting, early) in jobs.iter().filter(|job| waits(&job)).copied() {
        let passed = jobs.iter().find(|(job, late)| {
            has_started(job) && early.comes_before(late) && started_for_long(job.job)
        });
        if let Some((started, _)) = passed {
            let text = format!(
                "job {} is pending while job {}, which came later and asks for no less, was started",
                waiting.job, started.job
            );
            return Err(text);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, seen};
    use super::*;
    use crate::world::history::Order;

    fn wanted(key: &str, cpus: u32) -> Effect {
        let (key, partition, time_limit_min) = (key.to_owned(), None, None);
        Effect::Wanted { key, cpus, memory_mib: 0, partition, time_limit_min, held: false }
    }

    fn two(first: u32, second: u32) -> HistoryBuilder {
        let history =
            HistoryBuilder::new().then(wanted("k1", first)).submitted("k1", Answer::Accepted(1));
        history.then(wanted("k2", second)).submitted("k2", Answer::Accepted(2))
    }

    const OVERTAKEN: &str =
        "job 1 is pending while job 2, which came later and asks for no less, was started";

    #[test]
    fn a_later_job_that_asks_for_no_less_waits_its_turn() {
        let history = two(1, 1).listed(1, &[seen(1, 0), seen(2, 1)]);
        assert_eq!(history.verdict::<QueueIsFair>(), "fine", "it may start in the next moment");
        let history = history.later(1).listed(1, &[seen(1, 0), seen(2, 1)]);
        assert_eq!(history.verdict::<QueueIsFair>(), OVERTAKEN);
        let history = two(1, 1).listed(1, &[seen(1, 1), seen(2, 0)]);
        assert_eq!(history.verdict::<QueueIsFair>(), "fine");
    }

    #[test]
    fn a_smaller_job_and_a_job_that_was_touched_are_not_compared() {
        let overtaken = [seen(1, 0), seen(2, 1)];
        let history = two(2, 1).listed(1, &overtaken).later(1).listed(1, &overtaken);
        assert_eq!(history.verdict::<QueueIsFair>(), "fine");
        let history = two(1, 1).then(Effect::Ordering(Order::Hold(1)));
        let history = history.listed(1, &overtaken).later(1).listed(1, &overtaken);
        assert_eq!(history.verdict::<QueueIsFair>(), "fine");
    }
}
