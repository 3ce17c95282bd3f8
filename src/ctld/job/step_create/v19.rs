//! The size and GRES of a step up to cluster version 19, as `Command::CreateStep` expects them.

use flurm_model::{Errno, GresRequest, Job, StepSpec};
use flurm_wire::records::StepCreate;
use flurm_wire::{NO_VAL, NO_VAL16};

use crate::job::submit::number;
use crate::refused::Refused;

pub(super) fn resolve(msg: &StepCreate, job: &Job, spec: &mut StepSpec) -> Result<(), Refused> {
    let most = job.spec.size.threads_used();
    if msg.threads_per_core != NO_VAL16
        && most.is_some_and(|most| most < u32::from(msg.threads_per_core))
    {
        return Err(Errno::BadThreadPerCore.into());
    }
    (spec.tasks, spec.cpus) = size(msg)?;
    spec.gres = of_step(msg)?;
    by_tasks(msg, spec)
}

/// Returns the task and CPU counts. With only `--cpus-per-task`, clients of 23.11 and later send it
/// in `tres_per_task` and leave the task count to the controller.
fn size(msg: &StepCreate) -> Result<(u32, u32), Refused> {
    let cpus = number(msg.cpu_count).unwrap_or(0);
    let per_task = msg.tres_per_task.as_deref().unwrap_or("");
    let mut each = per_task.split(',').filter_map(|tres| tres.strip_prefix("cpu:"));
    match (msg.num_tasks, each.next().and_then(|count| count.parse().ok())) {
        (0, _) => Err(Errno::BadTaskCount.into()),
        (NO_VAL, Some(each)) if !per_task.contains("gres/") => Ok((0, each)),
        (NO_VAL, _) => Ok((1, cpus)),
        (tasks, _) => Ok((tasks, cpus)),
    }
}

/// Parses a step's GRES requests. A per-socket count is inherited from the job and dropped: the
/// step gets all of the job's GRES on the node (`_step_get_gres_needed`).
fn of_step(msg: &StepCreate) -> Result<Vec<GresRequest>, Refused> {
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let read = GresRequest::read(
        &text(&msg.tres_per_step),
        &text(&msg.tres_per_node),
        &text(&msg.tres_per_socket),
        &text(&msg.tres_per_task),
        &text(&msg.cpus_per_tres),
        &text(&msg.mem_per_tres),
    );
    let mut gres = read.map_err(|it| Refused::because(Errno::InvalidGres.number(), it.0))?;
    gres.iter_mut().for_each(|request| request.per_socket = 0);
    Ok(gres)
}

/// Applies a step's `--ntasks-per-gpu`: raises the task count to match its GPUs, or derives the GPU
/// count from its tasks (`_handle_ntasks_per_tres_step`).
fn by_tasks(msg: &StepCreate, spec: &mut StepSpec) -> Result<(), Refused> {
    let each = u32::from(msg.ntasks_per_tres);
    if msg.ntasks_per_tres == NO_VAL16 || each == 0 || spec.tasks == 0 {
        return Ok(());
    }
    let requested = spec.gres.iter().filter(|request| request.name == "gpu");
    let gpus = requested.map(|request| request.per_job.max(request.on_node(spec.tasks))).max();
    let Some(gpus) = gpus else {
        if !spec.tasks.is_multiple_of(each) {
            let text =
                format!("task count {} is not a multiple of --ntasks-per-gpu={each}", spec.tasks);
            return Err(Refused::because(Errno::InvalidGres.number(), text));
        }
        let (name, per_job) = ("gpu".to_owned(), u64::from(spec.tasks / each));
        spec.gres.push(GresRequest { name, per_job, ..GresRequest::default() });
        return Ok(());
    };
    let tasks = u32::try_from(gpus).unwrap_or(u32::MAX).saturating_mul(each);
    if spec.tasks < tasks {
        spec.cpus = (spec.cpus / spec.tasks).saturating_mul(tasks);
        spec.tasks = tasks;
    }
    Ok(())
}
