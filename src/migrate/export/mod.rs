//! Brings slurmctld's saved jobs up to date with FLURM's state, for the way back.
//!
//! The result has the jobs that slurmctld knew and that are still pending. Finished jobs are left
//! out where possible, because slurmctld sends each one's end to the accounting storage again.

mod dependencies;
mod job;
mod losses;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use flurm_model::{Cluster, DependencyKind, DependencyState, Job, JobBase, JobFlags};
use flurm_wire::UnixTime;
use flurm_wire::token::sluid_text;

use crate::import::Findings;
use crate::slurm_state::{self, Header, JobState, JobStateRecord, TriggerState};

/// slurm.h.
const TRIGGER_RES_TYPE_JOB: u16 = 1;
/// The status with which slurmctld counts an array task that did not complete.
const UNSUCCESSFUL: u32 = 9;

/// The result of [`convert`].
#[derive(Debug)]
pub struct Exported {
    /// The new contents of `job_state`.
    pub job_state: Vec<u8>,
    /// The number of pending jobs and array tasks in it.
    pub pending: u64,
    /// The losses and changes that going back causes.
    pub findings: Findings,
    /// The ID and the SLUID of each job in `job_state`, as a trigger names them.
    names: BTreeSet<String>,
}

impl Exported {
    /// Returns the new contents of `trigger_state`: the `saved` triggers, without those of jobs
    /// that are left out. slurmctld would not start with them.
    pub fn trigger_state(&self, saved: &TriggerState) -> Vec<u8> {
        let kept = saved.triggers.iter().filter(|trigger| {
            let job = trigger.res_id.as_ref().filter(|_| trigger.res_type == TRIGGER_RES_TYPE_JOB);
            job.is_none_or(|name| self.names.contains(name))
        });
        slurm_state::write_triggers(saved.header, kept)
    }
}

/// Updates the `saved` jobs from `cluster`, as of time `at`. `imported` is the conversion of
/// Slurm's files, against which other changes are found.
pub fn convert(saved: &JobState, imported: &Cluster, cluster: &Cluster, at: Time) -> Exported {
    let records: BTreeMap<u32, &JobStateRecord> =
        saved.jobs.iter().map(|record| (record.job_id, record)).collect();
    // An array task that FLURM has split off starts from the record of its array.
    let template = |job: &Job| {
        let of_array = || records.get(&job.array.as_ref()?.job.0);
        let found = records.get(&job.id.0).or_else(of_array).copied();
        found.filter(|record| record.user_id == job.spec.uid && record.details.is_some())
    };
    let mut findings = Findings::default();
    let mut kept: BTreeMap<JobId, (&Job, &JobStateRecord)> = BTreeMap::new();
    for job in cluster.jobs().filter(|job| !job.is_finished()) {
        match (template(job), is_waiting(job)) {
            (Some(record), true) => _ = kept.insert(job.id, (job, record)),
            (_, false) => findings.lost(
                losses::subject(job),
                "it holds nodes, and slurmctld would kill it; let it finish or cancel it",
            ),
            (None, true) => findings.lost(
                losses::subject(job),
                "it was submitted to FLURM; cancel it, so that its accounting record ends, and \
                 have it submitted again",
            ),
        }
    }
    let pending = kept.values().map(|(job, _)| u64::from(job.tasks_waiting().max(1))).sum();
    let needed = needed_finished(cluster, kept.values().map(|(job, _)| *job));
    kept.extend(needed.into_iter().filter_map(|job| Some((job.id, (job, template(job)?)))));
    let ids: BTreeSet<JobId> = kept.keys().copied().collect();
    let failed = arrays_with_failure(cluster);
    let mut jobs = Vec::new();
    for (job, template) in kept.into_values() {
        let mut record = job::record(saved.header.release, template, job, at);
        if let Some(array) = record.array_recs.as_mut().filter(|_| failed.contains(&job.id)) {
            array.max_exit_code = array.max_exit_code.max(UNSUCCESSFUL);
            array.tot_comp_tasks = array.tot_comp_tasks.max(1);
        }
        if is_waiting(job) {
            dependencies::update(&mut record, job, (cluster, &ids), &mut findings);
            losses::of_job(imported.job(JobId(template.job_id)), job, &mut findings);
        }
        jobs.push(record);
    }
    losses::of_site(imported, cluster, &mut findings);
    let names = jobs.iter().flat_map(|it| [it.job_id.to_string(), sluid_text(it.step_id.sluid)]);
    let names = names.collect();
    let state = JobState {
        header: Header { saved: UnixTime(at.secs()), ..saved.header },
        job_id_sequence: cluster.job_id_next(),
        bf_when_last_cycle: saved.bf_when_last_cycle,
        jobs,
    };
    Exported { job_state: slurm_state::write_idle_jobs(&state), pending, findings, names }
}

fn is_waiting(job: &Job) -> bool {
    job.base == JobBase::Pending && !job.flags.has(JobFlags::COMPLETING)
}

/// The arrays with an unsuccessful task, on which a later `afterok` must fail.
fn arrays_with_failure(cluster: &Cluster) -> BTreeSet<JobId> {
    let has_failed = |job: &&Job| {
        job.is_finished() && job.base != JobBase::Completed || cluster.has_lost_task(job.id)
    };
    cluster.jobs().filter(has_failed).filter_map(|job| Some(job.array.as_ref()?.job)).collect()
}

/// The finished jobs that slurmctld needs for the `waiting` ones: the record with an array's ID,
/// without which it deletes the array's script, and the tasks that an `aftercorr` refers to.
fn needed_finished<'a>(
    cluster: &'a Cluster,
    waiting: impl Iterator<Item = &'a Job>,
) -> Vec<&'a Job> {
    let (mut arrays, mut correlated) = (BTreeSet::new(), BTreeSet::new());
    for job in waiting {
        arrays.extend(job.array.as_ref().map(|array| array.job));
        let conditions = job.depends.iter().flat_map(|depends| &depends.list);
        let open = conditions.filter(|one| one.state == DependencyState::Waits);
        correlated.extend(open.filter(|it| it.kind == DependencyKind::AfterCorr).map(|it| it.job));
    }
    let is_needed = |job: &&Job| {
        arrays.contains(&job.id)
            || job.array.as_ref().is_some_and(|it| correlated.contains(&it.job))
    };
    cluster.jobs().filter(|job| job.is_finished()).filter(is_needed).collect()
}
