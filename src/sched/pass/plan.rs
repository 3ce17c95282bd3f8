//! Entry point and result of a scheduling pass.
//!
//! Jobs are considered by partition tier, then priority, then age. A job pending for a reason other
//! than busy resources (a hold, its begin time, a limit, unavailable nodes) blocks no other job.
//!
//! With backfill, a job that does not fit is booked into the earliest interval that fits it. Later
//! jobs start only if they disturb no booking, so the top job is never delayed. With
//! `sched/builtin`, such a job blocks its partition and all nodes that it could use.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use flurm_model::{Chosen, Command, LimitUsage, NodeName, Operation, Reason, Start};

use crate::pass::queue::{Entry, queue};
use crate::pass::state::Pass;
use crate::preempt::victims::Preempt;
use crate::{JobView, PartitionView, Policy, Snapshot};

/// A job's pending reason, with details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The job.
    pub job: JobId,
    /// Slurm's reason.
    pub reason: Reason,
    /// Description of the missing resources; empty if the reason suffices.
    pub text: String,
    /// Whether the reason differs from the job's recorded one.
    pub is_news: bool,
}

/// Expected start of a pending job, assuming that every job runs to its time limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedStart {
    /// Expected start time.
    pub start: Time,
    /// Expected nodes, in configuration order.
    pub nodes: Vec<NodeName>,
}

/// Result of one scheduling pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Jobs to start, in order.
    pub starts: Vec<Start>,
    /// Reasons of the jobs that stay pending.
    pub waiting: Vec<Explanation>,
    /// Expected starts of the jobs with a backfill booking.
    pub planned: BTreeMap<JobId, PlannedStart>,
    /// Preemption to commit; the rest of the queue is left to the next pass.
    pub preempt: Option<Preempt>,
    /// Deadline for the next pass: a job becomes preemptable, or `CompleteWait` or a `--switches`
    /// wait expires.
    pub again_at: Option<Time>,
    /// Jobs waiting for resources that are already being released.
    pub awaited: BTreeSet<JobId>,
}

impl Plan {
    /// Returns the `Schedule` command, or `None` if no job starts and no reason changed.
    pub fn command(&self, at: Time) -> Option<Command> {
        let news = self.waiting.iter().filter(|why| why.is_news);
        let reasons: Vec<_> = news.map(|why| (why.job, why.reason)).take(REASONS_MAX).collect();
        if self.starts.is_empty() && reasons.is_empty() {
            return None;
        }
        Some(Operation::schedule(self.starts.clone(), reasons).at(at))
    }

    /// Returns the `Preempt` command, if the pass chose victims.
    pub fn preempt_command(&self, at: Time) -> Option<Command> {
        let Preempt { job, attempt, partition, victims } = self.preempt.clone()?;
        Some(Operation::Preempt { job, attempt, partition, victims }.at(at))
    }
}

/// Builds the command for `starts`, with the cores and devices in `selected` if there are any.
pub fn schedule_command(
    at: Time,
    starts: Vec<Start>,
    selected: Vec<Vec<Chosen>>,
    reasons: Vec<(JobId, Reason)>,
) -> Command {
    Operation::Schedule { starts, reasons, selected, submission: None }.at(at)
}

/// Maximum starts per pass, so that the command fits one log entry. The next pass continues.
pub const STARTS_MAX: usize = 1_000;
/// Maximum changed reasons per command; the next pass reports the rest.
pub const REASONS_MAX: usize = 10_000;

/// Runs one pass, ignoring association and QOS limits.
pub fn plan(snapshot: &Snapshot) -> Plan {
    plan_within(snapshot, None)
}

/// Runs one pass, enforcing the association and QOS limits in `ledger`.
pub fn plan_within(snapshot: &Snapshot, ledger: Option<LimitUsage<'_>>) -> Plan {
    plan_under(snapshot, ledger, &Policy::default())
}

/// Like [`plan_within`], under the leader's `policy`.
pub fn plan_under(snapshot: &Snapshot, ledger: Option<LimitUsage<'_>>, policy: &Policy) -> Plan {
    plan_tracked(snapshot, ledger, policy, &Cell::new(None))
}

/// Runs one pass, keeping the job under consideration in `current`.
pub(crate) fn plan_tracked(
    snapshot: &Snapshot,
    ledger: Option<LimitUsage<'_>>,
    policy: &Policy,
    current: &Cell<Option<JobId>>,
) -> Plan {
    let mut pass = Pass::new(snapshot, ledger, policy);
    pass.walk(|pass, job, partition| {
        current.set(Some(job.id));
        pass.visit(job, partition);
    });
    current.set(None);
    pass.finish()
}

impl<'a> Pass<'a> {
    /// Calls `each` for the entries of the queue, until the pass has to end.
    pub(super) fn walk(&mut self, mut each: impl FnMut(&mut Self, &'a JobView, &'a PartitionView)) {
        let queue = queue(self.snapshot);
        // A head pass does not see enough of the queue to reorder it.
        if self.policy.learns_run_times && self.backfill.is_some() && self.hints.is_none() {
            self.walk_by_prediction(&queue, &mut each);
        } else {
            self.walk_in_order(&queue, true, &mut each);
        }
    }

    /// Returns whether the pass goes on. `is_end` tells that no entries follow these.
    pub(super) fn walk_in_order(
        &mut self,
        entries: &[Entry<'a>],
        is_end: bool,
        each: &mut impl FnMut(&mut Self, &'a JobView, &'a PartitionView),
    ) -> bool {
        match is_end && self.ends_early {
            true => self.walk_to_last_start(entries, each),
            false => entries.iter().all(|entry| self.step(*entry, each)),
        }
    }

    /// Calls `each` for one entry, and returns whether the pass goes on.
    pub(super) fn step(
        &mut self,
        (job, partition): Entry<'a>,
        each: &mut impl FnMut(&mut Self, &'a JobView, &'a PartitionView),
    ) -> bool {
        flurm_base::work::tick();
        if self.may_start_more() {
            match self.budget.admit(job.spec.uid) {
                Some(part) => {
                    each(self, job, partition);
                    self.budget.charge(job.spec.uid, part);
                }
                None if self.ineligible(job).is_some() => each(self, job, partition),
                None => self.skip(job, partition),
            }
            // Later jobs must not take the victims' resources, and free capacity is unknown after a
            // start over suspended jobs. The next pass has accurate state for both.
            if self.preempt.is_none() && !self.starts_on_suspended {
                return true;
            }
        }
        self.is_cut = true;
        false
    }

    pub(super) fn may_start_more(&self) -> bool {
        self.starts.len() < STARTS_MAX && !self.budget.is_spent_on_starts()
    }

    /// Leaves an entry to a later pass, because its user's allowance of work is spent.
    fn skip(&mut self, job: &JobView, partition: &'a PartitionView) {
        flurm_base::sometimes!("a pass reached its work limit for a user");
        if self.hints.is_some() {
            self.halt(partition);
        } else if self.predicted.is_none() {
            let reason = if job.reason == Reason::None { Reason::Priority } else { job.reason };
            self.explain(job, reason, String::new());
        }
    }

    /// Decides one entry of the queue.
    pub(super) fn visit(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        if let Some(predicted) = self.predicted {
            self.start_by_prediction((job, partition), predicted);
        } else if job.het.is_some() && !flurm_base::planted::is("model_starts_components_apart") {
            self.consider_hetjob(job);
        } else {
            self.consider(job, partition);
        }
    }
}
