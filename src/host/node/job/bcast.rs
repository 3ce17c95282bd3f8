//! Receives the files that sbcast sends block by block.
//!
//! Each file has its own [`Writer`], so a destination that hangs blocks only its own transfer.
//!
//! As in Slurm, the credential is verified with the first block only, because its signature may
//! expire during a long transfer. Later blocks must carry the same credential.

use std::borrow::Cow;
use std::path::PathBuf;

use flurm_base::{AttemptId, JobId, Time};
use flurm_ctld::Identity;
use flurm_node::access::CredentialError;
use flurm_node::access::check_sbcast_credential;
use flurm_node::launch::with_overrides;
use flurm_node::step::StepOrder;
use flurm_rt::{Clock, Env};
use flurm_wire::records::{FileBcast, SbcastBody};
use flurm_wire::{Errno, Release, StepId};

use crate::node::job::bcast_state::{Key, Program, Transfer, Verified};
use crate::node::job::bcast_writer::{Attributes, Block, Destination, Writer};
use crate::node::job::namespace;
use crate::node::state::NodeDaemon;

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
const EINVAL: Errno = Errno(22);

/// Why a block of `sbcast` is not authorized.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BcastError {
    #[error("the credential has expired")]
    Expired,
    #[error("job {job}: {source}")]
    Mismatch { job: u32, source: CredentialError },
    /// The credential cannot be verified.
    #[error(transparent)]
    Credential(crate::auth::error::CredentialError),
}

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
    let Some(path) = path(daemon, block, &verified.body) else { return EINVAL };
    let key = (JobId(job), caller.uid, path);
    if block.block_no == 1 {
        let begun = match namespace::holder(daemon, JobId(job)).await {
            Ok(namespace) => begin(daemon, block, &key, verified, (caller, namespace)),
            Err(text) => {
                tracing::warn!(job, "refused a file broadcast: {text}");
                Err(Errno::ESLURM_INVALID_JOB_ID)
            }
        };
        if let Err(errno) = begun {
            return errno;
        }
    }
    write(daemon, block, content.into_owned(), &key).await.err().unwrap_or(Errno::SLURM_SUCCESS)
}

/// Verifies a block's credential and authorizes the caller.
async fn authorize<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    block: &FileBcast,
    caller: Identity,
) -> Result<Verified, BcastError> {
    let known = match block.block_no > 1 || block.flags & LIBRARY != 0 {
        true => daemon.broadcasts().known(&block.cred),
        false => None,
    };
    let verified = match known {
        Some(verified) => verified,
        None => {
            let body = daemon
                .setup()
                .auth()
                .open_sbcast(&block.cred, release)
                .await
                .map_err(BcastError::Credential)?;
            if daemon.env().clock().wall() > Time::from_secs(body.expiration.0) {
                return Err(BcastError::Expired);
            }
            Verified { credential: block.cred.clone(), body }
        }
    };
    match check_sbcast_credential(&verified.body, caller.uid, &daemon.conf().name) {
        Ok(()) => Ok(verified),
        Err(error) => Err(BcastError::Mismatch { job: verified.body.step().job_id, source: error }),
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
fn path<E: Env>(daemon: &NodeDaemon<E>, block: &FileBcast, body: &SbcastBody) -> Option<String> {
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
    let broadcasts = daemon.broadcasts();
    let is_selected =
        |program: &&Program| named.as_ref().is_none_or(|named| program.path == *named);
    let program = broadcasts.programs(step).filter(is_selected).last()?;
    Some(format!("{}/{name}", program.libraries()))
}

/// Appends the file name that `srun --bcast` uses if `path` ends in `/` (`BCAST_FILE_FMT`).
fn file_in(path: &str, step: StepId, node: &str) -> String {
    match path.ends_with('/') {
        true => format!("{path}slurm_bcast_{}.{}_{node}", step.job_id, step.step_id),
        false => path.to_owned(),
    }
}

/// Starts the transfer that a first block announces.
fn begin<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    key: &Key,
    verified: Verified,
    (owner, namespace): (Identity, Option<PathBuf>),
) -> Result<(), Errno> {
    let (job, _, path) = key.clone();
    let scope = daemon.attempt(job, AttemptId(verified.body.step().sluid)).container();
    let mut broadcasts = daemon.broadcasts();
    let Some(number) = broadcasts.make_room(key) else {
        tracing::warn!(job = job.0, "refused a file broadcast: too many are in progress");
        return Err(Errno::EAGAIN);
    };
    let mut libraries = None;
    if block.flags & PROGRAM != 0 {
        let program = Program { path: path.clone(), verified: verified.clone() };
        libraries = Some(program.libraries());
        broadcasts.add_program(program);
    }
    let (force, container) = (block.flags & FORCE != 0, format!("{scope}_bcast{number}"));
    let writer = Writer::start(
        daemon.setup(),
        Destination { path, libraries, force, owner, container, namespace },
    );
    broadcasts.transfers.insert(key.clone(), Transfer { writer, blocks: 0, verified });
    Ok(())
}

/// Passes a block to its transfer, and waits until it is written.
async fn write<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    content: Vec<u8>,
    key: &Key,
) -> Result<(), Errno> {
    let writing = {
        let mut broadcasts = daemon.broadcasts();
        let transfer = broadcasts.transfers.get_mut(key).ok_or(Errno::SLURM_ERROR)?;
        // Blocks arrive in order, so this one is a duplicate.
        if block.block_no <= transfer.blocks {
            return Ok(());
        }
        if transfer.blocks + 1 < block.block_no {
            broadcasts.transfers.remove(key);
            return Err(EINVAL);
        }
        transfer.blocks = block.block_no;
        let attributes = Attributes { mode: block.modes, atime: block.atime, mtime: block.mtime };
        let attributes = (block.flags & LAST_BLOCK != 0).then_some(attributes);
        transfer.writer.write(Block { content, attributes })
    };
    writing.await
}

/// Points a step at its broadcast executable and prepends its libraries to `LD_LIBRARY_PATH`.
pub(crate) fn apply_to_step<E: Env>(daemon: &NodeDaemon<E>, step: StepId, order: &mut StepOrder) {
    const NAME: &str = "LD_LIBRARY_PATH=";
    if let Some(program) = order.argv.first_mut() {
        *program = file_in(program, step, &order.node_name);
    }
    let broadcasts = daemon.broadcasts();
    let mut dirs: Vec<String> = broadcasts.programs(step).map(Program::libraries).collect();
    if !dirs.is_empty() {
        let given = order.environment.iter().find_map(|entry| entry.strip_prefix(NAME));
        dirs.extend(given.map(str::to_owned));
        let all = format!("{NAME}{}", dirs.join(":"));
        order.environment = with_overrides(&order.environment, vec![all]);
    }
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
