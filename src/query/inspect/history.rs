//! A job's history: its retained events, completed from the timestamps of its record.

use flurm_base::{JobId, Time};
use flurm_model::{Job, JobBase};

use super::job_detail::{Named, not_found};
use super::query::{PAGE_MAX, QueryError};
use super::reply::{History, HistoryEntry};
use super::session::{Caller, Viewer};
use super::{jobs, names};
use crate::events::{Event, Reader};

const SUBMITTED: &str = "submitted";

impl From<&Event> for HistoryEntry {
    fn from(event: &Event) -> Self {
        Self {
            time: event.timestamp,
            index: Some(event.cursor.log_index()),
            job: event.job.clone().unwrap_or_default(),
            event: event.kind.strip_prefix("job.").unwrap_or(&event.kind).to_owned(),
            state: event.state.clone().unwrap_or_default(),
            detail: event.details(),
        }
    }
}

pub(super) fn of(viewer: &Viewer<'_>, caller: &Caller, id: &str) -> Result<History, QueryError> {
    let named = Named::find(viewer.cluster, id)?.filter(|it| viewer.visibility.job(it.job));
    // The events of a job outlast its record.
    let record = named.as_ref().map(|it| it.job.id).or_else(|| id.trim().parse().ok().map(JobId));
    let Caller { identity, private_data, .. } = *caller;
    let reader = Reader { identity, user: caller.user.as_ref(), private_data };
    let events = viewer.events.zip(record);
    let events = events.map(|(log, id)| log.job_history(id, PAGE_MAX, reader, viewer.cluster));
    let mut entries: Vec<HistoryEntry> = events.iter().flatten().map(Into::into).collect();
    let id = match (&named, entries.last()) {
        (Some(named), _) => named.id(),
        (None, Some(last)) => last.job.clone(),
        (None, None) => return Err(not_found(id)),
    };
    let mut gaps = Vec::new();
    if entries.first().is_none_or(|first| first.event != SUBMITTED) {
        gaps.push("the job's first events are not retained");
        if let Some(named) = &named {
            let mut earlier = from_timestamps(viewer, named.job, &id);
            earlier.retain(|it| entries.first().is_none_or(|first| it.time <= first.time));
            earlier.retain(|it| entries.iter().all(|known| known.event != it.event));
            entries.splice(..0, earlier);
            gaps.push("its timestamps stand in for them, without updates, holds or earlier runs");
        }
    }
    if named.is_some_and(|named| named.is_whole) {
        gaps.push("each array task and hetjob component has its own history, under its own ID");
    }
    Ok(History { id, entries, incomplete: (!gaps.is_empty()).then(|| gaps.join("; ")) })
}

fn from_timestamps(viewer: &Viewer<'_>, job: &Job, id: &str) -> Vec<HistoryEntry> {
    let mut entries = Vec::new();
    let mut add = |time: Option<Time>, event: &str, state: &str, detail: String| {
        let (job, event, state) = (id.to_owned(), event.to_owned(), state.to_owned());
        let entry =
            |time: Time| HistoryEntry { time: time.secs(), index: None, job, event, state, detail };
        entries.extend(time.map(entry));
    };
    // A requeue resets the submit time.
    let queued = if job.restarts > 0 { "requeued" } else { SUBMITTED };
    add(Some(job.submit), queued, "PENDING", String::new());
    if let Some(held) = job.allocation.as_ref().filter(|_| job.base != JobBase::Pending) {
        let nodes = viewer.host_list(held.shares.iter().map(|share| &share.node));
        add(job.start, "started", "RUNNING", format!("NodeList={nodes}"));
    }
    match job.base {
        JobBase::Suspended => add(job.suspend, "suspended", "SUSPENDED", String::new()),
        JobBase::Running => add(job.suspend, "resumed", "RUNNING", String::new()),
        _ => {}
    }
    if let Some((status, signal)) = jobs::exit(job) {
        let (state, _) = names::job_state(job.base.number());
        add(job.end, "finished", state, format!("ExitCode={status}:{signal}"));
    }
    entries
}
