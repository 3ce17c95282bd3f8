//! Waiting for children and sending signals.
#![expect(unsafe_code, reason = "wait4 and kill of any signal number have no safe interface")]

use std::io;
use std::os::fd::OwnedFd;

use flurm_rt::{Child, ExitStatus, Standard, Usage};
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

use crate::child::ParentEnd;
use crate::pipe::SystemPipe;
use crate::spawner;
use crate::terminal::SystemTerminal;

/// Stack size of a waiter thread.
const WAIT_STACK_BYTES: usize = 128 << 10;

/// A child's exit status and resource usage, including the children that it reaped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    pub(crate) usage: Usage,
}

/// A started process.
#[derive(Debug)]
pub struct SystemChild {
    pid: u32,
    /// `None` for a detached process.
    status: Option<watch::Receiver<Option<ExitStatus>>>,
    /// The daemon's ends of its standard streams.
    pipes: [Option<SystemPipe>; 3],
    terminal: Option<SystemTerminal>,
    channel: Option<SystemPipe>,
}

impl SystemChild {
    /// Wraps a detached process, which cannot be waited for.
    pub(crate) fn detached(pid: u32) -> Self {
        Self { pid, status: None, pipes: [None, None, None], terminal: None, channel: None }
    }

    /// Wraps a child and reaps it in the background, even if `wait` is never called.
    pub(crate) fn collected(
        pid: u32,
        pidfd: Option<OwnedFd>,
        on_end: impl FnOnce(Ended) + Send + 'static,
    ) -> Self {
        let (sender, status) = watch::channel(None);
        let finish = move |ended: Ended| {
            on_end(ended);
            // There is no receiver if the handle was dropped.
            let _ = sender.send(Some(ended.status));
        };
        // SAFETY: the descriptor is owned, moves into the `AsyncFd` and is closed only with it.
        match pidfd.map(|pidfd| unsafe { AsyncFd::register(pidfd) }) {
            Some(Ok(pidfd)) => {
                tokio::spawn(async move {
                    match pidfd.readable().await.and_then(|_| reap_awaited(pid)) {
                        Ok(ended) => finish(ended),
                        Err(error) => lost(pid, &error),
                    }
                });
            }
            Some(Err(_)) | None => reap_in_thread(pid, finish),
        }
        let status = Some(status);
        Self { pid, status, pipes: [None, None, None], terminal: None, channel: None }
    }

    /// Attaches the daemon's pipe ends or terminal master.
    pub(crate) fn with_ends(
        mut self,
        ends: [Option<ParentEnd>; 3],
        terminal: Option<OwnedFd>,
    ) -> io::Result<Self> {
        if let Some(own) = terminal {
            let (terminal, [input, output]) = SystemTerminal::split(own)?;
            self.pipes = [Some(input), Some(output), None];
            self.terminal = Some(terminal);
            return Ok(self);
        }
        for (at, end) in ends.into_iter().enumerate() {
            self.pipes[at] = end.map(|end| SystemPipe::new(end, at == 0)).transpose()?;
        }
        Ok(self)
    }

    /// Attaches the daemon's end of the channel.
    pub(crate) fn with_channel(mut self, own: Option<OwnedFd>) -> io::Result<Self> {
        self.channel = own.map(SystemPipe::channel).transpose()?;
        Ok(self)
    }
}

impl Child for SystemChild {
    type Pipe = SystemPipe;
    type Terminal = SystemTerminal;

    fn take_terminal(&mut self) -> Option<SystemTerminal> {
        self.terminal.take()
    }

    fn take_channel(&mut self) -> Option<SystemPipe> {
        self.channel.take()
    }

    fn take_pipe(&mut self, which: Standard) -> Option<SystemPipe> {
        let at = match which {
            Standard::Input => 0,
            Standard::Output => 1,
            Standard::Error => 2,
        };
        self.pipes[at].take()
    }

    fn pid(&self) -> u32 {
        self.pid
    }

    async fn wait(&mut self) -> io::Result<ExitStatus> {
        let Some(status) = &mut self.status else {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "cannot wait for a detached process",
            ));
        };
        let ended = status.wait_for(Option::is_some).await;
        let ended = ended.map_err(|_| io::Error::other("the exit status was lost"))?;
        Ok(ended.expect("wait_for checked that it is set"))
    }
}

fn lost(pid: u32, error: &io::Error) {
    tracing::error!(pid, %error, "could not reap a child");
}

/// Reaps a child on a dedicated thread, for kernels without pidfds.
pub(crate) fn reap_in_thread(pid: u32, finish: impl FnOnce(Ended) + Send + 'static) {
    let builder = std::thread::Builder::new().name(format!("wait-{pid}"));
    let waiting = builder.stack_size(WAIT_STACK_BYTES).spawn(move || match reap_awaited(pid) {
        Ok(ended) => finish(ended),
        Err(error) => lost(pid, &error),
    });
    if let Err(error) = waiting {
        lost(pid, &error);
    }
}

/// Reaps a child and removes it from the awaited set.
fn reap_awaited(pid: u32) -> io::Result<Ended> {
    let ended = reap(pid);
    spawner::awaited().remove(&pid);
    ended
}

/// Blocks until a child exits, and reaps it.
pub(crate) fn reap(pid: u32) -> io::Result<Ended> {
    Ok(wait4(pid, 0)?.expect("without WNOHANG it waits for the end"))
}

/// Reaps a child if it has exited.
pub(crate) fn try_reap(pid: u32) -> io::Result<Option<Ended>> {
    wait4(pid, libc::WNOHANG)
}

fn wait4(pid: u32, options: libc::c_int) -> io::Result<Option<Ended>> {
    let target = to_pid(pid)?;
    let mut status = 0;
    // SAFETY: all zero bytes are a valid rusage.
    let mut used: libc::rusage = unsafe { std::mem::zeroed() };
    loop {
        // SAFETY: both pointers are to live locals.
        let rc = unsafe { libc::wait4(target, &mut status, options, &mut used) };
        if rc == target {
            let status = ExitStatus(status.cast_unsigned() & 0xffff);
            return Ok(Some(Ended { status, usage: usage(&used) }));
        }
        if rc == 0 {
            return Ok(None);
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

fn usage(used: &libc::rusage) -> Usage {
    let micros = |time: libc::timeval| {
        let secs = u64::try_from(time.tv_sec).unwrap_or(0);
        secs.saturating_mul(1_000_000).saturating_add(u64::try_from(time.tv_usec).unwrap_or(0))
    };
    Usage {
        user_us: micros(used.ru_utime),
        system_us: micros(used.ru_stime),
        max_rss_kib: u64::try_from(used.ru_maxrss).unwrap_or(0),
    }
}

/// Waits for a `PTRACE_TRACEME` child to exec, then detaches and leaves it stopped. Does not reap a
/// child that exited earlier. Must run on the thread that forked it.
pub(crate) fn leave_stopped(pid: u32) -> io::Result<()> {
    let target = to_pid(pid)?;
    let what = libc::WSTOPPED | libc::WEXITED | libc::WNOWAIT;
    // SAFETY: all zero bytes are a valid siginfo, and both calls name one child by its id.
    unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        while libc::waitid(libc::P_PID, pid, &mut info, what) == -1 {
            let error = io::Error::last_os_error();
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
        let stands = matches!(info.si_code, libc::CLD_TRAPPED | libc::CLD_STOPPED);
        let nowhere = std::ptr::null_mut::<libc::c_void>();
        if stands && libc::ptrace(libc::PTRACE_DETACH, target, nowhere, libc::SIGSTOP) == -1 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Opens a pidfd; `None` if the kernel does not support it.
pub(crate) fn open_pidfd(pid: u32) -> Option<OwnedFd> {
    let pid = rustix::process::Pid::from_raw(to_pid(pid).ok()?)?;
    rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::NONBLOCK)
        .or_else(|_| rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty()))
        .ok()
}

/// Sends a signal to one process.
pub(crate) fn send_signal(pid: u32, signal: i32) -> io::Result<()> {
    let target = to_pid(pid)?;
    // SAFETY: plain numbers; a positive id names exactly one process.
    if unsafe { libc::kill(target, signal) } == -1 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Converts to `pid_t`. Rejects 0 and values that would be negative, which address process groups.
fn to_pid(pid: u32) -> io::Result<libc::pid_t> {
    match libc::pid_t::try_from(pid) {
        Ok(target) if target > 0 => Ok(target),
        _ => Err(io::Error::from_raw_os_error(libc::ESRCH)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_reaps_without_a_pidfd() {
        let mut child = std::process::Command::new("sh").args(["-c", "exit 7"]).spawn().unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        reap_in_thread(child.id(), move |ended| sender.send(ended.status).unwrap());
        assert_eq!(receiver.recv().unwrap(), ExitStatus::exited(7));
        assert!(child.wait().is_err(), "it was collected");
    }

    #[test]
    fn process_group_ids_are_rejected() {
        for pid in [0, u32::MAX, 1 << 31] {
            let error = send_signal(pid, 0).unwrap_err();
            assert_eq!(error.raw_os_error(), Some(libc::ESRCH), "{pid}");
        }
        send_signal(std::process::id(), 0).unwrap();
    }
}
