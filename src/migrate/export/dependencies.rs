//! The dependencies of a pending job, in the state in which FLURM last evaluated them.
//!
//! slurmctld takes an open condition on a job that it does not know for satisfied.

use std::collections::BTreeSet;

use flurm_base::JobId;
use flurm_model::{
    Cluster, Dependencies, Dependency, DependencyKind, DependencyState, DependencyTasks, Job,
    Reason,
};
use flurm_wire::{INFINITE, NO_VAL, messages};

use super::{job, losses};
use crate::import::Findings;
use crate::slurm_state::JobStateRecord;

/// job_record.h, `SLURM_FLAGS_OR`.
const ANY: u16 = 1 << 0;

/// Replaces the dependencies of `record`. `kept` are the jobs that slurmctld will know.
pub(super) fn update(
    record: &mut JobStateRecord,
    job: &Job,
    (cluster, kept): (&Cluster, &BTreeSet<JobId>),
    findings: &mut Findings,
) {
    let Some(details) = &mut record.details else { return };
    (details.depend_list, details.dependency) = (Vec::new(), None);
    let Some(depends) = &job.depends else { return };
    let list: Vec<Dependency> = depends.list.iter().map(settled).collect();
    // The delay of `after:JOB+MINUTES` counts from a start that slurmctld may not know.
    let delays = depends.list.iter().filter_map(|one| match one.state {
        DependencyState::Due(at) => Some(at),
        DependencyState::Waits | DependencyState::Met | DependencyState::Failed => None,
    });
    if let Some(due) = if depends.any { delays.min() } else { delays.max() } {
        details.begin_time.0 = details.begin_time.0.max(job::unix(Some(due)).0);
    }
    details.depend_list = list.iter().map(|one| saved(one, depends.any)).collect();
    let is_left_out = |one: &Dependency| {
        let is_open = one.state == DependencyState::Waits && one.kind != DependencyKind::Singleton;
        is_open && !kept.contains(&one.job) && cluster.job(one.job).is_some()
    };
    if record.priority != 0 && list.iter().any(is_left_out) {
        (record.priority, record.direct_set_prio) = (0, 1);
        record.state_reason = Reason::HeldUser.number();
        findings.changed(losses::subject(job), "held, because it depends on a job that is lost");
    }
    let text = Dependencies { any: depends.any, list }.to_string();
    details.dependency = Some(text).filter(|text| !text.is_empty());
}

/// Resolves what slurmctld cannot know without the records of finished jobs.
fn settled(one: &Dependency) -> Dependency {
    let (kind, state) = match (one.kind, one.state) {
        (kind, DependencyState::Due(_)) => (kind, DependencyState::Met),
        (DependencyKind::AfterOk, DependencyState::Waits) if one.saw_failure => {
            (one.kind, DependencyState::Failed)
        }
        (DependencyKind::AfterNotOk, DependencyState::Waits) if one.saw_failure => {
            (DependencyKind::AfterAny, one.state)
        }
        unchanged => unchanged,
    };
    Dependency { kind, state, ..one.clone() }
}

fn saved(one: &Dependency, any: bool) -> messages::Dependency {
    // job_record.h, `slurm_depend_types_t`.
    let (depend_type, delay_min) = match one.kind {
        DependencyKind::After { delay_min } => (1, delay_min),
        DependencyKind::AfterAny => (2, 0),
        DependencyKind::AfterNotOk => (3, 0),
        DependencyKind::AfterOk => (4, 0),
        DependencyKind::Singleton => (5, 0),
        DependencyKind::AfterCorr => (7, 0),
        DependencyKind::AfterBurstBuffer => (8, 0),
    };
    let (array_task_id, parsed_array_task_id) = match one.tasks {
        DependencyTasks::None => (NO_VAL, NO_VAL),
        DependencyTasks::All => (INFINITE, NO_VAL),
        DependencyTasks::One(task) => (task, task),
    };
    messages::Dependency {
        array_task_id,
        depend_type,
        depend_flags: if any { ANY } else { 0 },
        depend_state: match one.state {
            DependencyState::Waits => 0,
            DependencyState::Met | DependencyState::Due(_) => 1,
            DependencyState::Failed => 2,
        },
        depend_time: delay_min.saturating_mul(60),
        job_id: one.job.0,
        parsed_array_task_id,
        singleton_bits: 0,
    }
}
