//! Reads a job's output file for `flurm logs` and the dashboard.
//!
//! A process of the job's owner reads it, so a symbolic link leads nowhere that the owner cannot go, and a
//! hung file system blocks no thread of the daemon.

use std::time::Duration;

use flurm_base::AttemptId;
use flurm_ctld::inspect::{ErrorKind, QueryError};
use flurm_node::pattern;
use flurm_rt::{AsyncRuntime, Child, Container, Env, Output, Proc, Spawn, Standard, User};
use tokio::io::AsyncReadExt;

use crate::admin::node::{FileChunk, FileQuery, READ_MAX};
use crate::auth::jose;
use crate::node::job::{attempts, namespace};
use crate::node::state::NodeDaemon;
use crate::task::detach;

/// The most bytes of one reply, and of one from the end of the file.
const CHUNK_BYTES: u64 = 256 << 10;
const TAIL_BYTES: u64 = 64 << 10;
/// Room for the line that precedes the data.
const HEADER_BYTES_MAX: u64 = 80;
/// Most readers of one user's files. One that cannot be killed keeps its place.
const USER_READERS_MAX: usize = 8;
const KILL_PAUSE: Duration = Duration::from_secs(1);

/// Takes the path, the most bytes, and the inode and offset unless it is to read the end. Prints the inode,
/// size and offset on a line, and then the data.
const READ: &str = r#"file=$1 most=$2 inode=$3 offset=$4
[ -e "$file" ] || exit 2; [ -f "$file" ] || exit 3; [ -r "$file" ] || exit 4
set -- $(stat -Lc '%i %s' "$file"); [ $# = 2 ] || exit 2
if [ -z "$inode" ]; then offset=$(($2 > most ? $2 - most : 0))
elif [ "$1" != "$inode" ] || [ "$2" -lt "$offset" ]; then offset=0; fi
echo "$1 $2 $offset"
[ "$2" = "$offset" ] || tail -c "+$((offset + 1))" "$file" | head -c "$(($2 - offset < most ? $2 - offset : most))""#;

/// Returns `None` while there is no file.
pub(crate) async fn read<E: Env>(
    daemon: &NodeDaemon<E>,
    query: &FileQuery,
) -> Result<Option<FileChunk>, QueryError> {
    if let Some(attempt) = query.starting
        && !has_started(daemon, query, attempt).await
    {
        return Ok(None);
    }
    let admitted = daemon.output_readers().admit_within(query.uid, USER_READERS_MAX)?;
    let mut number = [0; 8];
    daemon.env().random(&mut number);
    let name =
        format!("flurm_{}_output_{:x}", daemon.setup().cluster_realm(), u64::from_ne_bytes(number));
    let container = daemon.env().proc().container(&name).await.map_err(unavailable)?;
    let host = daemon.env().hostname();
    let [first, second] =
        [&daemon.conf().name, pattern::short(&host)].map(|it| query.path.join(it));
    let reading = async {
        match run(daemon, query, &first, &name).await? {
            None if second != first => run(daemon, query, &second, &name).await,
            found => Ok(found),
        }
    };
    let result = E::Rt::timeout(READ_MAX, Box::pin(reading)).await;
    detach::<E>(async move {
        while container.remove().await.is_err() && matches!(container.kill().await, Ok(true)) {
            E::Rt::sleep(KILL_PAUSE).await;
        }
        drop(admitted);
    });
    result.unwrap_or_else(|_| Err(unavailable("the file system does not respond")))
}

/// Whether the attempt's script has got its files.
async fn has_started<E: Env>(daemon: &NodeDaemon<E>, query: &FileQuery, id: AttemptId) -> bool {
    let attempt = daemon.attempt(query.job, id);
    if attempts::has(daemon, &attempt.dir().end()).await {
        return true;
    }
    // Opening a container creates it, so that of an attempt without processes is left alone.
    if !attempts::has(daemon, &attempt.dir().started()).await || !attempt.is_launched() {
        return false;
    }
    let Ok(container) = daemon.env().proc().container(&attempt.script().container).await else {
        return false;
    };
    container.pids().await.is_ok_and(|pids| !pids.is_empty())
}

async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    query: &FileQuery,
    path: &str,
    container: &str,
) -> Result<Option<FileChunk>, QueryError> {
    let FileQuery { uid, gid, position, .. } = query;
    let known = daemon.setup().users().user_by_id(*uid).await.map_err(unavailable)?;
    let groups = known.map_or_else(|| query.groups.clone(), |user| user.groups);
    let (name, gecos, home, shell) = Default::default();
    let most = if position.is_some() { CHUNK_BYTES } else { TAIL_BYTES };
    let numbers =
        [most].into_iter().chain(position.iter().flat_map(|(inode, offset)| [*inode, *offset]));
    let words = ["sh", "-c", READ, "sh", path].map(str::to_owned);
    let spawn = Spawn {
        environment: vec!["PATH=/usr/bin:/bin".to_owned()],
        user: Some(User { uid: *uid, gid: *gid, groups, name, gecos, home, shell }),
        stdout: Output::Pipe,
        container: Some(container.to_owned()),
        ..Spawn::new("/bin/sh", words.into_iter().chain(numbers.map(|it| it.to_string())).collect())
    };
    // A running job may have a private /tmp.
    let is_live = daemon.ledger().live().any(|(job, ..)| job == query.job);
    let holder =
        if is_live { namespace::holder(daemon, query.job).await.ok().flatten() } else { None };
    let started = match holder {
        Some(holder) => daemon.env().proc().spawn_inside(spawn, &holder).await,
        None => daemon.env().proc().spawn(spawn).await,
    };
    let (mut child, mut printed) = (started.map_err(unavailable)?, Vec::new());
    if let Some(pipe) = child.take_pipe(Standard::Output) {
        pipe.take(HEADER_BYTES_MAX + most).read_to_end(&mut printed).await.map_err(unavailable)?;
    }
    match child.wait().await.map_err(unavailable)?.code() {
        Some(0) => chunk(path, &printed).map(Some).ok_or_else(|| unavailable("the reader failed")),
        Some(2) => Ok(None),
        Some(3) => Err(QueryError::new(ErrorKind::Invalid, "it is not a regular file")),
        Some(4) => Err(QueryError::new(ErrorKind::Invalid, "the job's owner may not read it")),
        _ => Err(unavailable("the reader failed")),
    }
}

fn chunk(path: &str, printed: &[u8]) -> Option<FileChunk> {
    let (header, data) = printed.split_at(printed.iter().position(|byte| *byte == b'\n')? + 1);
    let mut numbers = str::from_utf8(header).ok()?.split_whitespace().map(|word| word.parse().ok());
    let (inode, size, offset) = (numbers.next()??, numbers.next()??, numbers.next()??);
    let (path, length) = (path.to_owned(), data.len() as u64);
    Some(FileChunk { path, inode, size, offset, length, data: jose::base64(data) })
}

fn unavailable(cause: impl ToString) -> QueryError {
    QueryError::new(ErrorKind::Unavailable, cause.to_string())
}
