//! Decisions of one pass over the waiting jobs.
//!
//! Jobs are looked at by partition tier, then priority, then age. A job that waits for something
//! else than room (a hold, its begin time, a limit, nodes out of service) keeps nobody back.
//!
//! With backfill, a job that finds no room is given the earliest interval that has room for it,
//! and whatever comes later may start now if it leaves all such intervals alone: nothing delays
//! the top job. Without (`sched/builtin`), a job that finds no room blocks its partition, and no
//! later job may take a node that it could use.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use flurm_model::{Command, LimitUsage, NodeName, Reason, Start};

use crate::Snapshot;
use crate::pass::queue::queue;
use crate::pass::state::Pass;
use crate::preempt::victims::Preempt;

/// Why a job waits, in Slurm's word and in a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The job.
    pub job: JobId,
    /// Slurm's reason.
    pub reason: Reason,
    /// A sentence that names what is missing; empty where the reason says all.
    pub text: String,
    /// Whether the reason differs from what the job was last said to wait for.
    pub is_news: bool,
}

/// When and where a waiting job is expected to start if every job runs as long as it may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// The start.
    pub start: Time,
    /// The nodes, in their order.
    pub nodes: Vec<NodeName>,
}

/// What one pass decided.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Jobs to start, in order.
    pub starts: Vec<Start>,
    /// Why each of the others waits.
    pub waiting: Vec<Explanation>,
    /// When those are expected to start for whom a start was planned ahead.
    pub planned: BTreeMap<JobId, Planned>,
    /// Who makes room for whom; the rest of the queue is looked at again once they were told.
    pub preempt: Option<Preempt>,
    /// When to plan again at the latest, for jobs that may have to make room then.
    pub again_at: Option<Time>,
    /// Jobs for which room is being made.
    pub awaited: BTreeSet<JobId>,
}

impl Plan {
    /// The plan as a command; `None` when there is nothing to start and nothing new to say.
    pub fn command(&self, at: Time) -> Option<Command> {
        let news = self.waiting.iter().filter(|why| why.is_news);
        let reasons: Vec<_> = news.map(|why| (why.job, why.reason)).take(REASONS_MAX).collect();
        if self.starts.is_empty() && reasons.is_empty() {
            return None;
        }
        Some(Command::Schedule { at, starts: self.starts.clone(), reasons })
    }

    /// That jobs are to make room, as a command.
    pub fn preempt_command(&self, at: Time) -> Option<Command> {
        let Preempt { job, attempt, partition, victims } = self.preempt.clone()?;
        Some(Command::Preempt { at, job, attempt, partition, victims })
    }
}

/// Jobs that one pass starts at most: a command has to fit an entry of the log. The next pass goes
/// on from there.
pub const STARTS_MAX: usize = 1_000;
/// Reasons that one command carries at most; the others are news again in the next pass.
pub const REASONS_MAX: usize = 10_000;

/// Plans one pass without limits of accounts.
pub fn plan(snapshot: &Snapshot) -> Plan {
    plan_within(snapshot, None)
}

/// Plans one pass. `ledger` knows what accounts and qualities of service allow.
pub fn plan_within(snapshot: &Snapshot, ledger: Option<LimitUsage<'_>>) -> Plan {
    let mut pass = Pass::new(snapshot, ledger);
    for (job, partition) in queue(snapshot) {
        if pass.starts.len() >= STARTS_MAX {
            pass.is_cut = true;
            break;
        }
        if job.het.is_some() && !flurm_base::planted::is("model_starts_components_apart") {
            pass.consider_together(job);
        } else {
            pass.consider(job, partition);
        }
        if pass.preempt.is_some() || pass.stands_over {
            // Nobody may take what the victims leave: the next pass knows who is going. Nor does this one
            // know how much is left where some stand aside.
            pass.is_cut = true;
            break;
        }
    }
    pass.finish()
}
