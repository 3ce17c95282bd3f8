//! Limits on the number of pending jobs whose age priority grows (`GrpJobsAccrue`, `MaxJobsAccrue`).
//!
//! A job beyond a limit has the accrue time [`NOT_ACCRUING`]. Its age counts from the moment that it
//! gets a place, in order of submission.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_conf::associations::Limits;

use crate::{Cluster, Hold, Job, enforce};

/// The accrue time of a job that waits for a place.
pub(crate) const NOT_ACCRUING: Time = Time(i64::MAX);

/// A set of jobs that share a limit. Associations and QOS are given by index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    Qos(usize),
    Account(usize, Option<&'a str>),
    User(usize, u32),
    Association(usize),
}

pub(crate) fn limits_accrual(limits: &Limits) -> bool {
    limits
        .grp_jobs_accrue
        .or(limits.max_jobs_accrue)
        .or(limits.max_jobs_accrue_per_account)
        .is_some()
}

impl Job {
    /// The time from which the job's age counts; `None` while a limit keeps it from accruing.
    pub fn accrues_since(&self) -> Option<Time> {
        self.accrue.or(self.eligible).filter(|since| *since != NOT_ACCRUING)
    }
}

impl Cluster {
    /// Whether any enforced limit concerns accrual.
    pub(crate) fn limits_accrual(&self) -> bool {
        self.index.directory.limits_accrual
            && self.settings.accounting.enforce & enforce::LIMITS != 0
    }

    /// The groups that a job counts in, with their limits. Those of a QOS override the association's.
    fn accrual_groups<'a>(&self, job: &'a Job) -> Vec<(Group<'a>, Option<u32>)> {
        let mut groups = Vec::new();
        for at in self.applicable_qos(&job.spec, &job.partition) {
            let limits = &self.qos_all()[at].limits;
            let applies = groups.iter().all(|(_, most): &(_, Option<u32>)| most.is_none());
            let own = [
                (Group::Qos(at), limits.grp_jobs_accrue),
                (
                    Group::Account(at, job.spec.account.as_deref()),
                    limits.max_jobs_accrue_per_account,
                ),
                (Group::User(at, job.spec.uid), limits.max_jobs_accrue),
            ];
            groups.extend(own.map(|(group, most)| (group, most.filter(|_| applies))));
        }
        let applies = groups.iter().all(|(_, most)| most.is_none());
        let Some(own) = self.association_of(job) else { return groups };
        let limits = |at: usize| &self.associations()[at].limits;
        let mut per_user = self.associations_up(own).find_map(|at| limits(at).max_jobs_accrue);
        for at in self.associations_up(own) {
            let most = per_user.take().into_iter().chain(limits(at).grp_jobs_accrue).min();
            groups.push((Group::Association(at), most.filter(|_| applies)));
        }
        groups
    }

    /// The jobs that gain or lose their place at `now`, each with its new accrue time.
    pub(crate) fn accrual_changes(&self, now: Time) -> Vec<(JobId, Time)> {
        let is_eligible = |job: &&Job| {
            let is_due = job.eligible.is_some_and(|since| since <= now);
            is_due && job.hold == Hold::None && job.dependency_reason(now).is_none()
        };
        let waits = |job: &Job| job.accrue == Some(NOT_ACCRUING);
        if !self.limits_accrual() {
            return self.pending().filter(|job| waits(job)).map(|job| (job.id, now)).collect();
        }
        let mut jobs: Vec<&Job> = self.pending().filter(is_eligible).collect();
        // A job that has just become eligible does not overtake those that wait for a place.
        jobs.sort_by_key(|job| (job.eligible, job.id));
        let mut counts: BTreeMap<Group<'_>, u32> = BTreeMap::new();
        let mut changes = Vec::new();
        for job in jobs {
            let groups = self.accrual_groups(job);
            let has_room = |(group, most): &(Group<'_>, Option<u32>)| {
                most.is_none_or(|most| counts.get(group).copied().unwrap_or(0) < most)
            };
            let accrues = groups.iter().all(has_room);
            if accrues == waits(job) {
                changes.push((job.id, if accrues { now } else { NOT_ACCRUING }));
            }
            for (group, _) in groups.into_iter().filter(|_| accrues) {
                let count = counts.entry(group).or_default();
                *count = count.saturating_add(job.tasks_waiting().max(1));
            }
        }
        changes
    }

    /// Gives free places to waiting jobs and takes them from jobs beyond a limit.
    pub(crate) fn settle_accrual(&mut self, at: Time) {
        for (id, since) in self.accrual_changes(at) {
            self.change_job(at, id, |job, _| job.accrue = Some(since));
        }
    }
}
