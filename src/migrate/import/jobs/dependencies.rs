//! The dependencies of a pending job, in the state in which slurmctld last evaluated them.

use flurm_base::JobId;
use flurm_model::{Dependencies, Dependency, DependencyKind, DependencyState, DependencyTasks};
use flurm_wire::{INFINITE, NO_VAL, messages};

use crate::import::findings::Loss;

/// job_record.h, `SLURM_FLAGS_OR` and `SLURM_FLAGS_REMOTE`.
const ANY: u16 = 1 << 0;
const REMOTE: u16 = 1 << 1;

pub(super) fn convert(saved: &[messages::Dependency]) -> Result<Option<Dependencies>, Loss> {
    let list = saved.iter().map(condition).collect::<Result<Vec<Dependency>, Loss>>()?;
    let any = saved.iter().any(|one| one.depend_flags & ANY != 0);
    Ok((!list.is_empty()).then_some(Dependencies { any, list }))
}

fn condition(saved: &messages::Dependency) -> Result<Dependency, Loss> {
    if saved.depend_flags & REMOTE != 0 {
        return Err(Loss::Unsupported("it depends on a job of another cluster"));
    }
    // job_record.h, `slurm_depend_types_t`.
    let kind = match saved.depend_type {
        1 => DependencyKind::After { delay_min: saved.depend_time / 60 },
        2 => DependencyKind::AfterAny,
        3 => DependencyKind::AfterNotOk,
        4 => DependencyKind::AfterOk,
        5 => DependencyKind::Singleton,
        7 => DependencyKind::AfterCorr,
        8 => DependencyKind::AfterBurstBuffer,
        _ => return Err(Loss::Unsupported("--dependency=expand is not supported")),
    };
    let tasks = match saved.array_task_id {
        _ if kind == DependencyKind::Singleton => DependencyTasks::None,
        NO_VAL => DependencyTasks::None,
        INFINITE => DependencyTasks::All,
        task => DependencyTasks::One(task),
    };
    let state = match saved.depend_state {
        0 => DependencyState::Waits,
        1 => DependencyState::Met,
        _ => DependencyState::Failed,
    };
    Ok(Dependency { kind, job: JobId(saved.job_id), tasks, state, saw_failure: false })
}
