//! The successive states of each job.

use std::collections::BTreeMap;

use super::{Moment, NEVER};
use crate::site::Amount;
use crate::world::Nanos;
use crate::world::evidence::{Commit, JobStatus, Share};

/// Job states and flags (slurm.h, `JOB_*`).
pub(crate) mod job_state {
    pub(crate) const PENDING: u32 = 0;
    pub(crate) const RUNNING: u32 = 1;
    pub(crate) const SUSPENDED: u32 = 2;
    pub(crate) const COMPLETED: u32 = 3;
    pub(crate) const CANCELLED: u32 = 4;
    pub(crate) const FAILED: u32 = 5;
    pub(crate) const TIMEOUT: u32 = 6;
    pub(crate) const PREEMPTED: u32 = 8;
    pub(crate) const DEADLINE: u32 = 10;
    pub(crate) const SPECIAL_EXIT: u32 = 1 << 12;
    pub(crate) const COMPLETING: u32 = 1 << 15;
}

impl Share {
    pub(crate) fn amount(&self) -> Amount {
        [self.cpus, self.memory_mib, self.gpus]
    }
}

impl JobStatus {
    pub(crate) fn base(&self) -> u32 {
        self.state & 0xff
    }

    /// Whether it is running or suspended.
    pub(crate) fn is_active(&self) -> bool {
        matches!(self.base(), job_state::RUNNING | job_state::SUSPENDED)
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.base() >= job_state::COMPLETED
    }

    pub(crate) fn is_completing(&self) -> bool {
        self.state & job_state::COMPLETING != 0
    }

    pub(crate) fn allocated(&self) -> Amount {
        [0, 1, 2].map(|tres| self.shares.iter().map(|share| share.amount()[tres]).sum())
    }

    pub(crate) fn nodes(&self) -> Vec<usize> {
        let mut nodes: Vec<usize> = self.shares.iter().map(|share| share.node).collect();
        nodes.sort_unstable();
        nodes
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'h> {
    pub(crate) job: u32,
    pub(crate) index: usize,
    pub(crate) commit: &'h Commit,
    /// `None` at the submission. For a new array task, the record that it was split from.
    pub(crate) before: Option<&'h JobStatus>,
    pub(crate) after: &'h JobStatus,
}

impl Change<'_> {
    pub(crate) fn is_start(&self) -> bool {
        self.after.is_active() && !self.before.is_some_and(JobStatus::is_active)
    }

    /// The moment just before it.
    pub(crate) fn moment(&self) -> Moment {
        Moment { commits: self.index, now: self.commit.at }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Timeline<'h> {
    pub(crate) changes: Vec<Change<'h>>,
    /// The index of the commit that purged the job.
    pub(crate) purged: Option<usize>,
}

/// One attempt, from its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run<'t, 'h> {
    /// The changes after which it is running or suspended.
    pub(crate) active: &'t [Change<'h>],
    pub(crate) end: Option<&'t Change<'h>>,
}

impl<'h> Timeline<'h> {
    pub(crate) fn until(&self, at: Moment) -> &[Change<'h>] {
        &self.changes[..self.changes.partition_point(|change| change.index < at.commits)]
    }

    pub(crate) fn at(&self, at: Moment) -> Option<&'h JobStatus> {
        let is_listed = self.purged.is_none_or(|index| at.commits <= index);
        self.until(at).last().filter(|_| is_listed).map(|change| change.after)
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = Run<'_, 'h>> {
        (0..self.changes.len()).filter(|first| self.changes[*first].is_start()).map(|first| {
            let rest = &self.changes[first..];
            let count = rest.iter().take_while(|change| change.after.is_active()).count();
            Run { active: &rest[..count], end: rest.get(count) }
        })
    }

    /// The last run that had started.
    pub(crate) fn run_at(&self, at: Moment) -> Option<Run<'_, 'h>> {
        self.runs().take_while(|run| run.start().index < at.commits).last()
    }
}

impl<'h> Run<'_, 'h> {
    pub(crate) fn start(&self) -> &Change<'h> {
        &self.active[0]
    }

    /// Its status before its end.
    pub(crate) fn last(&self) -> &'h JobStatus {
        self.active[self.active.len() - 1].after
    }

    pub(crate) fn ended(&self) -> Nanos {
        self.end.map_or(NEVER, |end| end.commit.at)
    }

    /// The number of times that it was suspended.
    pub(crate) fn suspensions(&self) -> u64 {
        let phases = self.active.chunk_by(|a, b| a.after.base() == b.after.base());
        phases.filter(|phase| phase[0].after.base() == job_state::SUSPENDED).count() as u64
    }

    /// Its run time up to `now`, without suspensions.
    pub(crate) fn elapsed(&self, now: Nanos) -> Nanos {
        let (mut sum, mut since) = (0, None);
        for change in self.active.iter().chain(self.end) {
            let at = change.commit.decided.min(now);
            if change.after.base() == job_state::RUNNING {
                since.get_or_insert(at);
            } else if let Some(since) = since.take() {
                sum += at.saturating_sub(since);
            }
        }
        sum + since.map_or(0, |since| now - since)
    }
}

pub(super) fn of(commits: &[Commit]) -> BTreeMap<u32, Timeline<'_>> {
    let mut jobs: BTreeMap<u32, Timeline<'_>> = BTreeMap::new();
    for (index, commit) in commits.iter().enumerate() {
        for (job, status) in &commit.jobs {
            let Some(after) = status else {
                jobs.entry(*job).and_modify(|timeline| timeline.purged = Some(index));
                continue;
            };
            let earlier = |id| jobs.get(id)?.at(Moment { commits: index, now: commit.at });
            if earlier(job) != Some(after) {
                let before = earlier(job).or_else(|| earlier(&after.submission));
                let change = Change { job: *job, index, commit, before, after };
                jobs.entry(*job).or_default().changes.push(change);
            }
        }
    }
    jobs
}
