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
    if let Event::JobEnded(id, attempt) = event
        && let Some(job) = cluster.job(*id).filter(|job| job.attempt == *attempt)
    {
        let state = crate::plugins::mail::state(job.base);
        let (code, signal) = ((job.exit_status >> 8) & 0xff, job.exit_status & 0x7f);
        return Some(format!("{line} State={state} ExitCode={code}:{signal}"));
    }
    Some(line)
}
