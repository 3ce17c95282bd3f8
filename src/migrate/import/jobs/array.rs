//! Job arrays. slurmctld saves the tasks that remain, but not the `--array` value.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;
use flurm_model::{ArrayRequest, JobArray, TaskSet};
use flurm_wire::NO_VAL;

use crate::import::findings::Loss;
use crate::slurm_state::JobStateRecord;

/// The highest `MaxArraySize` that Slurm accepts.
const SIZE_MAX: u32 = 4_000_001;

/// The ID under which the job was submitted.
pub(super) fn first_id(job: &JobStateRecord) -> u32 {
    if job.array_job_id == 0 { job.job_id } else { job.array_job_id }
}

/// The tasks that have no record of their own. Their mask is hexadecimal, lowest task last.
fn undivided(job: &JobStateRecord) -> Result<BTreeSet<u32>, Loss> {
    let mask = job.array_recs.as_ref().and_then(|array| array.task_id_str.as_deref());
    let digits = mask.unwrap_or_default().trim_start_matches("0x");
    let mut tasks = BTreeSet::new();
    for (first, digit) in (0..SIZE_MAX).step_by(4).zip(digits.chars().rev()) {
        let bits = digit.to_digit(16).ok_or(Loss::Damaged("its mask of array tasks is damaged"))?;
        tasks.extend((0..4).filter(|bit| bits >> bit & 1 == 1).map(|bit| first + bit));
    }
    Ok(tasks)
}

fn running_max(job: &JobStateRecord) -> Option<u32> {
    job.array_recs.as_ref().map(|array| array.max_run_tasks).filter(|most| *most > 0)
}

/// Reconstructs the request of each array, by its job ID.
pub(super) fn requests(jobs: &[JobStateRecord]) -> BTreeMap<u32, ArrayRequest> {
    let mut arrays: BTreeMap<u32, Vec<&JobStateRecord>> = BTreeMap::new();
    for job in jobs.iter().filter(|job| job.array_job_id != 0) {
        arrays.entry(job.array_job_id).or_default().push(job);
    }
    arrays.into_iter().map(|(id, records)| (id, request(&records))).collect()
}

/// Tasks that were purged are replaced by unused IDs, so that `SLURM_ARRAY_TASK_COUNT`, `_MIN` and
/// `_MAX` keep their values.
fn request(records: &[&JobStateRecord]) -> ArrayRequest {
    let variable = |name: &str| {
        let mut entries = records.iter().flat_map(|job| &job.details).flat_map(|it| &it.env_sup);
        let prefix = format!("SLURM_ARRAY_TASK_{name}=");
        let value = entries.find_map(|entry| entry.strip_prefix(&prefix)?.parse::<u32>().ok());
        value.filter(|value| *value <= SIZE_MAX)
    };
    let mut tasks: BTreeSet<u32> =
        records.iter().flat_map(|job| undivided(job).unwrap_or_default()).collect();
    tasks.extend(records.iter().map(|job| job.array_task_id).filter(|task| *task < SIZE_MAX));
    let step = variable("STEP").unwrap_or(1).max(1);
    if let (Some(first), Some(last)) = (variable("MIN"), variable("MAX")) {
        tasks.extend([first, last]);
        let count = variable("COUNT").unwrap_or(0) as usize;
        for task in (first..last).step_by(step as usize).chain(first..last) {
            if tasks.len() >= count {
                break;
            }
            tasks.insert(task);
        }
    }
    let running_max = records.iter().find_map(|job| running_max(job));
    ArrayRequest { tasks: tasks.into_iter().collect(), running_max, step }
}

/// The job's place in its array, without the throttle, which only one record has.
pub(super) fn membership(job: &JobStateRecord) -> Result<Option<JobArray>, Loss> {
    if job.array_job_id == 0 {
        return Ok(None);
    }
    let task = (job.array_task_id != NO_VAL).then_some(job.array_task_id);
    let undivided: TaskSet = match task {
        Some(_) => TaskSet::default(),
        None => undivided(job)?.into_iter().collect(),
    };
    if task.is_none() && undivided.is_empty() && !super::state::is_finished(job) {
        return Err(Loss::Damaged("its array has no task left"));
    }
    Ok(Some(JobArray { job: JobId(job.array_job_id), task, undivided, running_max: None }))
}
