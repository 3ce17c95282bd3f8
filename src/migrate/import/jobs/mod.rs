//! Converts jobs: their requests, states, allocations and steps.

mod admission;
mod allocation;
mod array;
mod dependencies;
mod request;
mod state;
mod steps;
#[cfg(test)]
pub(crate) mod tests;
#[cfg(test)]
mod variant_tests;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;
use flurm_base::hostlist::Hostlist;
use flurm_model::{ArrayRequest, Crontab, Het, Import, JobBase, JobKey, NodeName, Reason};
use flurm_wire::{NO_VAL64, Release};

use super::site::{Names, time};
use super::{Findings, Source};
use crate::import::findings::Loss;
use crate::slurm_state::{self, JobState, JobStateDetails, JobStateRecord, StateError, file};

/// Data that the conversion of each job needs.
struct Context<'a> {
    source: &'a dyn Source,
    release: Release,
    names: &'a Names,
    /// Positions in slurmctld's node table, which order the arrays of an allocation.
    node_ranks: BTreeMap<String, usize>,
    /// The components of each hetjob by offset.
    hetjobs: BTreeMap<u32, BTreeMap<u32, JobId>>,
    arrays: BTreeMap<u32, ArrayRequest>,
    /// The gid of each group that a partition has in `AllowGroups`.
    allowed_groups: BTreeMap<String, u32>,
}

/// A job's record with its details.
#[derive(Clone, Copy)]
struct Saved<'a> {
    job: &'a JobStateRecord,
    details: &'a JobStateDetails,
}

pub(super) fn import(
    import: &mut Import,
    source: &dyn Source,
    (state, names): (&JobState, &Names),
    findings: &mut Findings,
) -> Result<(), StateError> {
    let nodes = source.file(file::NODES).map(|bytes| slurm_state::read_nodes(&bytes));
    let nodes = nodes.transpose()?.unwrap_or_default().nodes;
    let mut hetjobs: BTreeMap<u32, BTreeMap<u32, JobId>> = BTreeMap::new();
    for job in state.jobs.iter().filter(|job| job.het_job_id != 0) {
        hetjobs.entry(job.het_job_id).or_default().insert(job.het_job_offset, JobId(job.job_id));
    }
    let context = Context {
        allowed_groups: admission::allowed_groups(import.cluster(), source, findings),
        source,
        release: state.header.release,
        names,
        node_ranks: nodes.into_iter().filter_map(|node| node.name).zip(0..).collect(),
        hetjobs,
        arrays: array::requests(&state.jobs),
    };
    let mut queue: Vec<&JobStateRecord> = state.jobs.iter().collect();
    let submitted = |job: &JobStateRecord| job.details.as_ref().map(|it| it.submit_time.0);
    queue.sort_by_key(|job| (submitted(job), array::first_id(job), job.job_id));
    for job in queue {
        if let Err(cause) = add(import, &context, job, findings) {
            match state::is_finished(job) {
                true => findings.changed(subject(job), format!("finished and left out: {cause}")),
                false => findings.lost(subject(job), cause),
            }
        }
    }
    report_broken_hetjobs(import, &context, findings);
    import_crontabs(import, source, state)
}

fn add(
    import: &mut Import,
    context: &Context<'_>,
    record: &JobStateRecord,
    findings: &mut Findings,
) -> Result<(), Loss> {
    let details = record.details.as_deref().ok_or(Loss::Damaged("slurmctld saved no details"))?;
    let saved = Saved { job: record, details };
    let spec = request::spec(import, context, saved, findings)?;
    let mut job = import.new_job(JobId(record.job_id), spec)?;
    job.array = array::membership(record)?.map(Box::new);
    job.het = context.hetjobs.get(&record.het_job_id).map(|members| {
        let (leader, offset) = (JobId(record.het_job_id), record.het_job_offset);
        Box::new(Het { leader, offset, members: members.values().copied().collect() })
    });
    state::apply(import, context, saved, &mut job)?;
    admission::restore_requested_tres(import.cluster(), saved, &mut job);
    if job.base == JobBase::Pending && job.deadline_due().is_some_and(|due| due <= import.at()) {
        findings.changed(subject(record), "it cannot meet its deadline, so it ends as DEADLINE");
    }
    if state::is_running(record) && import.cluster().imex_channels_free().is_some() {
        findings.lost(subject(record), "a new job could get its IMEX channel; let it finish");
    }
    let steps = steps::of(import.cluster(), saved, &job, findings);
    // slurmdbd identifies a record by its index, or by job ID and the time of the last resize.
    let index = index(record).unwrap_or(job.attempt.0);
    let submit_s = time(record.resize_time).unwrap_or(job.submit).secs();
    let key = JobKey { job: job.id, index, submit_s };
    // From 25.11, slurmdbd keeps all steps of a resized job under its first record.
    let first = JobKey { index: job.attempt.0, submit_s: job.submit.secs(), ..key };
    let keeps_steps = job.resized.is_some() && context.release >= Release::V25_11;
    import.add_job(job, steps, key).map_err(Loss::Refused)?;
    if keeps_steps {
        import.continue_steps(first);
    }
    let reason = Reason::from_number(record.state_reason_prev_db).unwrap_or_default();
    import.continue_record(key.job, reason, is_stored(context.release, record));
    Ok(())
}

/// The index of the job's record. Before 24.11, slurmctld saves `NO_VAL64` while it waits for one.
fn index(job: &JobStateRecord) -> Option<u64> {
    Some(job.db_index).filter(|index| ![0, NO_VAL64].contains(index))
}

/// Whether slurmdbd has confirmed the job's record.
fn is_stored(release: Release, job: &JobStateRecord) -> bool {
    match release < Release::V24_11 {
        true => index(job).is_some(),
        false => job.db_flags & slurm_state::IN_DATABASE != 0,
    }
}

/// A hetjob starts only as a whole, so the remaining components of one would wait for ever.
fn report_broken_hetjobs(import: &Import, context: &Context<'_>, findings: &mut Findings) {
    for members in context.hetjobs.values() {
        let carried = || members.values().filter_map(|id| import.cluster().job(*id));
        if carried().count() < members.len() {
            for job in carried().filter(|job| !job.is_finished()) {
                findings.lost(format!("job {}", job.id), "a component of its hetjob is missing");
            }
        }
    }
}

/// Imports the crontab of each user who has a job from one.
fn import_crontabs(
    import: &mut Import,
    source: &dyn Source,
    state: &JobState,
) -> Result<(), StateError> {
    let entries = || {
        state.jobs.iter().filter_map(|job| {
            let entry = job.details.as_ref()?.crontab_entry.as_ref()?;
            Some((job, entry))
        })
    };
    for uid in entries().map(|(job, _)| job.user_id).collect::<BTreeSet<u32>>() {
        let path = format!("crontab/crontab.{uid}");
        let Some(bytes) = source.file(&path) else { continue };
        let text = slurm_state::read_script(&path, &bytes)?;
        import.set_crontab(uid, Crontab { text, disabled: Vec::new() });
    }
    Ok(())
}

fn subject(job: &JobStateRecord) -> String {
    format!("job {}", job.job_id)
}

fn expand(list: Option<&str>) -> Result<Vec<NodeName>, Loss> {
    let Some(list) = list.filter(|list| !list.is_empty()) else { return Ok(Vec::new()) };
    Ok(Hostlist::parse(list)?.iter().map(NodeName::from).collect())
}
