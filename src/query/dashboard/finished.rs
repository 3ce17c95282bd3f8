//! Finished jobs, with the share of their allocation that they used.

use std::cmp::Reverse;

use flurm_model::JobBase;
use flurm_wire::dbd::{JobCond, JobRecord, StepRecord, Tres};
use flurm_wire::{NO_VAL, UnixTime};
use serde::Serialize;

use super::{Period, tres_count};
use crate::inspect::{PAGE_MAX, job_state_name, shortened};

/// The IDs that Slurm gives these TRES everywhere.
pub(super) const CPU: u32 = 1;
const MEMORY: u32 = 2;
/// slurmdb.h, `JOBCOND_FLAG_NO_TRUNC`.
pub(super) const NO_TRUNCATION: u32 = 1 << 2;

/// The jobs that ended last.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct FinishedJobs {
    /// The number of jobs that ended in the period.
    pub total: usize,
    /// At most [`PAGE_MAX`] of them, the latest first.
    pub rows: Vec<FinishedJob>,
}

/// A finished job. An efficiency is a fraction, and `None` if nothing was measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct FinishedJob {
    pub(super) id: String,
    name: String,
    user: String,
    account: String,
    partition: String,
    state: &'static str,
    exit_code: String,
    end_time: i64,
    elapsed_s: u32,
    cpus: u64,
    memory_mb: u64,
    gpus: u64,
    /// The CPU time of all steps, over the allocated CPU time.
    pub(super) cpu_efficiency: Option<f64>,
    /// The greatest memory use of a step, summed over its tasks, over the allocated memory.
    pub(super) memory_efficiency: Option<f64>,
    /// The greatest `gres/gpuutil` of a step, summed over its tasks, over the allocated GPUs.
    pub(super) gpu_efficiency: Option<f64>,
}

/// Selects the jobs that ended in `period`, of one user or of all.
pub fn finished_query(cluster: &str, period: Period, uid: Option<u32>) -> JobCond {
    let states = JobBase::Completed.number()..=JobBase::OutOfMemory.number();
    JobCond {
        cluster_list: Some(vec![cluster.to_owned()]),
        flags: NO_TRUNCATION,
        state_list: Some(states.map(|state| state.to_string()).collect()),
        usage_start: UnixTime(period.start),
        usage_end: UnixTime(period.end),
        userid_list: uid.map(|uid| vec![uid.to_string()]),
        ..JobCond::default()
    }
}

/// Converts the reply to [`finished_query`]. `tres` are those of the storage.
pub fn finished_jobs(jobs: &[JobRecord], tres: &[Tres]) -> FinishedJobs {
    let id_of = |name| tres.iter().find(|it| is_gres(it, name)).map(|it| it.id);
    let gpu = id_of("gpu").zip(Some(id_of("gpuutil")));
    let mut ended: Vec<&JobRecord> = jobs.iter().filter(|job| job.end.0 > 0).collect();
    ended.sort_by_key(|job| Reverse((job.end.0, job.array_job_id, job.array_task_id, job.jobid)));
    let rows = ended.iter().take(PAGE_MAX).map(|job| row(job, gpu)).collect();
    FinishedJobs { total: ended.len(), rows }
}

pub(crate) fn is_gres(tres: &Tres, name: &str) -> bool {
    (tres.r#type.as_deref(), tres.name.as_deref()) == (Some("gres"), Some(name))
}

/// `gpu` has the IDs of `gres/gpu` and `gres/gpuutil`.
fn row(job: &JobRecord, gpu: Option<(u32, Option<u32>)>) -> FinishedJob {
    let text = |text: &Option<String>| shortened(text.as_deref().unwrap_or_default());
    let allocated = |id| tres_count(job.tres_alloc_str.as_deref(), id).unwrap_or(0);
    let peak = |id| {
        let used = |step: &StepRecord| tres_count(step.stats.tres_usage_in_tot.as_deref(), id);
        job.steps.iter().filter_map(used).max().map(|amount| amount as f64)
    };
    let cpu_s = |step: &StepRecord| {
        let microseconds = f64::from(step.user_cpu_usec) + f64::from(step.sys_cpu_usec);
        step.user_cpu_sec as f64 + step.sys_cpu_sec as f64 + microseconds / 1e6
    };
    let cpu_s = Some(job.steps.iter().map(cpu_s).sum::<f64>()).filter(|seconds| *seconds > 0.0);
    let share = |used: Option<f64>, whole: f64| used.filter(|_| whole > 0.0).map(|it| it / whole);
    let (cpus, memory_mb) = (allocated(CPU), allocated(MEMORY));
    let gpus = gpu.map_or(0, |(id, _)| allocated(id));
    let (status, signal) = ((job.exitcode >> 8) & 0xff, job.exitcode & 0x7f);
    FinishedJob {
        id: id(job),
        name: text(&job.jobname),
        user: job.user.clone().unwrap_or_else(|| job.uid.to_string()),
        account: text(&job.account),
        partition: text(&job.partition),
        state: job_state_name(job.state),
        exit_code: if job.exitcode == NO_VAL { "0:0".into() } else { format!("{status}:{signal}") },
        end_time: job.end.0,
        elapsed_s: job.elapsed,
        cpus,
        memory_mb,
        gpus,
        cpu_efficiency: share(cpu_s, cpus as f64 * f64::from(job.elapsed)),
        memory_efficiency: share(peak(MEMORY), memory_mb as f64 * f64::from(1 << 20)),
        gpu_efficiency: share(gpu.and_then(|(_, id)| peak(id?)), gpus as f64 * 100.0),
    }
}

pub(crate) fn id(job: &JobRecord) -> String {
    match (job.array_job_id, job.array_task_id, job.het_job_id) {
        (1.., ..NO_VAL, _) => format!("{}_{}", job.array_job_id, job.array_task_id),
        (_, _, 1..NO_VAL) => format!("{}+{}", job.het_job_id, job.het_job_offset),
        _ => job.jobid.to_string(),
    }
}
