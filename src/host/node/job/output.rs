//! Reads a job's output file for `flurm logs` and the dashboard.
//!
//! Only the file of the attempt's [`OutputRecord`] is served. A process with the user's present groups
//! reads it, so it is open to that user now, and a hung file system blocks no thread of the daemon.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flurm_node::output::{OutputFile, OutputRecord};
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_rt::{
    AsyncRuntime, Child, Container, Env, Fs, Ident, Output, Proc, Spawn, Standard, User,
};
use tokio::io::AsyncReadExt;

use crate::admin::admission::Admitted;
use crate::admin::node::{Cursor, FileChunk, FileQuery, READ_MAX};
use crate::auth::jose;
use crate::node::job::namespace;
use crate::node::state::NodeDaemon;
use crate::task::detach;

/// The most bytes of one reply, and of one from the end of the file.
const CHUNK_BYTES: u64 = 256 << 10;
const TAIL_BYTES: u64 = 64 << 10;
/// Room for the line that precedes the data.
const HEADER_BYTES_MAX: u64 = 128;
const RECORD_BYTES_MAX: usize = 1 << 20;
/// Most readers of one user's files. One that cannot be killed keeps its place.
const USER_READERS_MAX: usize = 8;
const KILL_PAUSE: Duration = Duration::from_secs(1);

/// Takes the path, the inode, the least offset, the most bytes, and the offset unless it is to read the
/// end. Prints the size, the offset and the modification time on a line, and then the data.
const READ: &str = r#"file=$1 inode=$2 first=$3 most=$4 offset=$5
[ -e "$file" ] || exit 3; [ -f "$file" ] || exit 4; [ -r "$file" ] || exit 5
exec < "$file"; set -- $(stat -Lc '%i %s %.9Y' /dev/stdin); [ "$1" = "$inode" ] || exit 4
if [ -z "$offset" ]; then offset=$(($2 - most > first ? $2 - most : first))
elif [ "$2" -lt "$offset" ]; then offset=$first; fi
echo "$2 $offset $3"
[ "$2" -le "$offset" ] || tail -c "+$((offset + 1))" | head -c "$(($2 - offset < most ? $2 - offset : most))""#;

/// The result of [`READ`].
struct Part {
    size: u64,
    offset: u64,
    modified: (i64, i64),
    data: Vec<u8>,
}

/// Returns `None` if the node has no record of the attempt.
pub(crate) async fn read<E: Env>(
    daemon: &NodeDaemon<E>,
    query: &FileQuery,
) -> Result<Option<FileChunk>, QueryError> {
    let bytes = daemon.env().fs().read(&daemon.spool().output(query.job), RECORD_BYTES_MAX).await;
    let record = bytes.ok().and_then(|bytes| OutputRecord::decode(&bytes));
    let is_wanted =
        |it: &OutputRecord| it.uid == query.owner && [0, it.attempt.0].contains(&query.attempt.0);
    let Some(record) = record.filter(is_wanted) else { return Ok(None) };
    let file = if query.is_error { record.files.last() } else { record.files.first() };
    let Some(file) = file else { return Ok(None) };
    let chunk = read_file(daemon, query, &record, file).await;
    let place = format!("{} on {}", file.path, daemon.conf().name);
    chunk.map(Some).map_err(|it| QueryError::new(it.kind, format!("{place}: {}", it.message)))
}

async fn read_file<E: Env>(
    daemon: &NodeDaemon<E>,
    query: &FileQuery,
    record: &OutputRecord,
    file: &OutputFile,
) -> Result<FileChunk, QueryError> {
    let inode = file.inode.ok_or_else(|| invalid("the job has not opened it as a regular file"))?;
    let first = if record.continues && query.may_see_all { 0 } else { file.start };
    let offset = query.cursor.map(|cursor| {
        let continues = cursor.attempt == record.attempt.0 || record.continues;
        if continues && cursor.inode == inode { cursor.offset.max(first) } else { first }
    });
    let most = if offset.is_some() { CHUNK_BYTES } else { TAIL_BYTES };
    let numbers = [inode, first, most].into_iter().chain(offset).map(|it| it.to_string());
    let words = ["sh", "-c", READ, "sh", &file.path].map(str::to_owned);
    let part = run(daemon, query, words.into_iter().chain(numbers).collect()).await?;
    let has_changed = file.end.is_some_and(|end| end != (part.size, part.modified));
    if has_changed && !query.may_see_all {
        let text = "it has changed since the job ended, so only the job's owner may read it";
        return Err(QueryError::new(ErrorKind::Denied, text));
    }
    let next = part.offset.saturating_add(part.data.len() as u64);
    Ok(FileChunk {
        path: file.path.clone(),
        has_error_file: record.files.len() > 1,
        has_changed,
        is_reset: query.cursor.is_some_and(|cursor| part.offset < cursor.offset),
        size: part.size.saturating_sub(first),
        offset: part.offset.saturating_sub(first),
        next: Cursor { attempt: record.attempt.0, inode, offset: next },
        data: jose::base64(&part.data),
    })
}

/// Runs [`READ`] with these arguments, within the user's limits.
async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    query: &FileQuery,
    argv: Vec<String>,
) -> Result<Part, QueryError> {
    let admitted = daemon.output_readers().admit_within(query.reader, USER_READERS_MAX)?;
    let mut number = [0; 8];
    daemon.env().random(&mut number);
    let name =
        format!("flurm_{}_output_{:x}", daemon.setup().cluster_realm(), u64::from_ne_bytes(number));
    let container = daemon.env().proc().container(&name).await.map_err(unavailable)?;
    let reading = async {
        let spawn = Spawn {
            environment: vec!["PATH=/usr/bin:/bin".to_owned()],
            user: Some(reader(daemon.env(), query, Arc::clone(&admitted)).await?),
            stdout: Output::Pipe,
            container: Some(name.clone()),
            ..Spawn::new("/bin/sh", argv)
        };
        // A running job may have a private /tmp, and may have opened the file before it got that.
        if daemon.ledger().live().any(|(job, ..)| job == query.job)
            && let Ok(Some(holder)) = namespace::holder(daemon, query.job).await
            && let Ok(part) = run_in(daemon.env(), spawn.clone(), Some(holder.as_path())).await
        {
            return Ok(part);
        }
        run_in(daemon.env(), spawn, None).await
    };
    let result = E::Rt::timeout(READ_MAX, Box::pin(reading)).await;
    detach::<E>(async move {
        while container.remove().await.is_err() && matches!(container.kill().await, Ok(true)) {
            E::Rt::sleep(KILL_PAUSE).await;
        }
        drop(admitted);
    });
    result.unwrap_or_else(|_| Err(unavailable("the file system or name service does not respond")))
}

/// Looks the reader up without a cache. A lookup that hangs keeps the reader's place.
async fn reader<E: Env>(
    env: &E,
    query: &FileQuery,
    admitted: Arc<Admitted>,
) -> Result<User, QueryError> {
    let (env, uid) = (env.clone(), query.reader);
    let lookup = E::Rt::spawn(async move {
        let _admitted = admitted;
        env.ident().user_by_id(uid).await
    });
    let known = lookup.await.map_err(unavailable)?.map_err(unavailable)?;
    let groups = known.map(|user| (user.gid, user.groups)).or_else(|| query.groups.clone());
    let (gid, groups) = groups.ok_or_else(|| invalid(&format!("no user has uid {uid}")))?;
    let (name, gecos, home, shell) = Default::default();
    Ok(User { uid, gid, groups, name, gecos, home, shell })
}

async fn run_in<E: Env>(
    env: &E,
    spawn: Spawn,
    namespace: Option<&Path>,
) -> Result<Part, QueryError> {
    let uid = spawn.user.as_ref().map_or(0, |user| user.uid);
    let started = match namespace {
        Some(holder) => env.proc().spawn_inside(spawn, holder).await,
        None => env.proc().spawn(spawn).await,
    };
    let (mut child, mut printed) = (started.map_err(unavailable)?, Vec::new());
    if let Some(pipe) = child.take_pipe(Standard::Output) {
        let mut pipe = pipe.take(HEADER_BYTES_MAX + CHUNK_BYTES);
        pipe.read_to_end(&mut printed).await.map_err(unavailable)?;
    }
    match child.wait().await.map_err(unavailable)?.code() {
        Some(0) => parse(&printed).ok_or_else(|| unavailable("the reader failed")),
        Some(3) => Err(invalid(&format!("it no longer exists, or uid {uid} may not reach it"))),
        Some(4) => Err(invalid("another file has replaced the job's")),
        Some(5) => Err(invalid(&format!("uid {uid} may not read it"))),
        _ => Err(unavailable("the reader failed")),
    }
}

fn parse(printed: &[u8]) -> Option<Part> {
    let (header, data) = printed.split_at(printed.iter().position(|byte| *byte == b'\n')? + 1);
    let mut words = str::from_utf8(header).ok()?.trim_end().split([' ', '.']);
    let (size, offset) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let modified = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(Part { size, offset, modified, data: data.to_vec() })
}

fn invalid(cause: &str) -> QueryError {
    QueryError::new(ErrorKind::Invalid, cause)
}

fn unavailable(cause: impl ToString) -> QueryError {
    QueryError::new(ErrorKind::Unavailable, cause.to_string())
}
