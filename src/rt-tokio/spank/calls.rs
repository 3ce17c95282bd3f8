//! Calls the plugins' callbacks with the identity that spank(8) promises.
#![expect(unsafe_code, reason = "calls into plugins and changes the thread's credentials")]

use std::io;
use std::path::Path;

use flurm_rt::{Callback, CallbackOutcome, PluginFailure, User};

use crate::disk::os_path;
use crate::spank::state::{self, Phase, SYMBOLS, code};
use crate::spank::{log, options};

/// Runs a callback on the spawner thread.
pub(super) fn run(callback: &Callback) -> CallbackOutcome {
    let (called, messages) = log::collect(|| with_signals(|| dispatch(callback)));
    CallbackOutcome { messages, failure: called.err() }
}

fn dispatch(callback: &Callback) -> Result<(), PluginFailure> {
    match *callback {
        Callback::Init => each(Phase::Init, None),
        Callback::InitPostOpt => {
            options::process();
            each(Phase::InitPostOpt, None)
        }
        Callback::UserInit(ref work_dir) => user_init(work_dir),
        Callback::TaskPostFork(task) => {
            state::lock().tasks.extend(task.map(|(local_id, pid)| (local_id, (pid, None))));
            each(Phase::TaskPostFork, task.map(|(local_id, _)| local_id))
        }
        Callback::TaskExit(local_id, status) => {
            state::lock().tasks.entry(local_id).or_default().1 = Some(status);
            each(Phase::TaskExit, Some(local_id))
        }
        Callback::Exit => each(Phase::Exit, None),
        Callback::JobProlog => each(Phase::JobProlog, None),
        Callback::JobEpilog => each(Phase::JobEpilog, None),
        Callback::SlurmdExit => each(Phase::SlurmdExit, None),
    }
}

/// Calls each plugin that defines `phase`, until a required one fails.
pub(super) fn each(phase: Phase, task: Option<usize>) -> Result<(), PluginFailure> {
    let plugins = state::lock().plugins.clone();
    for plugin in plugins {
        let Some(function) = plugin.function(phase) else { continue };
        let mut state = state::lock();
        (state.current, state.phase, state.task) = (Some(plugin), phase, task);
        drop(state);
        let arguments = &plugin.arguments;
        // SAFETY: the administrator trusts the plugin; the handle and the arguments are static.
        let rc = unsafe { function(state::handle(), arguments.count(), arguments.as_ptr()) };
        if rc != 0 && plugin.required {
            let name = SYMBOLS[phase as usize].to_string_lossy().replace("slurm_spank_", "");
            let file = &plugin.file;
            let text = format!("spank: required plugin {file}: {name}() failed with rc={rc}");
            log::error(&text);
            let declared = plugin.blames_job().filter(|_| phase == Phase::Init);
            let blames_job = declared.unwrap_or(rc == code::JOB_FAILURE);
            return Err(PluginFailure { text, blames_job });
        }
    }
    Ok(())
}

fn user_init(work_dir: &Path) -> Result<(), PluginFailure> {
    let state = state::lock();
    let is_defined = state.plugins.iter().any(|plugin| plugin.function(Phase::UserInit).is_some());
    let user = state.step().ok().filter(|_| is_defined).map(|step| step.user.clone());
    drop(state);
    let Some(user) = user else { return Ok(()) };
    as_user(&user, work_dir, || each(Phase::UserInit, None)).unwrap_or_else(|error| {
        let text = format!("spank: could not run user_init() as uid {}: {error}", user.uid);
        log::error(&text);
        Err(PluginFailure { text, blames_job: false })
    })
}

/// Runs `work` with the user's effective IDs, in `work_dir` or else /tmp. The other threads keep
/// theirs, because they go on serving the step.
fn as_user<T>(user: &User, work_dir: &Path, work: impl FnOnce() -> T) -> io::Result<T> {
    let check = |rc: libc::c_long| if rc == -1 { Err(io::Error::last_os_error()) } else { Ok(()) };
    let is_root = rustix::process::geteuid().is_root();
    let own_gid = rustix::process::getegid().as_raw();
    let own_groups: Vec<u32> =
        rustix::process::getgroups()?.iter().map(|gid| gid.as_raw()).collect();
    // SAFETY: plain system calls that affect only this thread; the group list outlives them.
    let assume = || unsafe {
        check(libc::unshare(libc::CLONE_FS).into())?;
        if is_root {
            check(libc::syscall(libc::SYS_setgroups, user.groups.len(), user.groups.as_ptr()))?;
            check(libc::syscall(libc::SYS_setresgid, u32::MAX, user.gid, u32::MAX))?;
            check(libc::syscall(libc::SYS_setresuid, u32::MAX, user.uid, u32::MAX))?;
        }
        std::env::set_current_dir(os_path(work_dir)).or_else(|_| std::env::set_current_dir("/tmp"))
    };
    let done = assume().map(|()| work());
    if is_root {
        // SAFETY: as above. glibc's wrappers reach every thread, as a plugin's own calls did.
        unsafe {
            check(libc::seteuid(0).into())?;
            check(libc::setegid(own_gid).into())?;
            check(libc::setgroups(own_groups.len(), own_groups.as_ptr()).into())?;
        }
    }
    let done = done?;
    std::env::set_current_dir("/")?;
    Ok(done)
}

/// Unblocks all signals during `work`, so that the processes which plugins start can receive them.
fn with_signals<T>(work: impl FnOnce() -> T) -> T {
    // SAFETY: the sets are locals, and only this thread's mask changes.
    unsafe {
        let (mut none, mut before) = (std::mem::zeroed(), std::mem::zeroed());
        libc::sigemptyset(&raw mut none);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const none, &raw mut before);
        let done = work();
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const before, std::ptr::null_mut());
        done
    }
}
