//! Limits on the number of pending jobs whose age priority grows (`GrpJobsAccrue`, `MaxJobsAccrue`).
//!
//! A job beyond a limit has the accrue time [`NOT_ACCRUING`]. Its age counts from the moment that it
//! gets a place, in order of submission. An array task with a place has a record of its own.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_conf::associations::Limits;

use super::accrual_index::{AccrualIndex, Status};
use crate::cluster::apply::{Context, Events};
use crate::sentinels::NOT_ACCRUING;
use crate::{CLUSTER_VERSION_LIMITS, Cluster, Job, Start, enforce, legacy, priority_flags};

/// Array tasks that one command gives a place and a record of their own; the rest follow later.
const SPLITS_MAX: u32 = 1_000;

/// Split tasks below this index are queued in its order, a microsecond apart; the others by job ID.
const ORDERED_TASKS_MAX: u32 = 1_000;

/// A set of jobs that share a limit. Associations and QOS are given by index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group<'a> {
    Qos(usize),
    Account(usize, Option<&'a str>),
    User(usize, u32),
    Association(usize),
}

/// The places that are taken in each group.
#[derive(Default)]
pub(crate) struct Taken<'a>(BTreeMap<Group<'a>, u32>);

impl<'a> Taken<'a> {
    pub(crate) fn of(&self, group: &Group<'a>) -> u32 {
        self.0.get(group).copied().unwrap_or(0)
    }

    pub(crate) fn add(&mut self, groups: &[(Group<'a>, Option<u32>)], places: u32) {
        for (group, _) in groups {
            let count = self.0.entry(*group).or_default();
            *count = count.saturating_add(places);
        }
    }
}

/// Free places for the tasks of array records.
type Places = BTreeMap<JobId, u32>;

/// A change that the limits require of a job record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// It gains or loses its place.
    Since(Time),
    /// This many of its array tasks get a place.
    Split(u32),
}

pub(crate) fn limits_accrual(limits: &Limits) -> bool {
    limits
        .grp_jobs_accrue
        .or(limits.max_jobs_accrue)
        .or(limits.max_jobs_accrue_per_account)
        .is_some()
}

impl Job {
    /// The submit time that orders the queue. The record with an array's own ID has its last tasks,
    /// so it follows the tasks that were split off, although their IDs are higher.
    /// Those are ordered by their indices.
    pub fn queued_at(&self) -> Time {
        let own = self.array.as_ref().filter(|array| array.job == self.id);
        let is_behind = self.restarts > 0 || self.accrue == Some(NOT_ACCRUING);
        let is_last = own.is_some_and(|it| it.task.is_some() || is_behind);
        let split = self.array.as_ref().filter(|_| own.is_none() && self.restarts == 0);
        let lead =
            split.map_or(0, |it| ORDERED_TASKS_MAX.saturating_sub(it.task.unwrap_or(0)).max(1));
        Time::from_micros(self.submit.micros().saturating_add(i64::from(is_last) - i64::from(lead)))
    }

    /// The time from which the job's age counts; `None` while a limit keeps it from accruing.
    pub fn accrues_since(&self) -> Option<Time> {
        self.accrue.or(self.eligible).filter(|since| *since != NOT_ACCRUING)
    }
}

impl Cluster {
    /// Whether any enforced limit concerns accrual.
    pub(crate) fn limits_accrual(&self) -> bool {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::limits_accrual(self);
        }
        let rules = self.settings.priority.as_ref();
        let always = rules.is_some_and(|rules| rules.has(priority_flags::ACCRUE_ALWAYS));
        self.index.directory.limits_accrual
            && !always
            && self.settings.accounting.enforce & enforce::LIMITS != 0
    }

    /// The groups that a job counts in, with their limits. Those of a QOS override the association's.
    fn accrual_groups<'a>(&self, job: &'a Job) -> Vec<(Group<'a>, Option<u32>)> {
        let own = self.qos_all().iter().position(|qos| job.spec.qos.as_ref() == Some(&qos.name));
        self.groups_under(job, own.as_slice())
    }

    pub(crate) fn groups_under<'a>(
        &self,
        job: &'a Job,
        qos: &[usize],
    ) -> Vec<(Group<'a>, Option<u32>)> {
        let mut groups = Vec::new();
        for &at in qos {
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

    /// The changes that the limits require at `now`.
    pub(crate) fn accrual_plan(&self, now: Time) -> Vec<(JobId, Change)> {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::accrual_plan(self, now);
        }
        if !self.limits_accrual() {
            let waiting = self.pending().filter(|job| Status::of(job) == Status::Waiting);
            let change = |job: &Job| (job.id, Change::Since(unlimited_since(job, now)));
            return waiting.map(change).collect();
        }
        match &self.index.accrual {
            Some(index) => self.plan_from_index(index, now),
            None => self.plan_from_queue(now),
        }
    }

    /// Plans from all eligible jobs.
    pub(super) fn plan_from_queue(&self, now: Time) -> Vec<(JobId, Change)> {
        self.assign_places(self.eligible_jobs(now), Taken::default(), now)
    }

    pub(crate) fn eligible_jobs(&self, now: Time) -> Vec<&Job> {
        let is_due = |job: &&Job| job.eligible.is_some_and(|since| since <= now);
        self.pending().filter(is_due).filter(|job| !job.is_blocked(now)).collect()
    }

    /// Gives the result of [`Self::plan_from_queue`], and reads only the jobs that can change.
    fn plan_from_index(&self, index: &AccrualIndex, now: Time) -> Vec<(JobId, Change)> {
        let (mut taken, mut classes) = (Taken::default(), Vec::new());
        for class in index.classes() {
            let groups = self.accrual_groups(class.representative(self));
            taken.add(&groups, class.kept_places(self, now));
            classes.push((class, groups));
        }
        let mut jobs = Vec::new();
        for (class, groups) in classes {
            let waiting = class.eligible(self, Status::Waiting, now);
            match free_places(&groups, &taken) {
                // Each waiting job takes a place while one is free, so those behind them get none.
                Some(room) => {
                    jobs.extend(class.eligible(self, Status::Provisional, now));
                    jobs.extend(waiting.take(room as usize));
                }
                // No group of this class has a limit, so its counts concern no other class.
                None => jobs.extend(waiting),
            }
        }
        self.assign_places(jobs, taken, now)
    }

    /// Gives the places that are not `taken` to eligible `jobs`.
    fn assign_places<'a>(
        &self,
        mut jobs: Vec<&'a Job>,
        mut taken: Taken<'a>,
        now: Time,
    ) -> Vec<(JobId, Change)> {
        let waits = |job: &Job| Status::of(job) == Status::Waiting;
        let keeps = |job: &Job| Status::of(job).is_kept();
        // A job that has just become eligible does not overtake those that wait for a place.
        jobs.sort_by_key(|job| (!keeps(job), job.eligible, waits(job), job.id));
        let mut changes = Vec::new();
        for job in jobs {
            flurm_base::work::tick();
            let (groups, tasks) = (self.accrual_groups(job), job.tasks_waiting().max(1));
            let room = free_places(&groups, &taken).filter(|_| !keeps(job));
            let splits = room.map_or(0, |room| room.min(job.tasks_waiting()));
            let accrues = room != Some(0) && splits == 0;
            if accrues == waits(job) {
                let since = if room.is_none() { unlimited_since(job, now) } else { now };
                changes.push((job.id, Change::Since(if accrues { since } else { NOT_ACCRUING })));
            }
            changes.extend((splits > 0).then_some((job.id, Change::Split(splits))));
            taken.add(&groups, if accrues { tasks } else { splits });
        }
        changes
    }

    /// Gives free places to waiting jobs and takes them from jobs beyond a limit. Without `events`,
    /// no array is split, and the result has the number of places for the tasks of each.
    pub(crate) fn settle_accrual(&mut self, at: Time, mut events: Option<&mut Events>) -> Places {
        let (mut splits_left, mut places) = (SPLITS_MAX, Places::new());
        for (id, change) in self.accrual_plan(at) {
            match (change, &mut events) {
                (Change::Since(since), _) => {
                    self.change_job(at, id, |job, _| job.accrue = Some(since))
                }
                (Change::Split(count), Some(events)) => {
                    let count = count.min(splits_left);
                    splits_left -= count;
                    (0..count)
                        .for_each(|_| self.split_accruing_task(&mut Context::new(at, events), id));
                }
                (Change::Split(count), None) => _ = places.insert(id, count),
            }
        }
        places
    }

    /// Settles accrual before jobs start, so that one which has never had a place shows that.
    pub(crate) fn accrue_before_starts(&mut self, at: Time, starts: &[Start]) -> Places {
        let applies = self.limits_accrual() && !starts.is_empty();
        if applies { self.settle_accrual(at, None) } else { Places::new() }
    }

    /// Gives a task that starts one of the places of its array's record, if any is left.
    pub(crate) fn take_place(&mut self, at: Time, task: JobId, places: Option<&mut u32>) {
        if let Some(left) = places.filter(|left| **left > 0) {
            *left -= 1;
            self.change_job(at, task, |job, _| job.accrue = Some(at));
        }
    }

    fn split_accruing_task(&mut self, cx: &mut Context<'_>, id: JobId) {
        let task = self.jobs[&id].array.as_ref().and_then(|array| array.undivided.first());
        if let Some(own) = task.and_then(|task| self.split_task(cx, id, task).ok()) {
            self.change_job(cx.at, own, |job, _| job.accrue = Some(cx.at));
        }
    }

    /// Makes a job that has moved to another account, QOS or partition apply for a place again.
    pub(crate) fn restart_accrual(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        if self.limits_accrual() && self.accrual_groups(job).iter().any(|(_, most)| most.is_some())
        {
            self.change_job(at, id, |job, _| job.accrue = Some(NOT_ACCRUING));
        }
    }
}

/// The accrue time of a job without any limit. The time that it has waited for a place counts too.
fn unlimited_since(job: &Job, now: Time) -> Time {
    job.eligible.unwrap_or(now)
}

/// The places that are left for a job; `None` if it has no limit. As in Slurm, only one limit counts:
/// the lowest of the QOS, or else that of the nearest association.
fn free_places<'a>(groups: &[(Group<'a>, Option<u32>)], taken: &Taken<'a>) -> Option<u32> {
    let limited = groups.iter().filter_map(|(group, most)| Some((group, (*most)?)));
    let rank = |(group, most): &(&Group<'a>, u32)| {
        if matches!(group, Group::Association(_)) { 0 } else { *most }
    };
    limited.min_by_key(rank).map(|(group, most)| most.saturating_sub(taken.of(group)))
}
