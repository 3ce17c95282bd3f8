//! Daemonization by double fork, and dropping privileges.
#![expect(unsafe_code, reason = "fork has no safe interface")]

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use flurm_rt::User;

/// Pipe on which the original process waits for the daemon, so that its exit status reflects a
/// failed start.
#[derive(Debug)]
pub struct Readiness(File);

impl Readiness {
    /// Makes the original process exit with 0. Dropping `self` instead makes it exit with 1.
    pub fn announce(mut self) -> io::Result<()> {
        self.0.write_all(&[READY])
    }
}

const READY: u8 = 1;
/// Maximum number of polls for exiting threads to disappear.
const THREAD_POLLS_MAX: u32 = 100;
/// Interval between those polls.
const THREAD_PAUSE: Duration = Duration::from_millis(10);

fn threads() -> io::Result<usize> {
    Ok(std::fs::read_dir("/proc/self/task")?.count())
}

/// Detaches from the terminal, session and parent. Returns only in the daemon; the original process
/// exits with 0 on [`Readiness::announce`], or with 1 if the daemon dies first.
///
/// Changes to `/` and redirects stdin from `/dev/null`. Stdout and stderr stay open until
/// [`silence`] so that startup errors are visible.
///
/// # Panics
/// If the process has other threads, which would not survive the fork.
pub fn detach() -> io::Result<Readiness> {
    // A joined thread may still be listed for a moment.
    let mut threads = threads()?;
    for _ in 0..THREAD_POLLS_MAX {
        if threads == 1 {
            break;
        }
        std::thread::sleep(THREAD_PAUSE);
        threads = self::threads()?;
    }
    assert_eq!(threads, 1, "a daemon detaches before it starts threads");
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    // SAFETY: this process has one thread, so the child may do anything the parent may.
    if in_child(unsafe { libc::fork() })? {
        drop(reader);
        rustix::process::setsid()?;
        // Fork again: a process that is not a session leader cannot acquire a terminal.
        // SAFETY: the child is single-threaded too.
        if in_child(unsafe { libc::fork() })? {
            std::env::set_current_dir("/")?;
            let null = File::open("/dev/null")?;
            rustix::stdio::dup2_stdin(null.as_fd())?;
            return Ok(Readiness(File::from(writer)));
        }
        std::process::exit(0);
    }
    drop(writer);
    let mut word = [0u8; 1];
    let announced = File::from(reader).read_exact(&mut word).is_ok() && word[0] == READY;
    std::process::exit(if announced { 0 } else { 1 });
}

/// Redirects stdout and stderr to `/dev/null`.
pub fn silence() -> io::Result<()> {
    let null = File::options().write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdout(null.as_fd())?;
    rustix::stdio::dup2_stderr(null.as_fd())?;
    Ok(())
}

/// Permanently switches all threads to `user`. Requires root.
pub fn become_user(user: &User) -> io::Result<()> {
    let checked = |rc: libc::c_int| if rc == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
    // SAFETY: the pointer and length describe the group list. glibc applies each call to all
    // threads.
    unsafe {
        checked(libc::setgroups(user.groups.len(), user.groups.as_ptr()))?;
        checked(libc::setresgid(user.gid, user.gid, user.gid))?;
        checked(libc::setresuid(user.uid, user.uid, user.uid))
    }
}

fn in_child(forked: libc::pid_t) -> io::Result<bool> {
    match forked {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(true),
        _ => Ok(false),
    }
}
