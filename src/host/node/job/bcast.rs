//! Files that sbcast copies onto this node, block by block, written as their user.
//!
//! One process of the user writes one file: it opens the file, takes the blocks from a pipe, and at
//! last sets mode and times. So nothing is written with more rights than the user has.
//!
//! A credential is checked with a file's first block, as Slurm does it: it may be older than its signature
//! lasts when a long file ends. What comes later must show the same one.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

use flurm_base::{Hostlist, JobId, Span, Time};
use flurm_ctld::Identity;
use flurm_node::step::StepOrder;
use flurm_rt::{Child, Clock, Env, Fs, Ident, Mutex as AsyncMutex, Output, Proc, Spawn, Standard};
use flurm_wire::records::{FileBcast, SbcastBody, SbcastCredential};
use flurm_wire::{Errno, Release, StepId, UnixTime};
use tokio::io::AsyncWriteExt;

use crate::node::NodeDaemon;
use crate::node::resources::gres;

/// Transfers at once; the next is refused.
const TRANSFERS_MAX: usize = 64;
/// A transfer of which nothing comes for so long is given up (Slurm's `FILE_BCAST_TIMEOUT`).
const SILENCE_MAX: Span = Span::secs(300);
/// A file that is there may be replaced.
const FORCE: u16 = 1;
/// The last block.
const LAST_BLOCK: u16 = 2;
/// A shared object of a program that came before it.
const LIBRARY: u16 = 4;
/// A program whose shared objects follow (`--send-libs`).
const PROGRAM: u16 = 8;
/// `--compress=lz4`: blocks of LZ4 without its frames.
const LZ4: u16 = 2;
/// A block must not be larger once it is unpacked. sbcast packs ten times a block's size at most.
const UNPACKED_MAX: usize = 1 << 30;
/// Programs with shared objects that are remembered; the oldest is forgotten.
const PROGRAMS_MAX: usize = 1_000;
/// Permission bits that a file may get.
const MODE_MASK: u16 = 0o777;
const EEXIST: Errno = Errno(17);
const EACCES: Errno = Errno(13);
const EINVAL: Errno = Errno(22);
const EIO: Errno = Errno(5);
/// Takes the blocks; `$1` is the file. Without the right to replace it the file must be new.
const WRITER: &str = "umask 077; exec cat > \"$1\"";
const NEW_WRITER: &str = "umask 077; set -C; exec cat > \"$1\"";
/// Settles the file `$1`: mode `$2`, and the times `$3` and `$4` where they are kept.
const SETTLER: &str = "chmod \"$2\" \"$1\" || exit 1; [ \"$3\" = 0 ] && exit 0; \
    touch -a -d \"@$3\" \"$1\" && touch -m -d \"@$4\" \"$1\"";
/// Makes the folder `$1` unless it is there.
const FOLDER_MAKER: &str = "[ -d \"$1\" ] || exec mkdir -m 700 \"$1\"";

/// Which file.
type Key = (JobId, u32, String);

/// A file that is being written.
pub(crate) struct Transfer<C: Child> {
    writer: C,
    pipe: C::Pipe,
    blocks: u32,
    last_heard: Time,
    shown: Shown,
}

/// A credential that was found to be genuine, and what it says.
#[derive(Clone)]
struct Shown {
    credential: SbcastCredential,
    body: SbcastBody,
}

/// A program that was copied here with its shared objects.
struct Program {
    path: String,
    shown: Shown,
}

impl Program {
    /// Where its shared objects are.
    fn libraries(&self) -> String {
        format!("{}_libs", self.path)
    }
}

/// What is, and was, copied to a node.
pub(crate) struct Copies<C: Child> {
    transfers: BTreeMap<Key, Transfer<C>>,
    programs: Vec<Program>,
}

impl<C: Child> Default for Copies<C> {
    fn default() -> Self {
        Self { transfers: BTreeMap::new(), programs: Vec::new() }
    }
}

impl<C: Child> Copies<C> {
    /// What a credential says that was checked before.
    fn known(&self, credential: &SbcastCredential) -> Option<Shown> {
        let of_files = self.transfers.values().map(|transfer| &transfer.shown);
        let mut all = of_files.chain(self.programs.iter().map(|program| &program.shown));
        all.find(|shown| shown.credential == *credential).cloned()
    }

    /// Those of a step, which has one owner.
    fn programs(&self, step: StepId) -> impl Iterator<Item = &Program> {
        self.programs.iter().filter(move |program| {
            let own = program.shown.body.step();
            (own.job_id, own.step_id) == (step.job_id, step.step_id)
        })
    }
}

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

/// Takes a block.
pub(crate) async fn take<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    block: &FileBcast,
    asker: Identity,
) -> Errno {
    let shown = match shown(daemon, release, block, asker).await {
        Ok(shown) => shown,
        Err(text) => {
            tracing::warn!("refused a file: {text}");
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        }
    };
    let job = shown.body.step().job_id;
    let content = match unpacked(block) {
        Ok(content) => content,
        Err((errno, text)) => {
            tracing::warn!(job, "refused a file: {text}");
            return errno;
        }
    };
    let Some(path) = path(daemon, block, &shown.body).await else { return EINVAL };
    match write(daemon, block, &content, &path, &shown, asker).await {
        Ok(()) => Errno::SLURM_SUCCESS,
        Err(errno) => errno,
    }
}

/// What a block's credential allows.
async fn shown<E: Env>(
    daemon: &NodeDaemon<E>,
    release: Release,
    block: &FileBcast,
    asker: Identity,
) -> Result<Shown, String> {
    let known = match block.block_no > 1 || block.flags & LIBRARY != 0 {
        true => daemon.copies().lock().await.known(&block.cred),
        false => None,
    };
    let shown = match known {
        Some(shown) => shown,
        None => {
            let body = daemon.setup().auth().open_sbcast(&block.cred, release).await?;
            if daemon.env().clock().wall() > Time::from_secs(body.expiration.0) {
                return Err("the credential has expired".into());
            }
            Shown { credential: block.cred.clone(), body }
        }
    };
    match objection(daemon, &shown.body, asker) {
        None => Ok(shown),
        Some(text) => Err(format!("job {}: {text}", shown.body.step().job_id)),
    }
}

/// A block as it was in the file.
fn unpacked(block: &FileBcast) -> Result<Cow<'_, [u8]>, (Errno, String)> {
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
                false => Err((Errno::SLURM_ERROR, "a block is shorter than it says".into())),
            }
        }
        other => Err((Errno::ESLURM_NOT_SUPPORTED, format!("its compression is {other}"))),
    }
}

fn objection<E: Env>(daemon: &NodeDaemon<E>, body: &SbcastBody, asker: Identity) -> Option<String> {
    let owner = if body.id.uid == 0 { body.uid } else { body.id.uid };
    if asker.uid != owner {
        return Some(format!("uid {} shows a credential of uid {owner}", asker.uid));
    }
    let own = daemon.conf().name.as_str();
    match Hostlist::parse(body.nodes.as_deref().unwrap_or("")) {
        Ok(hosts) if hosts.contains(own) => None,
        Ok(hosts) => Some(format!("the credential is for other nodes: {hosts}")),
        Err(error) => Some(error.to_string()),
    }
}

/// Where the file goes.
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
    // Clients before 24.05 do not say which program it belongs to.
    let named = block.exe_fname.as_deref().map(|program| file_in(program, step, node));
    let copies = daemon.copies().lock().await;
    let is_meant = |program: &&Program| named.as_ref().is_none_or(|named| program.path == *named);
    let program = copies.programs(step).filter(is_meant).last()?;
    Some(format!("{}/{name}", program.libraries()))
}

/// The file that `srun --bcast` writes and starts where it names a folder, which ends with `/`; any other
/// path as it is. Source: `BCAST_FILE_FMT`.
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
    shown: &Shown,
    asker: Identity,
) -> Result<(), Errno> {
    let key = (JobId(shown.body.step().job_id), asker.uid, path.to_owned());
    let now = daemon.env().clock().wall();
    let mut copies = daemon.copies().lock().await;
    let Copies { transfers, programs } = &mut *copies;
    transfers.retain(|_, transfer| now.since(transfer.last_heard) < SILENCE_MAX);
    if block.block_no == 1 {
        if transfers.len() >= TRANSFERS_MAX {
            return Err(EACCES);
        }
        if block.flags & PROGRAM != 0 {
            let program = Program { path: path.to_owned(), shown: shown.clone() };
            let folder = program.libraries();
            may_write(daemon, block, &folder).await?;
            run(daemon, asker, FOLDER_MAKER, &[&folder]).await?;
            if programs.len() >= PROGRAMS_MAX {
                programs.remove(0);
            }
            programs.push(program);
        }
        let transfer = begin(daemon, block, path, shown, asker).await?;
        transfers.insert(key.clone(), transfer);
    }
    let transfer = transfers.get_mut(&key).ok_or(Errno::SLURM_ERROR)?;
    // Blocks come in their order; one that comes again was written already.
    if block.block_no <= transfer.blocks {
        return Ok(());
    }
    let expected = transfer.blocks + 1 == block.block_no;
    let written = match expected {
        true => transfer.pipe.write_all(content).await.is_ok(),
        false => false,
    };
    transfer.blocks = block.block_no;
    transfer.last_heard = now;
    let last = block.flags & LAST_BLOCK != 0;
    if written && !last {
        return Ok(());
    }
    let Some(Transfer { mut writer, pipe, .. }) = transfers.remove(&key) else { return Ok(()) };
    // Closing the pipe ends the writer.
    drop(pipe);
    drop(copies);
    let status = writer.wait().await.map_err(|_| EIO)?;
    if status.0 != 0 || !written {
        return Err(EACCES);
    }
    settle(daemon, block, path, asker).await
}

/// Lets the tasks of a step find what was copied for them: the program, and before all others its shared objects.
pub(crate) async fn lead_to_copies<E: Env>(
    daemon: &NodeDaemon<E>,
    step: StepId,
    order: &mut StepOrder,
) {
    const NAME: &str = "LD_LIBRARY_PATH=";
    if let Some(program) = order.argv.first_mut() {
        *program = file_in(program, step, &order.node_name);
    }
    let copies = daemon.copies().lock().await;
    let mut folders: Vec<String> = copies.programs(step).map(Program::libraries).collect();
    if !folders.is_empty() {
        let given = order.environment.iter().find_map(|entry| entry.strip_prefix(NAME));
        folders.extend(given.map(str::to_owned));
        let all = format!("{NAME}{}", folders.join(":"));
        order.environment = gres::put(&order.environment, vec![all]);
    }
}

async fn begin<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    path: &str,
    shown: &Shown,
    asker: Identity,
) -> Result<Transfer<ChildOf<E>>, Errno> {
    may_write(daemon, block, path).await?;
    let script = if block.flags & FORCE != 0 { WRITER } else { NEW_WRITER };
    let spawn = shell(daemon, asker, script, &[path], Output::Pipe).await?;
    let started = daemon.env().proc().spawn(spawn).await;
    let mut writer = started.map_err(|error| {
        tracing::warn!("could not write {path}: {error}");
        EIO
    })?;
    let pipe = writer.take_pipe(Standard::Input).ok_or(EIO)?;
    let last_heard = daemon.env().clock().wall();
    tracing::info!("uid {} copies a file to {path}", asker.uid);
    Ok(Transfer { writer, pipe, blocks: 0, last_heard, shown: shown.clone() })
}

async fn settle<E: Env>(
    daemon: &NodeDaemon<E>,
    block: &FileBcast,
    path: &str,
    asker: Identity,
) -> Result<(), Errno> {
    let mode = format!("{:o}", block.modes & MODE_MASK);
    let time = |time: UnixTime| time.0.to_string();
    let (read, changed) = (time(block.atime), time(block.mtime));
    run(daemon, asker, SETTLER, &[path, &mode, &read, &changed]).await
}

/// What is there may be replaced only where the user says so.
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

/// Runs a shell script as a user, to its end.
async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    asker: Identity,
    script: &str,
    arguments: &[&str],
) -> Result<(), Errno> {
    let spawn = shell(daemon, asker, script, arguments, Output::Null).await?;
    let mut child = daemon.env().proc().spawn(spawn).await.map_err(|_| EIO)?;
    let status = child.wait().await.map_err(|_| EIO)?;
    if status.0 == 0 { Ok(()) } else { Err(EACCES) }
}

/// A shell script that runs as a user.
async fn shell<E: Env>(
    daemon: &NodeDaemon<E>,
    asker: Identity,
    script: &str,
    arguments: &[&str],
    stdin: Output,
) -> Result<Spawn, Errno> {
    let found = daemon.env().ident().user_by_id(asker.uid).await.ok().flatten();
    let mut user = found.ok_or(Errno::ESLURM_USER_ID_MISSING)?;
    user.gid = asker.gid;
    let mut argv = ["sh", "-c", script, "sh"].map(str::to_owned).to_vec();
    argv.extend(arguments.iter().map(|argument| (*argument).to_owned()));
    Ok(Spawn {
        environment: vec!["PATH=/usr/bin:/bin".to_owned()],
        user: Some(user),
        stdin,
        ..Spawn::new("/bin/sh", argv)
    })
}

/// Gives up what is still being copied for a job that has ended.
pub(crate) async fn forget<E: Env>(daemon: &NodeDaemon<E>, job: JobId) {
    let mut copies = daemon.copies().lock().await;
    copies.transfers.retain(|(of, ..), _| *of != job);
    copies.programs.retain(|program| program.shown.body.step().job_id != job.0);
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
    fn what_does_not_unpack_is_refused() {
        let text = b"so it was, so it was, so it was, so it was";
        let small = lz4_flex::block::compress(text);
        let size = text.len() as u32;
        assert_eq!(&*unpacked(&packed(LZ4, &small, size)).unwrap(), text);
        assert_eq!(&*unpacked(&packed(0, text, size)).unwrap(), text);
        assert_eq!(&*unpacked(&packed(LZ4, b"", 0)).unwrap(), b"", "an empty file");
        for (compress, bytes, size) in [
            (LZ4, &small[..], size - 1),
            (LZ4, &small[..], size + 1),
            (LZ4, &small[..small.len() / 2], size),
            (LZ4, &small[..], u32::MAX),
            (LZ4, &text[..], size),
            (1, &small[..], size),
        ] {
            assert!(unpacked(&packed(compress, bytes, size)).is_err(), "{compress} {size}");
        }
    }

    #[test]
    fn a_folder_gets_a_name_that_the_step_knows() {
        let step = StepId::step(12, 3);
        assert_eq!(file_in("/tmp/", step, "n1"), "/tmp/slurm_bcast_12.3_n1");
        assert_eq!(file_in("/tmp/a", step, "n1"), "/tmp/a");
    }
}
