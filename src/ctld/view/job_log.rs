//! Log lines for job state changes.

use flurm_model::{Cluster, Event};

/// Describes a job state change; `None` for events that are not logged.
pub fn audit(event: &Event) -> Option<String> {
    Some(match event {
        Event::JobSubmitted(job) => format!("job submitted JobId={job}"),
        Event::JobStarted(job, attempt) => format!("job started JobId={job} Attempt={attempt}"),
        Event::JobEnded(job, _) => format!("job finished JobId={job}"),
        Event::JobSuspended(job, attempt) => format!("job suspended JobId={job} Attempt={attempt}"),
        Event::JobResumed(job, attempt) => format!("job resumed JobId={job} Attempt={attempt}"),
        Event::JobRequeued(job, attempt) => format!("job requeued JobId={job} Attempt={attempt}"),
        _ => return None,
    })
}

/// Like [`audit`], but adds the state and exit code of a finished job.
pub fn job_log_line(event: &Event, cluster: &Cluster) -> Option<String> {
    let line = audit(event)?;
    match JobLogFields::of(event, cluster) {
        JobLogFields {
            state: Some(state), exit_code: Some(code), signal: Some(signal), ..
        } => Some(format!("{line} State={state} ExitCode={code}:{signal}")),
        _ => Some(line),
    }
}

/// The values of a [`job_log_line`], for structured logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobLogFields {
    /// The job's ID.
    pub job_id: Option<u32>,
    /// Its state after the event.
    pub state: Option<&'static str>,
    /// The exit code of a finished job.
    pub exit_code: Option<u32>,
    /// The signal that ended a finished job, or 0.
    pub signal: Option<u32>,
}

impl JobLogFields {
    /// Returns no values for an event that is not logged.
    pub fn of(event: &Event, cluster: &Cluster) -> Self {
        let (id, state) = match event {
            Event::JobSubmitted(id) | Event::JobRequeued(id, _) => (id, "PENDING"),
            Event::JobStarted(id, _) | Event::JobResumed(id, _) => (id, "RUNNING"),
            Event::JobSuspended(id, _) => (id, "SUSPENDED"),
            Event::JobEnded(id, attempt) => {
                let job = cluster.job(*id).filter(|job| job.attempt == *attempt);
                return Self {
                    job_id: Some(id.0),
                    state: job.map(|job| crate::plugins::mail::state(job.base)),
                    exit_code: job.map(|job| (job.exit_status >> 8) & 0xff),
                    signal: job.map(|job| job.exit_status & 0x7f),
                };
            }
            _ => return Self::default(),
        };
        Self { job_id: Some(id.0), state: Some(state), ..Self::default() }
    }
}
