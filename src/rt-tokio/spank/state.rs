//! The loaded plugins and the step that they see.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_int, c_void};
use std::sync::{LazyLock, MutexGuard};

use flurm_base::sync::Mutex;
use flurm_rt::{PluginContext, RemoteStep};

use crate::spank::load::Loaded;
use crate::spank::options::Registered;
use crate::spank::strings::Strings;

/// Values of `spank_err_t` (slurm_errno.h).
pub(super) mod code {
    pub(in crate::spank) const SUCCESS: i32 = 0;
    pub(in crate::spank) const ERROR: i32 = 3000;
    pub(in crate::spank) const BAD_ARG: i32 = 3001;
    pub(in crate::spank) const NOT_TASK: i32 = 3002;
    pub(in crate::spank) const ENV_EXISTS: i32 = 3003;
    pub(in crate::spank) const ENV_NOEXIST: i32 = 3004;
    pub(in crate::spank) const NOSPACE: i32 = 3005;
    pub(in crate::spank) const NOT_REMOTE: i32 = 3006;
    pub(in crate::spank) const NOEXIST: i32 = 3007;
    pub(in crate::spank) const NOT_EXECD: i32 = 3008;
    pub(in crate::spank) const NOT_AVAIL: i32 = 3009;
    pub(in crate::spank) const NOT_LOCAL: i32 = 3010;
    pub(in crate::spank) const NODE_FAILURE: i32 = 3011;
    pub(in crate::spank) const JOB_FAILURE: i32 = 3012;
}

/// A callback that a plugin may define.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Init,
    InitPostOpt,
    UserInit,
    TaskInitPrivileged,
    TaskInit,
    TaskPostFork,
    TaskExit,
    Exit,
    JobProlog,
    JobEpilog,
    SlurmdExit,
}

/// The symbol of each [`Phase`], in the order of its variants, and then the one that only srun calls.
pub(super) const SYMBOLS: [&CStr; 12] = [
    c"slurm_spank_init",
    c"slurm_spank_init_post_opt",
    c"slurm_spank_user_init",
    c"slurm_spank_task_init_privileged",
    c"slurm_spank_task_init",
    c"slurm_spank_task_post_fork",
    c"slurm_spank_task_exit",
    c"slurm_spank_exit",
    c"slurm_spank_job_prolog",
    c"slurm_spank_job_epilog",
    c"slurm_spank_slurmd_exit",
    c"slurm_spank_local_user_init",
];

#[derive(Default)]
pub(super) struct State {
    pub(super) context: Option<PluginContext>,
    pub(super) plugins: Vec<&'static Loaded>,
    pub(super) options: Vec<Registered>,
    /// The plugin that was called last.
    pub(super) current: Option<&'static Loaded>,
    pub(super) phase: Phase,
    /// Local ID of the task that the callback concerns.
    pub(super) task: Option<usize>,
    /// PID and wait status of the tasks, by local ID.
    pub(super) tasks: BTreeMap<usize, (u32, Option<u32>)>,
    /// The step's command.
    pub(super) argv: Strings,
    /// The environment of the step or, after the fork, of the task.
    pub(super) environment: Strings,
    /// Words that plugins have put before the task's command.
    pub(super) prepended: Vec<&'static CStr>,
}

static STATE: LazyLock<Mutex<State>> = LazyLock::new(Mutex::default);

/// Locks the state. The lock must not be held while plugin code runs.
pub(super) fn lock() -> MutexGuard<'static, State> {
    STATE.lock()
}

/// The only `spank_t`. It stays valid, because some plugins keep it for their option callbacks.
pub(super) fn handle() -> *mut c_void {
    std::ptr::from_ref(&STATE).cast_mut().cast()
}

/// Runs the body of an exported function, if `given` is the handle. Returns its `spank_err_t`.
pub(super) fn with(
    given: *mut c_void,
    body: impl FnOnce(&mut State) -> Result<(), c_int>,
) -> c_int {
    if given != handle() {
        return code::BAD_ARG;
    }
    body(&mut lock()).err().unwrap_or(code::SUCCESS)
}

impl State {
    /// The step, in the remote context.
    pub(super) fn step(&self) -> Result<&RemoteStep, c_int> {
        match &self.context {
            Some(PluginContext::Remote(step)) => Ok(step),
            _ => Err(code::NOT_REMOTE),
        }
    }
}
