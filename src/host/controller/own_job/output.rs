//! One part of a job's output. The reader's position is in its cursor, so it may change controllers.

use std::time::Duration;

use flurm_base::slurm::job_cond::{NO_STEPS, NO_TRUNCATION};
use flurm_ctld::Identity;
use flurm_model::Cluster;
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_query::own_job::OwnJob;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::UnixTime;
use flurm_wire::dbd::JobCond;

use super::{query_node, with_job};
use crate::admin::node::{Cursor, FileChunk, FileQuery, NodeQuery, READ_MAX};
use crate::admin::user::{Output, OutputQuery};
use crate::controller::dashboard::storage;
use crate::controller::scan::scan;
use crate::controller::state::Controller;

const NODE_WAIT: Duration = READ_MAX.saturating_add(Duration::from_secs(2));
/// How long the search for another writer waits for accounting.
const STORAGE_WAIT: Duration = Duration::from_secs(3);

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let numbers: Vec<u64> =
            text.splitn(3, '.').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let [attempt, inode, offset] = numbers[..] else { return None };
        // The node's shell computes with signed numbers.
        (offset < 1 << 62).then_some(Self { attempt, inode, offset })
    }

    fn text(self) -> String {
        format!("{}.{}.{}", self.attempt, self.inode, self.offset)
    }
}

/// Answers the query of `caller`.
pub(crate) async fn output<E: Env>(
    controller: &Controller<E>,
    caller: Identity,
    query: &OutputQuery,
) -> Result<Output, QueryError> {
    with_job(controller, (caller, &query.id), |job| read(controller, caller.uid, job, query)).await
}

async fn read<E: Env>(
    controller: &Controller<E>,
    viewer: u32,
    job: OwnJob,
    query: &OutputQuery,
) -> Result<Output, QueryError> {
    if !job.is_batch {
        let id = job.name_in_queue;
        return Err(invalid(format!("job {id} has no batch script, and so no output file")));
    }
    let parse = |text| Cursor::parse(text).ok_or_else(|| invalid("the cursor is malformed"));
    let cursor = query.cursor.as_deref().map(parse).transpose()?;
    let last = cursor.unwrap_or_default();
    let output = Output {
        state: job.state.to_owned(),
        is_finished: job.is_finished,
        restarts: job.restarts,
        cursor: last.text(),
        ..Output::default()
    };
    let Some(files) = &job.output else { return Ok(output) };
    let (reader, may_see_all) = reader(controller, viewer, job.owner);
    let known = controller.setup().users().current_user(reader).await.ok().flatten();
    let request = NodeQuery::RecordedOutput(FileQuery {
        job: job.id,
        attempt: files.attempt,
        owner: job.owner,
        reader,
        groups: known.map(|user| (user.gid, user.groups)),
        may_see_all,
        is_error: query.is_error,
        cursor: (cursor.is_some() || !query.is_tail).then_some(last),
    });
    let chunk: Option<FileChunk> =
        match query_node(controller, &files.node, request, NODE_WAIT).await {
            Ok(Ok(chunk)) => chunk,
            // The node or the file of a requeued job may be the reason for the requeue.
            _ if job.state == "PENDING" => None,
            // A follower must not wait for a node that has taken the job down with it.
            Err(error) if job.is_finished => {
                return Err(invalid(format!("the job is {}, and {}", job.state, error.message)));
            }
            Ok(Err(error)) | Err(error) => return Err(error),
        };
    let Some(chunk) = chunk else {
        let text = format!("node {} has no record of the job's output file", files.node);
        return if job.is_finished && last.inode == 0 { Err(invalid(text)) } else { Ok(output) };
    };
    let FileChunk { path, has_error_file, has_changed, is_reset, size, offset, next, data } = chunk;
    let is_first_or_last = last.inode == 0 || (job.is_finished && next.offset >= size);
    let warning = match has_changed {
        true => Some("has changed since the job ended, and may hold other output".to_owned()),
        false if !files.is_own && is_first_or_last => {
            let other = other_writer(controller, job, path.clone()).await;
            other.map(|id| format!("is also the output file of job {id}"))
        }
        false => None,
    };
    Ok(Output {
        warning: warning.map(|text| format!("{path} {text}")),
        path: Some(path),
        has_error_file,
        cursor: next.text(),
        is_reset,
        data,
        offset,
        size,
        ..output
    })
}

fn invalid(text: impl Into<String>) -> QueryError {
    QueryError::new(ErrorKind::Invalid, text.into())
}

/// Returns the user who reads the file, and whether `viewer` may see all that this user can. An
/// administrator can redirect another user's output, but may not act as that user.
fn reader<E: Env>(controller: &Controller<E>, viewer: u32, owner: u32) -> (u32, bool) {
    let auth = controller.setup().auth();
    let may_see_all = viewer == owner || auth.is_slurm_user(viewer);
    (if !may_see_all && auth.is_slurm_user(owner) { viewer } else { owner }, may_see_all)
}

/// Returns another job of the owner that has written to `path` since `job` started.
async fn other_writer<E: Env>(
    controller: &Controller<E>,
    job: OwnJob,
    path: String,
) -> Option<String> {
    let (start, now) = (job.start?, controller.env().clock().wall());
    let query = JobCond {
        flags: NO_TRUNCATION | NO_STEPS,
        usage_start: UnixTime(start.secs()),
        usage_end: UnixTime(job.end.unwrap_or(now).secs() + 1),
        userid_list: Some(vec![job.owner.to_string()]),
        ..JobCond::default()
    };
    let recorded =
        E::Rt::timeout(STORAGE_WAIT, Box::pin(storage::selected_jobs(controller, query)));
    let recorded = recorded.await.ok().and_then(Result::ok).unwrap_or_default();
    let find = move |cluster: &Cluster| job.other_writer(&path, cluster, &recorded);
    scan(controller, Cluster::jobs_count, find).await?
}
