//! The callbacks that run in a task between fork and exec.
//!
//! Plugins use all of libc there, so such a task is made by glibc's `fork`, which leaves the
//! allocator usable. This code allocates too, but takes no lock that another thread could hold.
#![expect(unsafe_code, reason = "ends a forked child")]

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::OnceLock;

use flurm_rt::PluginTask;

use crate::spank::state::{self, Phase};
use crate::spank::strings::leak;
use crate::spank::{calls, log};

/// A pipe that becomes readable once `slurm_spank_task_post_fork` has run for every task.
static GATE: OnceLock<(OwnedFd, OwnedFd)> = OnceLock::new();

/// Makes tasks wait for [`release`].
pub(super) fn close_gate() -> io::Result<()> {
    let pipe = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    GATE.set(pipe).map_err(|_| io::ErrorKind::AlreadyExists.into())
}

/// Lets all tasks go on.
pub(super) fn release() {
    if let Some((_, writer)) = GATE.get()
        && let Err(error) = rustix::io::write(writer, b"!")
    {
        tracing::error!("could not release the step's tasks: {error}");
    }
}

/// A task of a step with plugins. Its methods run in the forked child.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) order: PluginTask,
    /// Whether to stop for a debugger before exec.
    pub(crate) stops: bool,
    /// Whether it has a CPU affinity, which a prolog may replace.
    pub(crate) is_bound: bool,
}

impl Task {
    /// Runs `slurm_spank_task_init_privileged`. `own_pid` names the variable that holds the PID.
    pub(crate) fn init_privileged(&self, environment: &[CString], own_pid: Option<&CStr>) {
        let pid = std::process::id();
        let mut state = state::lock();
        state.environment = environment.iter().map(|entry| leak(entry.to_bytes())).collect();
        if let Some(name) = own_pid {
            state.environment.set(name.to_bytes(), pid.to_string().as_bytes());
        }
        state.tasks.insert(self.order.local_id, (pid, None));
        drop(state);
        if calls::each(Phase::TaskInitPrivileged, Some(self.order.local_id)).is_err() {
            fail("spank_task_init_privileged failed", 1);
        }
    }

    /// Enters the working directory, waits for the other tasks and runs `slurm_spank_task_init`.
    pub(crate) fn init(&self, work_dir: &CStr) {
        if let Err(errno) = rustix::process::chdir(work_dir) {
            let (dir, cause) = (work_dir.to_string_lossy(), describe(errno.raw_os_error()));
            log::error(&format!("couldn't chdir to `{dir}': {cause}: going to /tmp instead"));
            if rustix::process::chdir(c"/tmp").is_err() {
                fail("couldn't chdir to /tmp either", 1);
            }
        }
        if let Some((reader, _)) = GATE.get() {
            let mut gate =
                libc::pollfd { fd: reader.as_raw_fd(), events: libc::POLLIN, revents: 0 };
            // SAFETY: one valid `pollfd`. Only a signal makes the call fail.
            while unsafe { libc::poll(&raw mut gate, 1, -1) } == -1 {}
        }
        if calls::each(Phase::TaskInit, Some(self.order.local_id)).is_err() {
            fail("Failed to invoke spank plugin stack", 1);
        }
    }

    /// Ends the task because of the last system call.
    pub(crate) fn abort(what: &str) -> ! {
        fail(&format!("{what}: {}", describe(last_errno())), 1)
    }
}

/// Reports an error and ends the task.
pub(super) fn fail(text: &str, code: i32) -> ! {
    log::error(text);
    // SAFETY: runs none of the daemon's exit handlers.
    unsafe { libc::_exit(code) }
}

pub(super) fn last_errno() -> i32 {
    io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO)
}

/// Formats an errno like `strerror`.
pub(super) fn describe(errno: i32) -> String {
    let text = io::Error::from_raw_os_error(errno).to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
