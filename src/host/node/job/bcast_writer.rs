//! Writes one broadcast file, in a task of its own.
//!
//! Only processes of the user touch the destination, so nothing is examined or written with more
//! than the user's privileges, and a hung file system blocks no thread of the daemon. They run in a
//! container that is killed when the transfer is aborted or stalls.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flurm_ctld::Identity;
use flurm_rt::{
    AsyncRuntime, Child, Container, Env, Mpsc, MpscReceiver, MpscSender, Oneshot, OneshotSender,
    Output, Proc, Select2, Spawn, Standard, User,
};
use flurm_wire::{Errno, UnixTime};
use tokio::io::AsyncWriteExt;

use crate::setup::Setup;
use crate::task::detach;

/// A transfer is aborted if no block arrives for this long (Slurm's `FILE_BCAST_TIMEOUT`).
const IDLE_MAX: Duration = Duration::from_secs(300);
/// A transfer is aborted if writing one block takes this long.
const BLOCK_TIME_MAX: Duration = Duration::from_secs(120);
/// Interval and maximum number of attempts to remove the container of a killed writer.
const REMOVE_PAUSE: Duration = Duration::from_millis(200);
const REMOVE_TRIES_MAX: u32 = 50;
/// Permission bits that a file may get.
const MODE_MASK: u16 = 0o777;

const EIO: Errno = Errno(5);
const EACCES: Errno = Errno(13);
const EEXIST: Errno = Errno(17);
const ETIMEDOUT: Errno = Errno(110);
const ECANCELED: Errno = Errno(125);

/// Without `--force`, precedes a script that creates `$1`. Exits with [`EEXIST`].
const REFUSE_EXISTING: &str = "[ -e \"$1\" ] && exit 17; set -C; ";
/// Copies stdin to `$1`.
const WRITE: &str = "umask 077; exec cat > \"$1\"";
/// Creates the directory `$1` if it is missing.
const MAKE_DIR: &str = "[ -d \"$1\" ] || exec mkdir -m 700 \"$1\"";
/// Sets the mode of `$1` to `$2` and, unless `$3` is 0, its atime and mtime to `$3` and `$4`.
const SET_ATTRIBUTES: &str = "chmod \"$2\" \"$1\" || exit 1; [ \"$3\" = 0 ] && exit 0; \
    touch -a -d \"@$3\" \"$1\" && touch -m -d \"@$4\" \"$1\"";

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;
type OneshotOf<E> = <<E as Env>::Rt as AsyncRuntime>::Oneshot;
type MpscOf<E> = <<E as Env>::Rt as AsyncRuntime>::Mpsc;
/// A block, and where to send the result of writing it.
type Request<E> = (Block, <OneshotOf<E> as Oneshot>::Sender<Result<(), Errno>>);

/// Where and as whom a file is written.
pub(super) struct Destination {
    pub(super) path: String,
    /// Directory to create for its shared libraries.
    pub(super) libraries: Option<String>,
    /// Whether to overwrite an existing file.
    pub(super) force: bool,
    pub(super) owner: Identity,
    /// Name of a container that nothing else uses.
    pub(super) container: String,
    /// Holder of the job's mount namespace, in which the path is meant.
    pub(super) namespace: Option<PathBuf>,
}

/// The next part of a file.
pub(super) struct Block {
    pub(super) content: Vec<u8>,
    /// Set in the last block.
    pub(super) attributes: Option<Attributes>,
}

/// Mode and times of a complete file.
pub(super) struct Attributes {
    pub(super) mode: u16,
    pub(super) atime: UnixTime,
    pub(super) mtime: UnixTime,
}

/// Handle to the task that writes a file. Dropping it aborts the task.
pub(super) struct Writer<E: Env> {
    requests: <MpscOf<E> as Mpsc>::Sender<Request<E>>,
    ended: Arc<AtomicBool>,
    _keep: <OneshotOf<E> as Oneshot>::Sender<()>,
}

impl<E: Env> Writer<E> {
    /// Starts the task. Errors are reported with the first block that they affect.
    pub(super) fn start(setup: &Setup<E>, to: Destination) -> Self {
        let (requests, queue) = MpscOf::<E>::channel(1);
        let (keep, dropped) = OneshotOf::<E>::channel::<()>();
        let ended = Arc::new(AtomicBool::new(false));
        let (task, flag) = (Task { setup: setup.clone(), to }, Arc::clone(&ended));
        detach::<E>(async move {
            let served = E::Rt::select2(dropped, Box::pin(task.serve(queue, &flag))).await;
            task.clean_up(matches!(served, Select2::Second(Ok(())))).await;
        });
        Self { requests, ended, _keep: keep }
    }

    /// Whether the file is complete, or has failed.
    pub(super) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Writes a block. The future does not borrow the handle, and fails once that is dropped.
    pub(super) fn write(&self, block: Block) -> impl Future<Output = Result<(), Errno>> + use<E> {
        let requests = self.requests.clone();
        async move {
            let (reply, result) = OneshotOf::<E>::channel();
            requests.send((block, reply)).await.map_err(|_| ECANCELED)?;
            result.await.map_err(|_| ECANCELED)?
        }
    }
}

struct Task<E: Env> {
    setup: Setup<E>,
    to: Destination,
}

/// A file whose writing process runs.
struct Open<E: Env> {
    user: User,
    process: ChildOf<E>,
    pipe: <ChildOf<E> as Child>::Pipe,
}

impl<E: Env> Task<E> {
    /// Writes blocks until the file is complete or fails, and then sets `ended`.
    async fn serve(
        &self,
        mut queue: <MpscOf<E> as Mpsc>::Receiver<Request<E>>,
        ended: &AtomicBool,
    ) -> Result<(), Errno> {
        let mut open = None;
        while let Ok(Some((block, reply))) = E::Rt::timeout(IDLE_MAX, queue.recv()).await {
            let writing = Box::pin(self.write(&mut open, &block));
            let result = E::Rt::timeout(BLOCK_TIME_MAX, writing).await.unwrap_or_else(|_| {
                flurm_base::sometimes!("a broadcast was aborted because its file hung");
                tracing::warn!("aborted a file broadcast: writing {} timed out", self.to.path);
                Err(ETIMEDOUT)
            });
            let is_over = result.is_err() || block.attributes.is_some();
            ended.store(is_over, Ordering::Release);
            // The request's connection may be gone.
            let _ = reply.send(result);
            if is_over {
                return result;
            }
        }
        ended.store(true, Ordering::Release);
        Err(ETIMEDOUT)
    }

    async fn write(&self, open: &mut Option<Open<E>>, block: &Block) -> Result<(), Errno> {
        let mut file = match open.take() {
            Some(file) => file,
            None => self.open().await?,
        };
        let written = file.pipe.write_all(&block.content).await.is_ok();
        if written && block.attributes.is_none() {
            *open = Some(file);
            return Ok(());
        }
        // Closing the pipe ends the process.
        drop(file.pipe);
        wait(file.process).await?;
        let Attributes { mode, atime, mtime } =
            block.attributes.as_ref().filter(|_| written).ok_or(EACCES)?;
        let mode = format!("{:o}", mode & MODE_MASK);
        let arguments = [&*self.to.path, &mode, &atime.0.to_string(), &mtime.0.to_string()];
        wait(self.shell(&file.user, SET_ATTRIBUTES, &arguments, Output::Null).await?).await
    }

    async fn open(&self) -> Result<Open<E>, Errno> {
        let Destination { path, libraries, force, owner, container, .. } = &self.to;
        let found = self.setup.users().user_by_id(owner.uid).await.ok().flatten();
        let user = User { gid: owner.gid, ..found.ok_or(Errno::ESLURM_USER_ID_MISSING)? };
        self.setup.env().proc().container(container).await.map_err(|error| self.failed(&error))?;
        let guard = if *force { "" } else { REFUSE_EXISTING };
        if let Some(dir) = libraries {
            let script = format!("{guard}{MAKE_DIR}");
            wait(self.shell(&user, &script, &[dir], Output::Null).await?).await?;
        }
        let script = format!("{guard}{WRITE}");
        let mut process = self.shell(&user, &script, &[path], Output::Pipe).await?;
        let pipe = process.take_pipe(Standard::Input).ok_or(EIO)?;
        tracing::info!("uid {} is broadcasting a file to {path}", owner.uid);
        Ok(Open { user, process, pipe })
    }

    /// Starts a shell script as the user.
    async fn shell(
        &self,
        user: &User,
        script: &str,
        arguments: &[&str],
        stdin: Output,
    ) -> Result<ChildOf<E>, Errno> {
        let argv = [&["sh", "-c", script, "sh"], arguments].concat();
        let spawn = Spawn {
            environment: vec!["PATH=/usr/bin:/bin".to_owned()],
            user: Some(user.clone()),
            stdin,
            container: Some(self.to.container.clone()),
            ..Spawn::new("/bin/sh", argv.into_iter().map(str::to_owned).collect())
        };
        let proc = self.setup.env().proc();
        let started = match &self.to.namespace {
            Some(holder) => proc.spawn_inside(spawn, holder).await,
            None => proc.spawn(spawn).await,
        };
        started.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &dyn std::fmt::Display) -> Errno {
        tracing::warn!("could not write {}: {error}", self.to.path);
        EIO
    }

    /// Removes the container, killing the processes of an incomplete transfer.
    async fn clean_up(&self, is_complete: bool) {
        let Ok(container) = self.setup.env().proc().container(&self.to.container).await else {
            return;
        };
        for _ in 0..REMOVE_TRIES_MAX {
            let is_empty = is_complete || matches!(container.kill().await, Ok(false));
            if is_empty && container.remove().await.is_ok() {
                return;
            }
            E::Rt::sleep(REMOVE_PAUSE).await;
        }
        tracing::warn!("the process that writes {} cannot be killed", self.to.path);
    }
}

/// Waits for a script, and translates its exit status.
async fn wait(mut script: impl Child) -> Result<(), Errno> {
    match script.wait().await.map_err(|_| EIO)?.code().map(u32::from) {
        Some(0) => Ok(()),
        Some(code) if code == EEXIST.0 => Err(EEXIST),
        Some(_) | None => Err(EACCES),
    }
}
