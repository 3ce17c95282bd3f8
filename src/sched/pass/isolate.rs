//! Finds the jobs that make a scheduling pass panic, and schedules the others.
//!
//! A job is blamed only if the panic goes away when a plain job takes its place. A fault that would
//! strike any job therefore holds none.

use std::cell::Cell;
use std::sync::Arc;

use flurm_base::panics::{Panic, contain};
use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{Cluster, Job, JobSpec, Limit, LimitUsage, PriorityCalculator, job_spec};

use crate::pass::plan::{Plan, plan_tracked};
use crate::snapshot::build::{job_view, schedulable};
use crate::{JobView, Policy, Snapshot};

/// Maximum number of jobs that one call of [`plan_isolating`] blames; each costs further passes.
pub(crate) const CULPRITS_MAX: usize = 16;

/// The accounting limits and the policy of a pass.
type Rules<'r, 'l> = (&'r Option<LimitUsage<'l>>, &'r Policy);

/// A pending job on which the scheduler panics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Culprit {
    /// The job.
    pub job: JobId,
    /// Its pending attempt.
    pub attempt: AttemptId,
    /// The panic.
    pub panic: Panic,
}

/// Returns the pending jobs on which [`Snapshot::of`] panics.
pub fn snapshot_culprits(cluster: &Cluster, now: Time) -> Vec<Culprit> {
    let Ok(calculator) = contain(|| PriorityCalculator::new(cluster, now)) else {
        return Vec::new();
    };
    let copy = |job: &Job| contain(|| drop(job_view(cluster, &calculator, job, now)));
    let culprit = |job: &Job| {
        let panic = copy(job).err()?;
        let (spec, time_limit) = (plain_spec(&job.spec), Limit::Max(1));
        copy(&Job { spec, time_limit, depends: None, array: None, ..job.clone() }).ok()?;
        Some(Culprit { job: job.id, attempt: job.attempt, panic })
    };
    schedulable(cluster).filter_map(culprit).collect()
}

/// Like [`crate::plan_within`], but removes the jobs that make the pass panic from `snapshot` and
/// returns them. The plan is an error if no job explains a panic, or if more jobs are to blame than
/// one call examines.
pub fn plan_isolating(
    snapshot: &mut Snapshot,
    ledger: &Option<LimitUsage<'_>>,
    policy: &Policy,
) -> (Result<Plan, Panic>, Vec<Culprit>) {
    let rules = (ledger, policy);
    let mut culprits = Vec::new();
    loop {
        let (panic, current) = match try_pass(snapshot, rules) {
            Ok(plan) => return (Ok(plan), culprits),
            Err(failure) => failure,
        };
        if culprits.len() == CULPRITS_MAX {
            return (Err(panic), culprits);
        }
        let suspect = snapshot.pending.iter().position(|job| Some(job.id) == current);
        let cause = suspect.filter(|at| causes_panic(snapshot, *at, rules));
        let Some(at) = cause.or_else(|| bisect(snapshot.clone(), rules)) else {
            return (Err(panic), culprits);
        };
        let job = snapshot.pending.remove(at);
        culprits.push(Culprit { job: job.id, attempt: job.attempt, panic });
    }
}

/// Runs a pass. A panic comes with the job that was being considered, if any.
fn try_pass(
    snapshot: &Snapshot,
    (ledger, policy): Rules<'_, '_>,
) -> Result<Plan, (Panic, Option<JobId>)> {
    let current = Cell::new(None);
    let plan = contain(|| plan_tracked(snapshot, ledger.clone(), policy, &current));
    plan.map_err(|panic| (panic, current.get()))
}

/// Returns whether the pass gets past the job at index `at` once a plain job replaces it.
fn causes_panic(snapshot: &mut Snapshot, at: usize, rules: Rules<'_, '_>) -> bool {
    let job = &snapshot.pending[at];
    let plain = JobView {
        spec: plain_spec(&job.spec),
        time_limit: Limit::Max(1),
        tasks: 1,
        tasks_startable: 1,
        het: None,
        elsewhere: Vec::new(),
        ..job.clone()
    };
    let job = std::mem::replace(&mut snapshot.pending[at], plain);
    let passes = match try_pass(snapshot, rules) {
        Ok(_) => true,
        Err((_, current)) => current.is_some_and(|other| other != job.id),
    };
    snapshot.pending[at] = job;
    passes || flurm_base::planted::is("sched_blames_any_job")
}

/// Blames the last job of the shortest prefix of the queue that panics.
fn bisect(mut snapshot: Snapshot, rules: Rules<'_, '_>) -> Option<usize> {
    let all = std::mem::take(&mut snapshot.pending);
    try_pass(&snapshot, rules).ok()?;
    let (mut good, mut bad) = (0, all.len());
    while good + 1 < bad {
        let middle = good.midpoint(bad);
        snapshot.pending = all[..middle].to_vec();
        match try_pass(&snapshot, rules) {
            Ok(_) => good = middle,
            Err(_) => bad = middle,
        }
    }
    snapshot.pending = all[..bad].to_vec();
    bad.checked_sub(1).filter(|at| causes_panic(&mut snapshot, *at, rules))
}

/// A request for one CPU by the same user.
fn plain_spec(spec: &JobSpec) -> Arc<JobSpec> {
    Arc::new(job_spec! {
        uid: spec.uid,
        gid: spec.gid,
        user_name: spec.user_name.clone(),
        account: spec.account.clone(),
        qos: spec.qos.clone(),
        partitions: spec.partitions.clone(),
        ..JobSpec::default()
    })
}

#[cfg(test)]
mod tests {
    use flurm_base::panics::{ANY_JOB, Place, inject, reset};

    use super::*;
    use crate::test_support::{add_job, cluster};

    /// Schedules one-CPU jobs with the given names. Returns the started and the blamed job IDs.
    fn outcome(place: Place, injected: &str, names: &[&str]) -> (Option<Vec<u32>>, Vec<u32>) {
        let mut snapshot = cluster(&[64]);
        for name in names {
            add_job(&mut snapshot, 1, |_, spec| spec.name = (*name).to_owned());
        }
        reset(true);
        inject(place, injected);
        let (plan, culprits) = plan_isolating(&mut snapshot, &None, &Policy::default());
        reset(false);
        let started = plan.ok().map(|plan| plan.starts.iter().map(|start| start.job.0).collect());
        (started, culprits.iter().map(|culprit| culprit.job.0).collect())
    }

    #[test]
    fn jobs_that_panic_are_blamed_and_the_others_start() {
        for place in [Place::Placement, Place::Queue] {
            let found = outcome(place, "bad", &["bad", "a", "b", "bad", "c"]);
            assert_eq!(found, (Some(vec![2, 3, 5]), vec![1, 4]), "{place:?}");
        }
    }

    #[test]
    fn a_panic_on_every_job_blames_none() {
        for place in [Place::Placement, Place::Queue] {
            assert_eq!(outcome(place, ANY_JOB, &["a", "b", "c"]), (None, vec![]), "{place:?}");
        }
    }

    #[test]
    fn one_call_blames_a_bounded_number_of_jobs() {
        let (started, cause) = outcome(Place::Placement, "bad", &["bad"; CULPRITS_MAX + 1]);
        assert_eq!((started, cause.len()), (None, CULPRITS_MAX));
    }
}
