//! One part of a job's output. The reader's position is in its cursor, so it may change controllers.

use std::time::Duration;

use flurm_ctld::Identity;
use flurm_ctld::inspect::{ErrorKind, QueryError};
use flurm_ctld::own_job::OwnJob;
use flurm_rt::Env;

use super::{query_node, with_job};
use crate::admin::node::{FileChunk, FileQuery, NodeQuery, READ_MAX};
use crate::admin::user::{Output, OutputQuery};
use crate::controller::state::Controller;

const NODE_WAIT: Duration = READ_MAX.saturating_add(Duration::from_secs(2));

/// The default is the start of any file.
#[derive(Clone, Copy, Default)]
struct Cursor {
    attempt: u64,
    inode: u64,
    offset: u64,
}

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
    with_job(controller, (caller, &query.id), |job| read(controller, job, query)).await
}

async fn read<E: Env>(
    controller: &Controller<E>,
    job: OwnJob,
    query: &OutputQuery,
) -> Result<Output, QueryError> {
    let invalid = |text: String| QueryError::new(ErrorKind::Invalid, text);
    if !job.is_batch {
        return Err(invalid(format!(
            "job {} has no batch script, and so no output file",
            job.name_in_queue
        )));
    }
    let parse =
        |text| Cursor::parse(text).ok_or_else(|| invalid("the cursor is malformed".to_owned()));
    let cursor = query.cursor.as_deref().map(parse).transpose()?;
    let last = cursor.unwrap_or_default();
    let mut output = Output {
        state: job.state.to_owned(),
        is_finished: job.is_finished,
        restarts: job.restarts,
        cursor: last.text(),
        ..Output::default()
    };
    let Some(files) = job.output else { return Ok(output) };
    output.has_error_file = files.error.is_some();
    let path = files.error.filter(|_| query.is_error).unwrap_or(files.output);
    // Accounting may not know the attempt.
    let is_same = last.inode != 0 && [0, last.attempt].contains(&files.attempt.0);
    let position = if is_same || files.appends { (last.inode, last.offset) } else { (0, 0) };
    let request = FileQuery {
        job: job.id,
        starting: (job.is_running && !is_same).then_some(files.attempt),
        uid: job.owner.uid,
        gid: job.owner.gid,
        groups: job.groups,
        path: path.clone(),
        position: (cursor.is_some() || !query.is_tail).then_some(position),
    };
    let reply = query_node(controller, &files.node, NodeQuery::Output(request), NODE_WAIT).await;
    let place = format!("{} on {}", path.join(&files.node), files.node);
    let chunk: Result<Option<FileChunk>, QueryError> = match reply {
        // The node of a requeued job may be the reason for the requeue.
        Err(_) if job.state == "PENDING" => Ok(None),
        // A follower must not wait for a node that has taken the job down with it.
        Err(error) if job.is_finished => {
            return Err(invalid(format!("the job is {}, and {}", job.state, error.message)));
        }
        reply => reply?,
    };
    let chunk = chunk.map_err(|it| QueryError::new(it.kind, format!("{place}: {}", it.message)))?;
    let Some(FileChunk { path, inode, size, offset, length, data }) = chunk else {
        let is_missing = job.is_finished && last.inode == 0;
        return if is_missing {
            Err(invalid(format!("{place} does not exist")))
        } else {
            Ok(output)
        };
    };
    Ok(Output {
        path: Some(path),
        cursor: Cursor { attempt: files.attempt.0, inode, offset: offset.saturating_add(length) }
            .text(),
        is_reset: offset < last.offset,
        data,
        offset,
        size,
        ..output
    })
}
