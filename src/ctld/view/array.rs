//! Job array fields in listings and in the job's environment.

use flurm_model::{ArrayRequest, Job, JobArray};
use flurm_wire::messages::JobState;
use flurm_wire::records::JobInfo;
use flurm_wire::{Bits, NO_VAL};

/// Fills in the array fields.
pub(crate) fn put_array(job: &Job, info: &mut JobInfo) {
    info.array_task_id = NO_VAL;
    let Some(array) = &job.array else { return };
    info.array_job_id = array.job.0;
    info.array_task_id = array.task.unwrap_or(NO_VAL);
    info.array_task_str = array.task.is_none().then(|| array.undivided.hex_mask()).map(Into::into);
    info.array_max_tasks = array.running_max.unwrap_or(0);
    info.array_task_str.take_if(|_| job.has_lost_all_tasks());
}

/// Builds a job's entry in a `REQUEST_JOB_STATE` reply.
pub(crate) fn state(cluster: &flurm_model::Cluster, job: &Job) -> JobState {
    let state = crate::node::fence::shown_state(cluster, job);
    let mut state = JobState { job_id: job.id.0, state, ..JobState::default() };
    state.het_job_id = job.het.as_ref().map_or(0, |het| het.leader.0);
    if let Some(array) = &job.array {
        state.array_job_id = array.job.0;
        state.array_task_id = array.task.unwrap_or(NO_VAL);
        state.array_task_id_bitmap = array.task.is_none().then(|| bits(array));
    }
    state
}

fn bits(array: &JobArray) -> Bits {
    let size = array.undivided.last().map_or(1, |last| last.saturating_add(1));
    Bits::from_indices(size, array.undivided.iter())
}

/// Returns the array job ID and task ID for `%A` and `%a`. As in Slurm, the record of the tasks
/// that are not split off yet has task ID `NO_VAL`.
pub fn numbers(job: &Job) -> Option<(u32, u32)> {
    job.array.as_ref().map(|array| (array.job.0, array.task.unwrap_or(NO_VAL)))
}

/// Builds the variables common to all tasks (sbatch(1), "output environment variables").
pub(crate) fn environment(request: &ArrayRequest) -> Vec<String> {
    let number = |task: Option<u32>| task.unwrap_or(0);
    vec![
        format!("SLURM_ARRAY_TASK_COUNT={}", request.tasks.count()),
        format!("SLURM_ARRAY_TASK_MIN={}", number(request.tasks.first())),
        format!("SLURM_ARRAY_TASK_MAX={}", number(request.tasks.last())),
        format!("SLURM_ARRAY_TASK_STEP={}", request.step),
    ]
}
