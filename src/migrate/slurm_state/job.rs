//! `job_state`: the job ID counter and every job that slurmctld has not purged.

use flurm_wire::{DecodeError, NO_VAL, NO_VAL16, Reader, Release, UnixTime, Wire};

use super::header::StateFile;
use super::{Header, JobStateDetails, JobStateRecord, StateError, file, job_before_24_05};

/// slurmdb.h, `SLURMDB_JOB_FLAG_START_R` in `db_flags`: the accounting storage has the job.
pub(crate) const IN_DATABASE: u32 = 1 << 4;

/// The contents of `job_state`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JobState {
    /// The file's header.
    pub header: Header,
    /// The job ID that slurmctld tries first for the next job, unless a job has it already.
    pub job_id_sequence: u32,
    /// When the backfill scheduler last ran.
    pub bf_when_last_cycle: UnixTime,
    /// The jobs, in the order of slurmctld's list.
    ///
    /// In every release both `job_id` and `step_id.job_id` are set, and so are the details that
    /// have an `orig_` twin. `node_bitmap` indexes slurmctld's node table; use `nodes` instead.
    /// Tasks of an array without a record of their own are in `array_recs.task_id_str`, a
    /// hexadecimal mask. Only steps that have started are saved.
    pub jobs: Vec<JobStateRecord>,
}

/// Reads `job_state`.
pub fn read_jobs(bytes: &[u8]) -> Result<JobState, StateError> {
    let mut file = StateFile::with_signature(file::JOBS, bytes)?;
    Ok(JobState {
        header: file.header,
        job_id_sequence: file.read(Reader::u32)?,
        bf_when_last_cycle: file.read(UnixTime::decode)?,
        jobs: file.records(fill, label)?,
    })
}

/// Writes `job_state`. No job may have an allocation, steps or a federation.
pub(crate) fn write_idle_jobs(state: &JobState) -> Vec<u8> {
    let mut w = state.header.begin_file();
    w.u32(state.job_id_sequence);
    state.bf_when_last_cycle.encode(&mut w);
    for job in &state.jobs {
        match state.header.release < Release::V24_05 {
            true => job_before_24_05::encode_idle(job, &mut w),
            false => job.encode(&mut w),
        }
    }
    w.into_bytes()
}

fn label(job: &JobStateRecord) -> Option<String> {
    let id = [job.job_id, job.step_id.job_id].into_iter().find(|id| is_job_id(*id))?;
    Some(format!("JobId={id}"))
}

const fn is_job_id(id: u32) -> bool {
    id > 0 && id < NO_VAL
}

fn fill(job: &mut JobStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    let release = r.release();
    if release < Release::V24_05 {
        job_before_24_05::fill(job, r)?;
    } else {
        job.fill(r)?;
    }
    if release >= Release::V25_11 {
        job.job_id = job.step_id.job_id;
    } else {
        job.step_id.job_id = job.job_id;
    }
    if !is_job_id(job.job_id) {
        return Err(r.invalid("invalid job ID"));
    }
    if let Some(details) = &mut job.details {
        complete(details, release);
    }
    Ok(())
}

/// Sets the details that `release` does not save, as slurmctld does when it loads a job.
fn complete(details: &mut JobStateDetails, release: Release) {
    if release < Release::V26_05 {
        details.min_cpus = details.orig_min_cpus;
        details.max_cpus = details.orig_max_cpus;
        details.cpus_per_task = details.orig_cpus_per_task;
        details.pn_min_cpus = details.orig_pn_min_cpus;
        details.pn_min_memory = details.orig_pn_min_memory;
    }
    if release < Release::V24_11 {
        details.ntasks_per_tres = NO_VAL16;
        details.oom_kill_step = NO_VAL16;
    }
    if release < Release::V24_05 {
        details.resv_port_cnt = NO_VAL16;
    }
}
