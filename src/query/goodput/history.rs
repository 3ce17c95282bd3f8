//! Reduces accounting records to what a report needs.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;
use flurm_base::slurm::job_state;
use flurm_model::{JobBase, JobFlags};
use flurm_wire::dbd::{JobCond, JobRecord, StepRecord, Tres};
use flurm_wire::{BATCH_STEP, EXTERN_STEP, NO_VAL, UnixTime};

use crate::dashboard::{is_gres, record_id, tres_count};
use crate::inspect::shortened;

/// The greatest number of attempts in a report, and of their nodes together.
const ATTEMPTS_MAX: usize = 1_000_000;
const PLACES_MAX: usize = 5_000_000;
/// slurmdb.h: `JOBCOND_FLAG_DUP`, `JOBCOND_FLAG_NO_STEP` and `JOBCOND_FLAG_NO_TRUNC`.
const DUPLICATES: u32 = 1 << 0;
const NO_STEPS: u32 = 1 << 1;
const NO_TRUNCATION: u32 = 1 << 2;

/// The period has more attempts than a report takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge;

/// Selects the attempts that ended from `start` to `end`.
pub fn ended_query(cluster: &str, start: i64, end: i64) -> JobCond {
    let ends = JobBase::Completed.number()..=JobBase::OutOfMemory.number();
    let states = ends.chain([JobFlags::REQUEUE, JobFlags::RESIZING]);
    JobCond {
        cluster_list: Some(vec![cluster.to_owned()]),
        flags: DUPLICATES | NO_TRUNCATION,
        state_list: Some(states.map(|state| state.to_string()).collect()),
        usage_start: UnixTime(start),
        usage_end: UnixTime(end),
        ..JobCond::default()
    }
}

/// Selects the attempts that run at `now`. Their steps have no usage yet.
pub fn running_query(cluster: &str, now: i64) -> JobCond {
    JobCond {
        flags: DUPLICATES | NO_TRUNCATION | NO_STEPS,
        state_list: Some(vec![JobBase::Running.number().to_string()]),
        ..ended_query(cluster, now, now)
    }
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It runs, completed, reached its time limit or was cancelled.
    Work,
    /// A node failed; `None` if the record does not say which.
    NodeFailure(Option<u32>),
    /// The script failed, for which a node may or may not be to blame.
    Failure,
    OutOfMemory,
    Preempted,
    /// It was requeued on request.
    Requeued,
}

/// One attempt. Names are positions in the [`History`]'s tables.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Attempt {
    pub(super) job: u32,
    pub(super) account: u32,
    pub(super) uid: u32,
    pub(super) nodes: Vec<u32>,
    pub(super) end: i64,
    /// The time for which it ran in the period.
    pub(super) seconds: f64,
    /// The part of that before the first step, if it is a restart.
    pub(super) startup_s: f64,
    pub(super) gpus: f64,
    /// The mean utilization of its GPUs, from 0 to 1, if it was measured.
    pub(super) gpu_load: Option<f64>,
    pub(super) outcome: Outcome,
}

/// Distinct names, numbered from 0.
#[derive(Debug, Default)]
pub(super) struct Names(pub(super) BTreeMap<String, u32>);

impl Names {
    pub(super) fn number(&mut self, name: String) -> u32 {
        let next = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        *self.0.entry(name).or_insert(next)
    }
}

/// The attempts of a period.
#[derive(Debug, Default)]
pub struct History {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) attempts: Vec<Attempt>,
    pub(super) jobs: Names,
    pub(super) accounts: Names,
    pub(super) nodes: Names,
    /// The IDs of `gres/gpu` and `gres/gpuutil`.
    gpu: [Option<u32>; 2],
    /// The job ID and submit time of the records so far.
    seen: BTreeSet<(u32, i64)>,
    places: usize,
}

impl History {
    /// An empty history from `start` to `end`. `tres` are those of the storage.
    pub fn new(start: i64, end: i64, tres: &[Tres]) -> Self {
        let id_of = |name| tres.iter().find(|it| is_gres(it, name)).map(|it| it.id);
        Self { start, end, gpu: ["gpu", "gpuutil"].map(id_of), ..Self::default() }
    }

    /// Adds the records that have had nodes in the period, and that are new.
    ///
    /// # Errors
    /// There are too many.
    pub fn add(&mut self, records: &[JobRecord]) -> Result<(), TooLarge> {
        for record in records.iter().filter(|it| it.alloc_nodes > 0 && it.start.0 > 0) {
            let Ok(hosts) = Hostlist::parse(record.nodes.as_deref().unwrap_or_default()) else {
                continue;
            };
            if hosts.is_empty() || !self.seen.insert((record.jobid, record.submit.0)) {
                continue;
            }
            self.places = self.places.saturating_add(hosts.len());
            if self.attempts.len() >= ATTEMPTS_MAX || self.places > PLACES_MAX {
                return Err(TooLarge);
            }
            let attempt = self.attempt(record, &hosts);
            self.attempts.push(attempt);
        }
        Ok(())
    }

    fn attempt(&mut self, record: &JobRecord, hosts: &Hostlist) -> Attempt {
        let start = record.start.0.max(self.start);
        let end = if record.end.0 > 0 { record.end.0.min(self.end) } else { self.end };
        let seconds = end.saturating_sub(start).max(0) as f64;
        let is_own =
            |step: &&StepRecord| ![BATCH_STEP, EXTERN_STEP].contains(&step.step_id.step_id);
        let first_step = record.steps.iter().filter(is_own).map(|step| step.start.0).min();
        let startup_s =
            first_step.filter(|_| record.restart_cnt > 0).map_or(0, |at| at.saturating_sub(start));
        let gpus = self.gpu[0].and_then(|id| tres_count(record.tres_alloc_str.as_deref(), id));
        let gpus = gpus.unwrap_or(0) as f64;
        let nodes = hosts.iter().map(|name| self.nodes.number(name)).collect();
        let failed = record.failed_node.as_ref().filter(|name| hosts.contains(name));
        Attempt {
            job: self.jobs.number(record_id(record)),
            account: self.accounts.number(shortened(record.account.as_deref().unwrap_or_default())),
            uid: record.uid,
            nodes,
            end,
            seconds,
            startup_s: (startup_s as f64).clamp(0.0, seconds),
            gpus,
            gpu_load: self.gpu[1].and_then(|id| gpu_load(record, id, gpus)),
            outcome: outcome(record, failed.map(|name| self.nodes.number(name.clone()))),
        }
    }
}

/// A step's `gres/gpuutil` is its peak, so this overrates the load and underrates idle time.
fn gpu_load(record: &JobRecord, id: u32, gpus: f64) -> Option<f64> {
    let busy = |step: &StepRecord| {
        let percent = tres_count(step.stats.tres_usage_in_tot.as_deref(), id)?;
        Some(percent as f64 / 100.0 * f64::from(step.elapsed))
    };
    let whole = gpus * f64::from(record.elapsed);
    let busy = record.steps.iter().filter_map(busy).reduce(|sum, more| sum + more);
    busy.filter(|_| whole > 0.0).map(|busy| (busy / whole).min(1.0))
}

fn outcome(record: &JobRecord, failed_node: Option<u32>) -> Outcome {
    let is = |base: JobBase| record.state & job_state::BASE == base.number();
    let has_error = record.exitcode != NO_VAL && record.exitcode >> 8 & 0xff != 0;
    match record.state & JobFlags::REQUEUE != 0 {
        _ if failed_node.is_some() || is(JobBase::NodeFail) || is(JobBase::BootFail) => {
            Outcome::NodeFailure(failed_node)
        }
        _ if is(JobBase::Preempted) => Outcome::Preempted,
        _ if is(JobBase::OutOfMemory) => Outcome::OutOfMemory,
        _ if is(JobBase::Failed) => Outcome::Failure,
        true if has_error => Outcome::Failure,
        true => Outcome::Requeued,
        false => Outcome::Work,
    }
}
