//! The functions of `spank.h` for the context, the environment and the task's command.
#![expect(unsafe_code, reason = "exports functions to C")]

use std::ffi::{c_char, c_int, c_void};

use flurm_rt::PluginContext;

use crate::spank::state::{self, Phase, SYMBOLS, code};
use crate::spank::strings::{bytes, leak};

/// Values of `enum spank_context`.
const CONTEXT_ERROR: c_int = 0;
const CONTEXT_REMOTE: c_int = 2;
const CONTEXT_SLURMD: c_int = 4;
const CONTEXT_JOB_SCRIPT: c_int = 5;

#[unsafe(no_mangle)]
extern "C" fn spank_context() -> c_int {
    match state::lock().context {
        None => CONTEXT_ERROR,
        Some(PluginContext::Remote(_)) => CONTEXT_REMOTE,
        Some(PluginContext::Slurmd) => CONTEXT_SLURMD,
        Some(PluginContext::JobScript { .. }) => CONTEXT_JOB_SCRIPT,
    }
}

#[unsafe(no_mangle)]
extern "C" fn spank_remote(handle: *mut c_void) -> c_int {
    if handle == state::handle() { c_int::from(spank_context() == CONTEXT_REMOTE) } else { -1 }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_symbol_supported(name: *const c_char) -> c_int {
    let mut known = SYMBOLS.into_iter().chain([c"slurm_spank_init_failure_mode"]);
    // SAFETY: the plugin passes null or a C string.
    let name = unsafe { bytes(name) };
    name.map_or(-1, |name| c_int::from(known.any(|symbol| symbol.to_bytes() == name)))
}

#[unsafe(no_mangle)]
extern "C" fn spank_strerror(errno: c_int) -> *const c_char {
    let text = match errno {
        code::SUCCESS => c"Success",
        code::ERROR | -1 => c"Generic error",
        code::BAD_ARG => c"Bad argument",
        code::NOT_TASK => c"The callback has no task",
        code::ENV_EXISTS => c"The variable is already set",
        code::ENV_NOEXIST => c"The variable is not set",
        code::NOSPACE => c"The buffer is too small",
        code::NOT_REMOTE => c"Only available in the remote context",
        code::NOEXIST => c"No such task on this node",
        code::NOT_EXECD => c"The tasks have not started yet",
        code::NOT_AVAIL => c"Not available in this callback",
        code::NOT_LOCAL => c"Only available in srun, sbatch and salloc",
        code::NODE_FAILURE => c"A SPANK plugin failed the node",
        code::JOB_FAILURE => c"A SPANK plugin failed the job",
        // SAFETY: `strerror` accepts any number.
        _ => return unsafe { libc::strerror(errno) },
    };
    text.as_ptr()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_getenv(
    handle: *mut c_void,
    name: *const c_char,
    buffer: *mut u8,
    length: c_int,
) -> c_int {
    // SAFETY: the plugin passes null or a C string, and a buffer of `length` bytes.
    state::with(handle, |state| unsafe {
        state.step()?;
        let (name, length) = bytes(name).zip(usize::try_from(length).ok()).ok_or(code::BAD_ARG)?;
        let value = state.environment.get(name).ok_or(code::ENV_NOEXIST)?;
        let room = length.checked_sub(1).filter(|_| !buffer.is_null()).ok_or(code::NOSPACE)?;
        let copied = value.len().min(room);
        buffer.copy_from_nonoverlapping(value.as_ptr(), copied);
        buffer.add(copied).write(0);
        if copied < value.len() { Err(code::NOSPACE) } else { Ok(()) }
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_setenv(
    handle: *mut c_void,
    name: *const c_char,
    value: *const c_char,
    overwrite: c_int,
) -> c_int {
    state::with(handle, |state| {
        state.step()?;
        // SAFETY: the plugin passes null or C strings.
        let (name, value) = unsafe { bytes(name).zip(bytes(value)) }.ok_or(code::BAD_ARG)?;
        if name.is_empty() {
            return Err(code::ERROR);
        }
        if overwrite == 0 && state.environment.get(name).is_some() {
            return Err(code::ENV_EXISTS);
        }
        state.environment.set(name, value);
        Ok(())
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_unsetenv(handle: *mut c_void, name: *const c_char) -> c_int {
    state::with(handle, |state| {
        state.step()?;
        // SAFETY: the plugin passes null or a C string.
        state.environment.unset(unsafe { bytes(name) }.ok_or(code::BAD_ARG)?);
        Ok(())
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_prepend_task_argv(
    handle: *mut c_void,
    count: c_int,
    argv: *const *const c_char,
) -> c_int {
    state::with(handle, |state| {
        let count = usize::try_from(count).ok().filter(|_| !argv.is_null()).ok_or(code::BAD_ARG)?;
        if !matches!(state.phase, Phase::TaskInitPrivileged | Phase::TaskInit) {
            return Err(code::NOT_TASK);
        }
        // SAFETY: the plugin passes `count` C strings, or fewer and then null.
        let words = (0..count).map_while(|at| unsafe { bytes(*argv.add(at)) }).map(leak);
        state.prepended.splice(0..0, words);
        Ok(())
    })
}

/// The job-control environment can be changed and read only in the clients. A prolog or epilog
/// finds it among its own variables.
fn job_control(handle: *mut c_void, in_job_script: c_int) -> c_int {
    state::with(handle, |state| match state.context {
        Some(PluginContext::Remote(_)) => Err(code::NOT_LOCAL),
        Some(PluginContext::JobScript { .. }) => Err(in_job_script),
        Some(PluginContext::Slurmd) | None => Err(code::NOT_AVAIL),
    })
}

#[unsafe(no_mangle)]
extern "C" fn spank_job_control_getenv(
    handle: *mut c_void,
    _name: *const c_char,
    _buffer: *mut c_char,
    _length: c_int,
) -> c_int {
    job_control(handle, code::ENV_NOEXIST)
}

#[unsafe(no_mangle)]
extern "C" fn spank_job_control_setenv(
    handle: *mut c_void,
    _name: *const c_char,
    _value: *const c_char,
    _overwrite: c_int,
) -> c_int {
    job_control(handle, code::BAD_ARG)
}

#[unsafe(no_mangle)]
extern "C" fn spank_job_control_unsetenv(handle: *mut c_void, _name: *const c_char) -> c_int {
    job_control(handle, code::BAD_ARG)
}
