//! Checks the queues of all clusters at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;

use super::script_of;
use crate::oracle::{Oracle, state};
use crate::system::cluster_name;
use crate::workload::AFTER_SUCCESS_OF;
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, Gone, History, SeenJob};

/// After healing, no cluster has an unfinished job or copy, and the origin of every accepted job
/// shows an end that its last script, a cancellation or a failed dependency explains. Source:
/// docs/decisions/federation.md.
pub(in crate::oracle) struct OriginsLearnTheEnd;

/// Whether `site` is the cluster that a job was submitted to.
fn is_origin(site: usize, job: u32) -> bool {
    usize::from(flurm_model::origin_of(JobId(job))) == site + 1
}

#[derive(Default)]
struct Facts<'h> {
    accepted: Vec<(&'h str, u32)>,
    /// The last listing of each site that was requested after healing.
    listings: BTreeMap<usize, &'h [SeenJob]>,
    /// How the last script of each job ended.
    exits: BTreeMap<u32, Gone>,
    cancelled: BTreeSet<u32>,
    /// The `afterok` job of each submission that has one.
    targets: BTreeMap<&'h str, u64>,
}

impl<'h> Facts<'h> {
    fn of(history: &'h History, healed: Nanos) -> Self {
        let mut facts = Self::default();
        for (_, effect) in history.effects() {
            match effect {
                Effect::Submitted { key, answer: Answer::Accepted(job) } => {
                    facts.accepted.push((key, *job));
                }
                Effect::SiteListed { site, asked: requested, jobs } if *requested >= healed => {
                    facts.listings.insert(*site, jobs);
                }
                Effect::Gone(process, how) => {
                    facts.exits.extend(script_of(process).map(|job| (job, *how)));
                }
                Effect::Cancelling { job } => {
                    facts.cancelled.insert(*job);
                }
                Effect::Observed { who, what, value } if what == AFTER_SUCCESS_OF => {
                    facts.targets.insert(who, *value);
                }
                _ => {}
            }
        }
        facts
    }

    fn on_origin(&self, id: u32) -> Option<&'h SeenJob> {
        let (_, jobs) = self.listings.iter().find(|(site, _)| is_origin(**site, id))?;
        jobs.iter().find(|job| job.job == id)
    }

    fn check(&self, purges: bool, key: &str, id: u32) -> Result<(), String> {
        // A dependency on another cluster's purged job fails.
        let may_fail = |target: &u64| {
            let target = u32::try_from(*target).ok().and_then(|target| self.on_origin(target));
            purges || target.is_none_or(|job| state::base(job.state) != state::COMPLETED)
        };
        let may_be_cancelled =
            self.cancelled.contains(&id) || self.targets.get(key).is_some_and(may_fail);
        let exit = self.exits.get(&id).copied();
        let Some(job) = self.on_origin(id) else {
            return match purges && (may_be_cancelled || exit.is_some()) {
                true => Ok(()),
                false => Err(format!("job {id} is missing on its origin")),
            };
        };
        let is_explained = match state::base(job.state) {
            state::COMPLETED => exit == Some(Gone::Ended(0)),
            state::FAILED => exit == Some(Gone::Ended(job.exit)),
            state::CANCELLED => may_be_cancelled,
            _ => false,
        };
        if is_explained {
            return Ok(());
        }
        let (state, status) = (state::name(job.state), job.exit);
        Err(format!("job {id} is {state} ({status}) on its origin; its last script: {exit:?}"))
    }
}

impl Oracle for OriginsLearnTheEnd {
    const NAME: &'static str = "origins_learn_the_end";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let Some(healed) = history.healed_at() else { return Ok(()) };
        let end = history.effects().last().map_or(0, |(at, _)| *at);
        let facts = Facts::of(history, healed);
        for site in history.sites.values() {
            let cluster = cluster_name(*site);
            let Some(jobs) = facts.listings.get(site) else {
                return Err((end, format!("{cluster} has not listed its queue after healing")));
            };
            if let Some(job) = jobs.iter().find(|job| !state::is_over(job.state)) {
                let role = if is_origin(*site, job.job) { "its origin" } else { "the sibling" };
                let (id, state, reason) = (job.job, state::name(job.state), &job.reason);
                return Err((end, format!("job {id} is {state} on {role} {cluster}: {reason}")));
            }
        }
        let check = |(key, id): &(&str, u32)| facts.check(history.purges, key, *id);
        facts.accepted.iter().try_for_each(check).map_err(|text| (end, text))
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{JOB, KEY};
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on, seen};

    fn accepted() -> HistoryBuilder {
        HistoryBuilder::federated().submitted(KEY, Answer::Accepted(JOB))
    }

    fn ran(status: u32) -> HistoryBuilder {
        accepted().starts(&on(2, JOB, "a")).ends(&on(2, JOB, "a"), status)
    }

    fn verdict(history: HistoryBuilder, origin: &[SeenJob], sibling: &[SeenJob]) -> String {
        let history = history.then(Effect::Healed).site_listed(0, origin).site_listed(1, sibling);
        history.verdict::<OriginsLearnTheEnd>()
    }

    #[test]
    fn no_cluster_keeps_an_unfinished_record() {
        let (done, pending) = ([seen(JOB, state::COMPLETED)], [seen(JOB, state::PENDING)]);
        assert_eq!(verdict(ran(0), &done, &done), "fine");
        assert!(verdict(ran(0), &pending, &done).contains("PENDING on its origin sim:"));
        assert!(verdict(ran(0), &done, &pending).contains("PENDING on the sibling sim2:"));
        assert!(verdict(ran(0), &[], &done).ends_with("is missing on its origin"));
    }

    #[test]
    fn the_origin_shows_the_end_of_the_last_script() {
        let failed = [SeenJob { exit: 768, ..seen(JOB, state::FAILED) }];
        assert_eq!(verdict(ran(768), &failed, &[]), "fine");
        assert!(verdict(ran(256), &failed, &[]).contains("is FAILED (768)"));
        assert!(verdict(ran(256), &[seen(JOB, state::COMPLETED)], &[]).contains("is COMPLETED"));
    }

    #[test]
    fn a_cancellation_needs_a_request_or_a_failed_dependency() {
        let cancelled = seen(JOB, state::CANCELLED);
        let only = std::slice::from_ref(&cancelled);
        assert!(verdict(accepted(), only, &[]).contains("is CANCELLED"));
        assert_eq!(verdict(accepted().then(Effect::Cancelling { job: JOB }), only, &[]), "fine");
        let target: u32 = 2 << 26 | 1;
        let after = |state| {
            let history = accepted().observed(KEY, AFTER_SUCCESS_OF, target.into());
            verdict(history, only, &[seen(target, state)])
        };
        assert_eq!(after(state::FAILED), "fine");
        assert!(after(state::COMPLETED).contains("is CANCELLED"));
    }
}
