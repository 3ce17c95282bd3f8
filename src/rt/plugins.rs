//! SPANK plugins (spank(8)): shared objects whose callbacks run in the daemon's own process and in
//! each task between fork and exec.

use std::path::PathBuf;
use std::pin::Pin;

use flurm_base::spank::{GivenOption, Plugin, StepItems};
use flurm_base::{BitSet, BoxError};

use crate::process::User;

/// The result of an operation of a trait object.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The plugins to load.
#[derive(Clone, Debug)]
pub struct PluginStack {
    /// The lines of plugstack.conf.
    pub plugins: Vec<Plugin>,
    /// Directories to search for a plugin without an absolute path.
    pub dirs: Vec<String>,
    /// slurm.conf, for plugins that call libslurm.
    pub slurm_conf: PathBuf,
    /// The SPANK context.
    pub context: PluginContext,
}

/// The value of `spank_context()`, with the items that are available in it.
#[derive(Clone, Debug)]
pub enum PluginContext {
    /// A step daemon.
    Remote(Box<RemoteStep>),
    /// The lifetime of the node daemon.
    Slurmd,
    /// A job's prolog or epilog.
    JobScript {
        /// The job.
        job: u32,
        /// Its user.
        uid: u32,
        /// Its group.
        gid: u32,
    },
}

/// A step as its plugins see it.
#[derive(Clone, Debug)]
pub struct RemoteStep {
    /// Its sizes and IDs.
    pub items: StepItems,
    /// The options from srun's command line. Those of sbatch and salloc are in the environment.
    pub options: Vec<GivenOption>,
    /// Its user.
    pub user: User,
    /// Its command.
    pub argv: Vec<String>,
    /// Its environment, which plugins may change.
    pub environment: Vec<String>,
}

/// Which callbacks of the job-script context the plugins define.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobScripts {
    /// `slurm_spank_job_prolog`.
    pub prolog: bool,
    /// `slurm_spank_job_epilog`.
    pub epilog: bool,
}

/// A callback that runs in the process that loaded the plugins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Callback {
    /// `slurm_spank_init`.
    Init,
    /// The callbacks of the given options, then `slurm_spank_init_post_opt`.
    InitPostOpt,
    /// `slurm_spank_user_init`, with the user's effective IDs and in this working directory.
    UserInit(PathBuf),
    /// `slurm_spank_task_post_fork` with the task's local ID and PID. The extern step has no task.
    TaskPostFork(Option<(usize, u32)>),
    /// `slurm_spank_task_exit` with the task's local ID and wait status.
    TaskExit(usize, u32),
    /// `slurm_spank_exit`.
    Exit,
    /// `slurm_spank_job_prolog`.
    JobProlog,
    /// `slurm_spank_job_epilog`.
    JobEpilog,
    /// `slurm_spank_slurmd_exit`.
    SlurmdExit,
}

/// The result of a callback of all plugins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallbackOutcome {
    /// Lines that the plugins addressed to the user. They have been logged.
    pub messages: String,
    /// Set if a required plugin failed; the later ones were not called.
    pub failure: Option<PluginFailure>,
}

/// The failure of a required plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginFailure {
    /// The plugin and the cause.
    pub text: String,
    /// Whether the plugin blames the job instead of the node (`ESPANK_JOB_FAILURE`).
    pub blames_job: bool,
}

/// Loads and calls the plugins of this process. It can have one stack.
pub trait Plugins: Send + Sync {
    /// Loads the plugins.
    ///
    /// # Errors
    /// A required plugin cannot be loaded.
    fn load(&self, stack: PluginStack) -> Pending<Result<JobScripts, BoxError>>;
    /// Calls each plugin in order. No process can be spawned meanwhile.
    fn call(&self, callback: Callback) -> Pending<CallbackOutcome>;
    /// Returns the step's environment with the plugins' changes.
    fn environment(&self) -> Pending<Vec<String>>;
    /// Lets all processes of [`crate::Proc::spawn_task`] continue with `slurm_spank_task_init`.
    fn release_tasks(&self);
}

/// A task's setup between `slurm_spank_task_init` and exec. It runs in the task, because the
/// callback may change its environment and namespaces. It reports errors on its own stderr.
#[derive(Clone, Debug)]
pub struct PluginTask {
    /// The task's local ID.
    pub local_id: usize,
    /// The task prologs: the option's name and the program.
    pub prologs: Vec<(&'static str, String)>,
    /// Interprets a prolog's output, given the environment that it ran with.
    pub apply_prolog: fn(&str, &[String]) -> PrologEffect,
    /// Whether to create `TMPDIR`.
    pub makes_tmpdir: bool,
    /// Returns the paths to try for a program, given the environment.
    pub candidates: fn(&[String], &str) -> Vec<String>,
}

/// The effect of a task prolog on its task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrologEffect {
    /// Text for the task's stdout.
    pub print: String,
    /// The task's environment.
    pub environment: Vec<String>,
    /// The task's CPU affinity, if it is bound.
    pub cpus: Option<BitSet>,
}
