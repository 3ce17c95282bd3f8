//! Replaces this process's executable while its listening sockets stay open.
//!
//! The sockets survive `execve`, and an environment variable lists them. Connections wait in their
//! backlog until the new executable asks to listen on the same address.
#![expect(unsafe_code, reason = "numbers from /proc and the environment become descriptors")]

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::MutexGuard;

use flurm_base::sync::Mutex;
use flurm_rt::Addr;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::SocketAddrUnix;

use crate::{limits, wait};

/// Environment variable with the numbers of the inherited sockets.
const LISTENERS: &str = "FLURM_LISTENERS";

/// The sockets that were inherited and are not in use yet.
static INHERITED: Mutex<Vec<(Addr, OwnedFd)>> = Mutex::new(Vec::new());

fn inherited() -> MutexGuard<'static, Vec<(Addr, OwnedFd)>> {
    INHERITED.lock()
}

/// The address of a listening socket; `None` for any other descriptor, and for a socket that was
/// bound through `/proc/self/fd`, whose path means nothing later.
fn listening_address(fd: &OwnedFd) -> Option<Addr> {
    rustix::net::sockopt::socket_acceptconn(fd).ok().filter(|listens| *listens)?;
    let addr = rustix::net::getsockname(fd).ok()?;
    if let Ok(addr) = SocketAddr::try_from(addr.clone()) {
        return Some(Addr::Ip(addr));
    }
    let addr = SocketAddrUnix::try_from(addr).ok()?;
    let path = Path::new(std::ffi::OsStr::from_bytes(addr.path_bytes()?));
    (!path.starts_with("/proc")).then(|| Addr::Local(path.to_owned()))
}

/// Duplicates of this process's listening sockets, which keep them open.
#[derive(Debug)]
pub struct Listeners(Vec<OwnedFd>);

impl Listeners {
    /// Duplicates every listening socket.
    pub fn keep() -> io::Result<Self> {
        let names = std::fs::read_dir("/proc/self/fd")?.flatten().map(|entry| entry.path());
        // Closing a duplicate of a regular file would release this process's locks on it.
        let is_socket = |path: &std::path::PathBuf| {
            std::fs::read_link(path).is_ok_and(|link| link.to_string_lossy().starts_with("socket:"))
        };
        let number = |path: std::path::PathBuf| path.file_name()?.to_str()?.parse().ok();
        let numbers: Vec<RawFd> = names.filter(is_socket).filter_map(number).collect();
        let mut kept = std::collections::BTreeMap::new();
        for number in numbers {
            // SAFETY: fcntl checks the number, which another thread may have closed by now.
            let copy = unsafe { libc::fcntl(number, libc::F_DUPFD_CLOEXEC, 3) };
            if copy < 0 {
                match io::Error::last_os_error() {
                    error if error.raw_os_error() == Some(libc::EBADF) => continue,
                    error => return Err(error),
                }
            }
            // SAFETY: the descriptor is new, and nothing else owns it.
            let copy = unsafe { OwnedFd::from_raw_fd(copy) };
            kept.extend(listening_address(&copy).map(|addr| (addr, copy)));
        }
        Ok(Self(kept.into_values().collect()))
    }

    /// Executes `command` in this process, with the sockets. Returns only if that fails.
    pub fn exec(&self, command: &mut Command) -> io::Error {
        if let Err(errno) = self.0.iter().try_for_each(|fd| fcntl_setfd(fd, FdFlags::empty())) {
            return errno.into();
        }
        let numbers: Vec<String> = self.0.iter().map(|fd| fd.as_raw_fd().to_string()).collect();
        command.env(LISTENERS, numbers.join(","));
        limits::as_inherited(|| command.exec()).unwrap_or_else(|error| error)
    }
}

/// Takes over the sockets of [`Listeners::exec`], and returns whether that started this executable.
/// Call it before opening a descriptor or starting a thread.
#[expect(clippy::disallowed_methods, reason = "the runtime's own variable")]
pub fn adopt_listeners() -> bool {
    let Ok(numbers) = std::env::var(LISTENERS) else { return false };
    // SAFETY: the process has one thread.
    unsafe { std::env::remove_var(LISTENERS) };
    for number in numbers.split(',').filter_map(|number| number.parse::<RawFd>().ok()) {
        // SAFETY: fcntl checks the number.
        if unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) } == 0 {
            // SAFETY: the previous executable left it open for this purpose.
            let fd = unsafe { OwnedFd::from_raw_fd(number) };
            inherited().extend(listening_address(&fd).map(|addr| (addr, fd)));
        }
    }
    true
}

/// Takes the inherited socket that listens on `addr`. One on the same port and another address is
/// closed if either address is a wildcard, because the new socket could not bind beside it.
pub(crate) fn take_listener(addr: &Addr) -> Option<OwnedFd> {
    let mut all = inherited();
    if let Some(at) = all.iter().position(|(own, _)| own == addr) {
        return Some(all.swap_remove(at).1);
    }
    all.retain(|(own, _)| match (own, addr) {
        (Addr::Ip(own), Addr::Ip(new)) => {
            own.port() != new.port() || !(own.ip().is_unspecified() || new.ip().is_unspecified())
        }
        _ => true,
    });
    None
}

/// Closes the inherited sockets that the new executable has not asked for.
pub fn close_unused_listeners() {
    inherited().clear();
}

/// Reaps the children of the previous executable when they exit. Call it before starting any.
pub fn reap_inherited_children() {
    let path = format!("/proc/self/task/{}/children", std::process::id());
    let children = std::fs::read_to_string(path).unwrap_or_default();
    for pid in children.split_whitespace().filter_map(|pid| pid.parse().ok()) {
        wait::reap_in_thread(pid, drop);
    }
}
