//! Pseudo-terminals for child processes.
#![expect(unsafe_code, reason = "watching a descriptor is a promise to keep it open")]

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::task::{Context, Poll, ready};

use flurm_rt::{Terminal, Window};
use rustix::fs::{Mode, OFlags, Uid};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{OptionalActions, OutputModes, Winsize, tcgetattr, tcsetattr, tcsetwinsize};
use tokio::io::ReadBuf;
use tokio::io::unix::AsyncFd;

use crate::pipe::SystemPipe;

/// Read-write for the owner and writable for the group, as set by `grantpt(3)`.
const TERMINAL_MODE: Mode = Mode::from_raw_mode(0o620);

/// A new pseudo-terminal.
#[derive(Debug)]
pub(crate) struct Pair {
    /// The slave side.
    pub(crate) child: OwnedFd,
    /// The master side.
    pub(crate) own: OwnedFd,
}

impl Pair {
    /// Opens a terminal of the given size, owned by `owner` if set.
    pub(crate) fn new(window: Window, owner: Option<u32>) -> io::Result<Self> {
        let pair = Self::open(owner)?;
        resize(&pair.own, window)?;
        Ok(pair)
    }

    /// Opens an output-only terminal with output processing disabled.
    pub(crate) fn raw(owner: Option<u32>) -> io::Result<Self> {
        let pair = Self::open(owner)?;
        let mut settings = tcgetattr(&pair.child)?;
        settings.output_modes.remove(OutputModes::OPOST);
        tcsetattr(&pair.child, OptionalActions::Now, &settings)?;
        Ok(pair)
    }

    fn open(owner: Option<u32>) -> io::Result<Self> {
        let own = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
        unlockpt(&own)?;
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let child = ioctl_tiocgptpeer(&own, flags)?;
        rustix::fs::fcntl_setfl(&own, rustix::fs::fcntl_getfl(&own)? | OFlags::NONBLOCK)?;
        if let Some(uid) = owner.filter(|_| rustix::process::geteuid().is_root()) {
            rustix::fs::fchown(&child, Some(Uid::from_raw(uid)), None)?;
            rustix::fs::fchmod(&child, TERMINAL_MODE)?;
        }
        Ok(Self { child, own })
    }
}

/// The master side of a child's pseudo-terminal.
#[derive(Debug)]
pub struct SystemTerminal {
    end: OwnedFd,
}

impl SystemTerminal {
    /// Splits the master into a resize handle and the input and output streams.
    pub(crate) fn split(own: OwnedFd) -> io::Result<(Self, [SystemPipe; 2])> {
        let input = SystemPipe::Terminal(watched(own.try_clone()?)?);
        let output = SystemPipe::Terminal(watched(own.try_clone()?)?);
        Ok((Self { end: own }, [input, output]))
    }
}

impl Terminal for SystemTerminal {
    fn resize(&self, window: Window) -> io::Result<()> {
        resize(&self.end, window)
    }
}

/// Registers a descriptor with the reactor.
pub(crate) fn watched(end: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is owned, moves into the `AsyncFd` and is closed only with it.
    unsafe { AsyncFd::register(end) }.map_err(|error| io::Error::other(error.to_string()))
}

fn resize(end: impl AsFd, window: Window) -> io::Result<()> {
    let size = Winsize { ws_row: window.rows, ws_col: window.columns, ws_xpixel: 0, ws_ypixel: 0 };
    Ok(tcsetwinsize(end, size)?)
}

/// Reads terminal output. Reaches EOF when the slave side is closed.
pub(crate) fn poll_read(
    end: &AsyncFd<OwnedFd>,
    cx: &mut Context<'_>,
    buf: &mut ReadBuf<'_>,
) -> Poll<io::Result<()>> {
    loop {
        let mut ready = ready!(end.poll_read_ready(cx))?;
        let tried = ready.try_io(|end| Ok(rustix::io::read(end, buf.initialize_unfilled())?));
        match tried {
            Ok(Ok(count)) => {
                buf.advance(count);
                return Poll::Ready(Ok(()));
            }
            // Linux returns EIO after the last slave descriptor is closed.
            Ok(Err(error)) if error.raw_os_error() == Some(libc::EIO) => {
                return Poll::Ready(Ok(()));
            }
            Ok(Err(error)) => return Poll::Ready(Err(error)),
            Err(_) => {}
        }
    }
}

/// Writes terminal input.
pub(crate) fn poll_write(
    end: &AsyncFd<OwnedFd>,
    cx: &mut Context<'_>,
    bytes: &[u8],
) -> Poll<io::Result<usize>> {
    loop {
        let mut ready = ready!(end.poll_write_ready(cx))?;
        if let Ok(done) = ready.try_io(|end| Ok(rustix::io::write(end, bytes)?)) {
            return Poll::Ready(done);
        }
    }
}
