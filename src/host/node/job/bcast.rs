//! Receives the files that sbcast sends block by block.
//!
//! Processes running as the user write each file from a pipe and set its mode and times, so nothing
//! is written with more than the user's privileges.
//!
//! As in Slurm, the credential is verified with the first block only, because its signature may
//! expire during a long transfer. Later blocks must carry the same credential.

use std::borrow::Cow;
use std::path::Path;

use flurm_base::{JobId, Span, Time};
use flurm_ctld::Identity;
use flurm_node::access::check_sbcast_credential;
use flurm_node::launch::with_overrides;
use flurm_node::step::StepOrder;
use flurm_rt::{Child, Clock, Env, Fs, Ident, Mutex as AsyncMutex, Output, Proc, Spawn, Standard};
use flurm_wire::records::{FileBcast, SbcastBody};
use flurm_wire::{Errno, Release, StepId, UnixTime};
use tokio::io::AsyncWriteExt;

use crate::node::job::bcast_state::{Broadcasts, Program, Transfer, Verified};
use crate::node::state::NodeDaemon;

/// Maximum concurrent transfers.
const TRANSFERS_MAX: usize = 64;
/// An idle transfer is aborted after this time (Slurm's `FILE_BCAST_TIMEOUT`).
const IDLE_TIMEOUT: Span = Span::secs(300);
/// Flag: overwrite an existing file.
const FORCE: u16 = 1;
/// Flag: last block of the file.
const LAST_BLOCK: u16 = 2;
/// Flag: shared library of a previously sent executable.
const LIBRARY: u16 = 4;
/// Flag: executable whose shared libraries follow (`--send-libs`).
const PROGRAM: u16 = 8;
/// `--compress=lz4`: LZ4 block format, without framing.
const LZ4: u16 = 2;
/// Maximum decompressed block size. sbcast compresses at most ten times its block size at once.
const UNPACKED_MAX: usize = 1 << 30;
/// Maximum executables tracked for `--send-libs`; the oldest is evicted.
const PROGRAMS_MAX: usize = 1_000;
/// Permission bits that a file may get.
const MODE_MASK: u16 = 0o777;
const EEXIST: Errno = Errno(17);
const EACCES: Errno = Errno(13);
const EINVAL: Errno = Errno(22);
const EIO: Errno = Errno(5);
/// Copies stdin to `$1`. [`NEW_WRITER`] also fails if the file exists.
const WRITER: &str = "umask 077; exec cat > \"$1\"";
const NEW_WRITER: &str = "umask 077; set -C; exec cat > \"$1\"";
/// Sets the mode of `$1` to `$2` and, unless `$3` is 0, its atime and mtime to `$3` and `$4`.
const SET_ATTRIBUTES: &str = "chmod \"$2\" \"$1\" || exit 1; [ \"$3\" = 0 ] && exit 0; \
    touch -a -d \"@$3\" \"$1\" && touch -m -d \"@$4\" \"$1\"";
/// Creates the directory `$1` if it is missing.
const MAKE_DIR: &str = "[ -d \"$1\" ] || exec mkdir -m 700 \"$1\"";

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

/// Handles one `REQUEST_FILE_BCAST` block.
pub(crate) async fn receive_block<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    block: &FileBcast,
    caller: Identity,
) -> Errno {
    let verified = match authorize(daemon, release, block, caller).await {
        Ok(verified) => verified,
        Err(text) => {
            tracing::warn!("refused a file broadcast: {text}");
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    };
    let job = verified.body.step().job_id;
    let content = match decompress(block) {
        Ok(content) => content,
        Err((errno, text)) => {
            tracing::warn!(job, "refused a file broadcast: {text}");
            return errno;
        }
    };
    let Some(path) = path(daemon, block, &verified.body).await else { return EINVAL };
    match write(daemon, block, &content, &path, &verified, caller).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(errno) => errno,
    }
}

/// Verifies a block's credential and authorizes the caller.
async fn authorize<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    block: &FileBcast,
    caller: Identity,
) -> Result<Verified, String> {
    let known = match block.block_no > 1 || block.flags & LIBRARY != 0 {
        true => daemon.broadcasts().lock().await.known(&block.cred),
        false => None,
    };
    let verified = match known {
        Some(verified) => verified,
        None => {
            let body = daemon.setup().auth().open_sbcast(&block.cred, release).await?;
            if daemon.env().clock().wall() > Time::from_secs(body.expiration.0) {
                return Err("the credential has expired".into());
            }
            Verified { credential: block.cred.clone(), body }
        }
    };
    match check_sbcast_credential(&verified.body, caller.uid, &daemon.conf().name) {
        Ok(()) => Ok(verified),
        Err(error) => Err(format!("job {}: {error}", verified.body.step().job_id)),
    }
}

/// Decompresses a block.
fn decompress(block: &FileBcast) -> Result<Cow<'_, [u8]>, (Errno, String)> {
    let bytes = &block.block.0[..];
    match block.compress {
        0 => Ok(Cow::Borrowed(bytes)),
        _ if bytes.is_empty() => Ok(Cow::Borrowed(bytes)),
        LZ4 => {
            let size = block.uncomp_len as usize;
            if size > UNPACKED_MAX {
                return Err((EINVAL, format!("a block of {size} bytes is too large")));
            }
            let whole = lz4_flex::block::decompress(bytes, size);
            let whole = whole.map_err(|error| (Errno::SLURM_ERROR, error.to_string()))?;
            match whole.len() == size {
                true => Ok(Cow::Owned(whole)),
                false => {
                    Err((Errno::SLURM_ERROR, "decompressed block is shorter than declared".into()))
                }
            }
        }
        other => {
            Err((Errno::ESLURM_NOT_SUPPORTED, format!("unsupported compression type {other}")))
        }
    }
}

/// Returns the destination path; `None` if the name is invalid.
async fn path<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    body: &SbcastBody,
) -> Option<String> {
    let name = block.fname.as_deref()?;
    let (step, node) = (body.step(), &daemon.conf().name);
    if block.flags & LIBRARY == 0 {
        return name.starts_with('/').then(|| file_in(name, step, node));
    }
    if name.is_empty() || name.contains('/') || name == ".." || name == "." {
        return None;
    }
    // Clients before 24.05 do not name the executable.
    let named = block.exe_fname.as_deref().map(|program| file_in(program, step, node));
    let broadcasts = daemon.broadcasts().lock().await;
    let is_meant = |program: &&Program| named.as_ref().is_none_or(|named| program.path == *named);
    let program = broadcasts.programs(step).filter(is_meant).last()?;
    Some(format!("{}/{name}", program.libraries()))
}

/// Appends the file name that `srun --bcast` uses if `path` ends in `/` (`BCAST_FILE_FMT`).
fn file_in(path: &str, step: StepId, node: &str) -> String {
    match path.ends_with('/') {
        true => format!("{path}slurm_bcast_{}.{}_{node}", step.job_id, step.step_id),
        false => path.to_owned(),
    }
}

async fn write<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    content: &[u8],
    path: &str,
    verified: &Verified,
    caller: Identity,
) -> Result<(), Errno> {
    let key = (JobId(verified.body.step().job_id), caller.uid, path.to_owned());
    let now = daemon.env().clock().wall();
    let mut broadcasts = daemon.broadcasts().lock().await;
    let Broadcasts { transfers, programs } = &mut *broadcasts;
    transfers.retain(|_, transfer| now.since(transfer.last_block_at) < IDLE_TIMEOUT);
    if block.block_no == 1 {
        if transfers.len() >= TRANSFERS_MAX {
            return Err(EACCES);
        }
        if block.flags & PROGRAM != 0 {
            let program = Program { path: path.to_owned(), verified: verified.clone() };
            let dir = program.libraries();
            may_write(daemon, block, &dir).await?;
            run(daemon, caller, MAKE_DIR, &[&dir]).await?;
            if programs.len() >= PROGRAMS_MAX {
                programs.remove(0);
            }
            programs.push(program);
        }
        let transfer = begin(daemon, block, path, verified, caller).await?;
        transfers.insert(key.clone(), transfer);
    }
    let transfer = transfers.get_mut(&key).ok_or(Errno::SLURM_ERROR)?;
    // Blocks arrive in order, so this one is a duplicate.
    if block.block_no <= transfer.blocks {
        return Ok(());
    }
    let expected = transfer.blocks + 1 == block.block_no;
    let written = match expected {
        true => transfer.pipe.write_all(content).await.is_ok(),
        false => false,
    };
    transfer.blocks = block.block_no;
    transfer.last_block_at = now;
    let last = block.flags & LAST_BLOCK != 0;
    if written && !last {
        return Ok(());
    }
    let Some(Transfer { mut writer, pipe, .. }) = transfers.remove(&key) else { return Ok(()) };
    // Closing the pipe ends the writer.
    drop(pipe);
    drop(broadcasts);
    let status = writer.wait().await.map_err(|_| EIO)?;
    if status.0 != 0 || !written {
        return Err(EACCES);
    }
    set_attributes(daemon, block, path, caller).await
}

/// Points a step at its broadcast executable and prepends its libraries to `LD_LIBRARY_PATH`.
pub(crate) async fn apply_to_step<E: Env>(
    daemon: &NodeDaemon<E>,
    step: StepId,
    order: &mut StepOrder,
) {
    const NAME: &str = "LD_LIBRARY_PATH=";
    if let Some(program) = order.argv.first_mut() {
        *program = file_in(program, step, &order.node_name);
    }
    let broadcasts = daemon.broadcasts().lock().await;
    let mut dirs: Vec<String> = broadcasts.programs(step).map(Program::libraries).collect();
    if !dirs.is_empty() {
        let given = order.environment.iter().find_map(|entry| entry.strip_prefix(NAME));
        dirs.extend(given.map(str::to_owned));
        let all = format!("{NAME}{}", dirs.join(":"));
        order.environment = with_overrides(&order.environment, vec![all]);
    }
}

async fn begin<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    path: &str,
    verified: &Verified,
    caller: Identity,
) -> Result<Transfer<ChildOf<E>>, Errno> {
    may_write(daemon, block, path).await?;
    let script = if block.flags & FORCE != 0 { WRITER } else { NEW_WRITER };
    let spawn = shell(daemon, caller, script, &[path], Output::Pipe).await?;
    let started = daemon.env().proc().spawn(spawn).await;
    let mut writer = started.map_err(|error| {
        tracing::warn!("could not write {path}: {error}");
        EIO
    })?;
    let pipe = writer.take_pipe(Standard::Input).ok_or(EIO)?;
    let last_block_at = daemon.env().clock().wall();
    tracing::info!("uid {} is broadcasting a file to {path}", caller.uid);
    Ok(Transfer { writer, pipe, blocks: 0, last_block_at, verified: verified.clone() })
}

async fn set_attributes<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    path: &str,
    caller: Identity,
) -> Result<(), Errno> {
    let mode = format!("{:o}", block.modes & MODE_MASK);
    let time = |time: UnixTime| time.0.to_string();
    let (read, changed) = (time(block.atime), time(block.mtime));
    run(daemon, caller, SET_ATTRIBUTES, &[path, &mode, &read, &changed]).await
}

/// Fails if the path exists and `--force` was not given.
async fn may_write<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    path: &str,
) -> Result<(), Errno> {
    let force = block.flags & FORCE != 0;
    match force || daemon.env().fs().access(Path::new(path)).await.is_err() {
        true => Ok(()),
        false => Err(EEXIST),
    }
}

/// Runs a shell script as the caller and waits for it.
async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    caller: Identity,
    script: &str,
    arguments: &[&str],
) -> Result<(), Errno> {
    let spawn = shell(daemon, caller, script, arguments, Output::Null).await?;
    let mut child = daemon.env().proc().spawn(spawn).await.map_err(|_| EIO)?;
    let status = child.wait().await.map_err(|_| EIO)?;
    if status.0 == 0 { Ok(()) } else { Err(EACCES) }
}

/// Builds a shell process that runs as the caller.
async fn shell<E: Env>(
    daemon: &NodeDaemon<E>,
    caller: Identity,
    script: &str,
    arguments: &[&str],
    stdin: Output,
) -> Result<Spawn, Errno> {
    let found = daemon.env().ident().user_by_id(caller.uid).await.ok().flatten();
    let mut user = found.ok_or(Errno::ESLURM_USER_ID_MISSING)?;
    user.gid = caller.gid;
    let mut argv = ["sh", "-c", script, "sh"].map(str::to_owned).to_vec();
    argv.extend(arguments.iter().map(|argument| (*argument).to_owned()));
    Ok(Spawn {
        environment: vec!["PATH=/usr/bin:/bin".to_owned()],
        user: Some(user),
        stdin,
        ..Spawn::new("/bin/sh", argv)
    })
}

/// Aborts the transfers of a finished job.
pub(crate) async fn abort_transfers<E: Env>(daemon: &NodeDaemon<E>, job: JobId) {
    let mut broadcasts = daemon.broadcasts().lock().await;
    broadcasts.transfers.retain(|(of, ..), _| *of != job);
    broadcasts.programs.retain(|program| program.verified.body.step().job_id != job.0);
}

#[cfg(test)]
mod tests {
    use flurm_wire::Mem;

    use super::*;

    fn packed(compress: u16, bytes: &[u8], size: u32) -> FileBcast {
        let (block, block_len) = (Mem(bytes.to_vec()), bytes.len() as u32);
        FileBcast { compress, uncomp_len: size, block_len, block, ..FileBcast::default() }
    }

    #[test]
    fn invalid_compressed_blocks_are_refused() {
        let text = b"so it was, so it was, so it was, so it was";
        let small = lz4_flex::block::compress(text);
        let size = text.len() as u32;
        assert_eq!(&*decompress(&packed(LZ4, &small, size)).unwrap(), text);
        assert_eq!(&*decompress(&packed(0, text, size)).unwrap(), text);
        assert_eq!(&*decompress(&packed(LZ4, b"", 0)).unwrap(), b"", "an empty file");
        for (compress, bytes, size) in [
            (LZ4, &small[..], size - 1),
            (LZ4, &small[..], size + 1),
            (LZ4, &small[..small.len() / 2], size),
            (LZ4, &small[..], u32::MAX),
            (LZ4, &text[..], size),
            (1, &small[..], size),
        ] {
            assert!(decompress(&packed(compress, bytes, size)).is_err(), "{compress} {size}");
        }
    }

    #[test]
    fn a_directory_gets_a_per_step_file_name() {
        let step = StepId::step(12, 3);
        assert_eq!(file_in("/tmp/", step, "n1"), "/tmp/slurm_bcast_12.3_n1");
        assert_eq!(file_in("/tmp/a", step, "n1"), "/tmp/a");
    }
}
