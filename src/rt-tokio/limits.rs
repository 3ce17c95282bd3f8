//! Resource limits: the daemon's open-file limit, and the limits of its children.
#![expect(unsafe_code, reason = "a child sets its limits between fork and exec")]

use std::io;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_rt::Limit;
use rustix::process::{Rlimit, getrlimit, setrlimit};

/// Linux's default `fs.nr_open`. No daemon needs more.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// The highest descriptors are kept for files: no connection may take one.
const RESERVED_FOR_FILES: u64 = 32;
/// One pool of connections gets this fraction of the limit. Clients (with their connections to
/// munged) and orders to nodes may take two such shares each, and other pools one or less.
const SHARES: u64 = 8;

/// The soft limit before [`raise_open_files`], which children get back; 0 if it was not called.
static INHERITED: AtomicU64 = AtomicU64::new(0);
/// The soft limit since [`raise_open_files`].
static RAISED: AtomicU64 = AtomicU64::new(u64::MAX);

pub(crate) type Resource = libc::__rlimit_resource_t;

/// Raises the soft limit of open files to the hard limit, as Slurm's daemons do, and returns it.
///
/// Children start with the former limit: a program that uses `select(2)`, or closes every possible
/// descriptor, fails or crawls with a high one.
pub fn raise_open_files() -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(rustix::process::Resource::Nofile);
    let inherited = current.unwrap_or(u64::MAX);
    INHERITED.store(inherited, Ordering::Relaxed);
    RAISED.store(inherited, Ordering::Relaxed);
    let raised = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_MAX).max(inherited);
    set_open_files(raised)?;
    RAISED.store(raised, Ordering::Relaxed);
    Ok(raised)
}

fn set_open_files(soft: u64) -> io::Result<()> {
    let resource = rustix::process::Resource::Nofile;
    Ok(setrlimit(resource, Rlimit { current: Some(soft), ..getrlimit(resource) })?)
}

/// Runs `work` under the limit that children get, and passes its changes on to them.
pub(crate) fn as_inherited<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    let inherited = INHERITED.load(Ordering::Relaxed);
    if inherited == 0 {
        return Ok(work());
    }
    set_open_files(inherited)?;
    let done = work();
    raise_open_files()?;
    Ok(done)
}

/// See [`flurm_rt::Net::connections_max`].
pub(crate) fn connections_max() -> usize {
    usize::try_from(RAISED.load(Ordering::Relaxed) / SHARES).unwrap_or(usize::MAX).max(1)
}

/// Fails with `EMFILE` if a new socket took a descriptor that is kept for files. The kernel hands
/// out the lowest free number, so closing such sockets at once keeps the highest ones free.
pub(crate) fn check_socket(socket: &impl AsRawFd) -> io::Result<()> {
    let number = u64::from(socket.as_raw_fd().unsigned_abs());
    if RAISED.load(Ordering::Relaxed) <= number + RESERVED_FOR_FILES {
        return Err(io::Error::from_raw_os_error(libc::EMFILE));
    }
    Ok(())
}

/// The soft limits to set in a child, and the hard limit of its address space.
#[derive(Debug)]
pub(crate) struct ChildLimits(Vec<(Resource, u64)>, Option<u64>);

impl ChildLimits {
    /// `wanted`, on top of the limits that this process inherited.
    pub(crate) fn new(wanted: &[Limit], address_space_max: Option<u64>) -> io::Result<Self> {
        let inherited = Some(INHERITED.load(Ordering::Relaxed)).filter(|soft| *soft != 0);
        let inherited = inherited.map(|soft| Ok((libc::RLIMIT_NOFILE, soft)));
        let space = address_space_max.map(|bytes| Ok((libc::RLIMIT_AS, bytes)));
        let all = inherited.into_iter().chain(wanted.iter().map(resource)).chain(space);
        Ok(Self(all.collect::<Result<_, _>>()?, address_space_max))
    }

    /// Sets the limits, capped at the hard ones. Async-signal-safe; `false` leaves `errno` set.
    pub(crate) fn apply(&self) -> bool {
        self.0.iter().all(|(resource, soft)| {
            let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
            // SAFETY: `limit` is a live rlimit.
            unsafe {
                libc::getrlimit(*resource, &mut limit) == 0 && {
                    if *resource == libc::RLIMIT_AS {
                        limit.rlim_max = limit.rlim_max.min(self.1.unwrap_or(u64::MAX));
                    }
                    limit.rlim_cur = limit.rlim_max.min(*soft);
                    libc::setrlimit(*resource, &limit) == 0
                }
            }
        })
    }
}

fn resource(limit: &Limit) -> io::Result<(Resource, u64)> {
    let resource = match limit.name.as_str() {
        "CPU" => libc::RLIMIT_CPU,
        "FSIZE" => libc::RLIMIT_FSIZE,
        "DATA" => libc::RLIMIT_DATA,
        "STACK" => libc::RLIMIT_STACK,
        "CORE" => libc::RLIMIT_CORE,
        "RSS" => libc::RLIMIT_RSS,
        "NPROC" => libc::RLIMIT_NPROC,
        "NOFILE" => libc::RLIMIT_NOFILE,
        "MEMLOCK" => libc::RLIMIT_MEMLOCK,
        "AS" => libc::RLIMIT_AS,
        other => {
            let text = format!("unknown resource limit {other:?}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
    };
    Ok((resource, limit.soft))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_limits_are_refused() {
        let limit = |name: &str| resource(&Limit { name: name.to_owned(), soft: 5 });
        assert_eq!(limit("NOFILE").unwrap(), (libc::RLIMIT_NOFILE, 5));
        assert_eq!(limit("nofile").unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
