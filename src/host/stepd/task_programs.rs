//! Programs that run around each task, as its user: `TaskProlog`, `--task-prolog`, and after it
//! `--task-epilog`, `TaskEpilog`. Source: `slurmd/slurmstepd/task.c` and `mgr.c`.

use std::path::PathBuf;
use std::time::Duration;

use flurm_base::text::{from_bytes, to_bytes};
use flurm_node::binding::mask_of;
use flurm_node::programs::{TaskPrologOutput, task_prolog_said};
use flurm_node::step::StepOrder;
use flurm_rt::{
    AsyncRuntime, Child, Container, Env, ExitStatus, Fs, Limit, Output, PluginTask, Proc,
    PrologEffect, Spawn, Standard,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::captured::Captured;
use crate::spool::epilog_container;
use crate::stepd::directories::prepare_work_dir;
use crate::stepd::process::kill_remaining;

/// Maximum captured output, bytes.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// How much of an epilog's standard error reaches the user.
const ERRORS_BYTES_MAX: usize = 64 << 10;
/// Timeout of `--task-epilog`.
const USER_EPILOG_MAX: Duration = Duration::from_secs(5);
/// Timeout for appending a message to a job's output file.
const WRITE_LAST_MAX: Duration = Duration::from_secs(5);
/// Wait status reported after a timeout.
const KILLED: ExitStatus = ExitStatus(9);
/// Variable by which a prolog sets its task's CPU affinity.
const PROLOG_MASK: &str = "SLURM_PROLOG_CPU_MASK=";
/// Prefix of the variables that hold propagated limits.
const LIMIT_PREFIX: &str = "SLURM_RLIMIT_";
/// Writes text to a task's output file as the task's user.
const COPIER: &str = "/bin/cat";

/// The site's and the user's task prolog, or their task epilogs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Programs<'a> {
    /// `TaskProlog` or `TaskEpilog`; empty for none.
    pub site: &'a str,
    /// `--task-prolog` or `--task-epilog`.
    pub user: Option<&'a str>,
}

impl Programs<'_> {
    /// Divides the prologs into those that the step daemon runs and those that the task runs.
    pub(crate) fn split(self, task_runs_them: bool) -> (Self, Self) {
        let none = Self { site: "", user: None };
        if task_runs_them { (none, self) } else { (self, none) }
    }

    /// Returns the prologs to run, in order, with their names.
    fn prologs(self) -> Vec<(&'static str, String)> {
        let all = [("TaskProlog", self.site), ("--task-prolog", self.user.unwrap_or_default())];
        let given = all.into_iter().filter(|(_, path)| !path.is_empty());
        given.map(|(name, path)| (name, path.to_owned())).collect()
    }

    /// Returns the order for a task with SPANK plugins, which runs these prologs itself.
    pub(crate) fn of_plugin_task(self, local_id: usize, makes_tmpdir: bool) -> PluginTask {
        let (prologs, candidates) = (self.prologs(), StepOrder::program_candidates);
        PluginTask { local_id, prologs, apply_prolog: effect_of, makes_tmpdir, candidates }
    }

    /// Returns whether there is a program to run.
    pub(crate) fn any(self) -> bool {
        !self.site.is_empty() || self.user.is_some_and(|path| !path.is_empty())
    }
}

/// A failed prolog, which fails its task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failed {
    /// Message for the user.
    pub text: String,
    /// The task's exit code.
    pub code: u8,
    /// The prolog's wait status, if a signal has ended it.
    pub killed: Option<ExitStatus>,
}

impl Failed {
    /// The wait status of the task, if the prolog has died of a signal for its step.
    pub(crate) fn task_status(&self, is_terminated: bool) -> Option<ExitStatus> {
        // SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGKILL, SIGSEGV, SIGPIPE and SIGSYS.
        const OWN_SIGNALS: [u8; 8] = [4, 6, 7, 8, 9, 11, 13, 31];
        self.killed.filter(|status| {
            is_terminated || status.signal().is_some_and(|it| !OWN_SIGNALS.contains(&it))
        })
    }
}

/// Runs a task's prologs and applies their changes to `task`. Returns the text to prepend to its
/// output. `submitted` is the environment from the client, and `memory_mb` the allocated memory.
///
/// # Errors
/// The first prolog that fails.
pub(crate) async fn prologs<E: Env>(
    env: &E,
    programs: Programs<'_>,
    (submitted, memory_mb): (&[String], u64),
    task: &mut Spawn,
) -> Result<String, Failed> {
    let mut printed = String::new();
    let mut propagated = limit_entries(submitted);
    for (name, path) in programs.prologs() {
        let mut spawn = helper_of(task, &path, "prolog_task");
        spawn.environment.append(&mut propagated);
        let (status, output) = run(env, Spawn { stdout: Output::Pipe, ..spawn.clone() }).await;
        if status != ExitStatus(0) {
            let code = status.code().unwrap_or(1);
            let killed = status.code().is_none().then_some(status);
            return Err(Failed { text: format!("{name} failed status={code}"), code, killed });
        }
        let PrologEffect { print, environment, cpus } = effect_of(&output, &spawn.environment);
        printed.push_str(&print);
        // As in Slurm, a prolog can change the limits that are propagated.
        let limits = flurm_node::rlimits::soft_limits(&environment, memory_mb).into_iter();
        task.limits = limits.map(|(name, soft)| Limit { name, soft }).collect();
        propagated = limit_entries(&environment);
        task.environment = environment;
        task.environment.retain(|entry| !entry.starts_with(LIMIT_PREFIX));
        // The mask is ignored if tasks are not bound.
        if let Some(cpus) = cpus.filter(|_| !task.cpus.is_empty()) {
            task.cpus = cpus;
        }
    }
    Ok(printed)
}

/// Returns the entries that hold propagated limits, which prologs and epilogs get and tasks do not.
fn limit_entries(environment: &[String]) -> Vec<String> {
    environment.iter().filter(|entry| entry.starts_with(LIMIT_PREFIX)).cloned().collect()
}

/// Interprets the output of a prolog that ran with `environment`.
fn effect_of(output: &str, environment: &[String]) -> PrologEffect {
    let TaskPrologOutput { print, environment } = task_prolog_said(output, environment);
    let mask = environment.iter().find_map(|entry| entry.strip_prefix(PROLOG_MASK));
    PrologEffect { print, cpus: mask.and_then(mask_of), environment }
}

/// Runs a task's epilogs. Returns their standard error and failure messages for the user; the task's
/// status is unaffected.
/// The caller ends with [`kill_epilogs`].
pub(crate) async fn epilogs<E: Env>(
    env: &E,
    programs: Programs<'_>,
    submitted: &[String],
    task: &Spawn,
) -> (String, Vec<String>) {
    let (mut written, mut failures) = (String::new(), Vec::new());
    let site = Some(programs.site).filter(|path| !path.is_empty());
    let user = programs.user.filter(|path| !path.is_empty());
    // Slurm swaps the two names in its messages.
    for (name, path, limit) in
        [("TaskEpilog", user, Some(USER_EPILOG_MAX)), ("--task-epilog", site, None)]
    {
        let Some(path) = path else { continue };
        let mut stderr = None;
        let running = async {
            let mut spawn = helper_of(task, path, "epilog_task");
            spawn.environment.extend(limit_entries(submitted));
            spawn.container = task.container.as_deref().map(epilog_container);
            // The task may have removed its directory, or never entered it.
            prepare_work_dir(env, &mut spawn).await;
            let spawned = env.proc().spawn(Spawn { stderr: Output::Pipe, ..spawn }).await;
            let mut child = spawned.inspect_err(|error| tracing::error!("{path}: {error}")).ok()?;
            stderr = Some(Captured::start::<E>(&mut child, Standard::Error, ERRORS_BYTES_MAX));
            child.wait().await.ok()
        };
        let ended = match limit {
            // After a timeout the process is left to `kill_epilogs`.
            Some(limit) => E::Rt::timeout(limit, running).await.ok(),
            None => Some(running.await),
        };
        if let Some(stderr) = stderr {
            written.push_str(&stderr.text::<E>().await);
        }
        let status = ended.map_or(KILLED, |status| status.unwrap_or(ExitStatus::exited(1)));
        if status != ExitStatus(0) {
            failures.push(format!(
                "{name} failed status={}",
                status.code().map_or(status.0, u32::from)
            ));
        }
    }
    (written, failures)
}

/// Kills what remains of the epilogs of the tasks in `container`.
pub(crate) async fn kill_epilogs<E: Env>(env: &E, programs: Programs<'_>, container: &str) {
    if !programs.any() {
        return;
    }
    let removed = match env.proc().container(&epilog_container(container)).await {
        Ok(container) => {
            kill_remaining::<E>(&container).await;
            container.remove().await
        }
        Err(error) => Err(error),
    };
    if let Err(error) = removed {
        tracing::warn!("could not clean up after the task epilogs: {error}");
    }
}

/// Returns a process that copies its stdin to the task's output file, as the task's user.
pub(crate) fn copier(task: &Spawn) -> Spawn {
    Spawn {
        program: PathBuf::from(COPIER),
        argv: vec!["cat".to_owned()],
        stdin: Output::Pipe,
        stderr: Output::Null,
        limits: Vec::new(),
        // A task's files have absolute paths, and its working directory may be missing.
        work_dir: PathBuf::from("/"),
        channel_variable: None,
        stopped: false,
        ..task.clone()
    }
}

/// Creates the task's output file, which slurmstepd opens before the prologs. One that exists is
/// left alone, because the reader of a FIFO would see its end.
pub(crate) async fn create_output<E: Env>(env: &E, task: &mut Spawn) {
    let Output::File { path, .. } = &task.stdout else { return };
    let found = env.fs().access(path).await;
    if found.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
        Box::pin(write_first(env, "", task)).await;
    }
}

/// Writes `text` to the task's output file and switches the task to append mode.
pub(crate) async fn write_first<E: Env>(env: &E, text: &str, task: &mut Spawn) {
    if let Ok(mut child) = env.proc().spawn(copier(task)).await {
        if let Some(mut pipe) = child.take_pipe(Standard::Input)
            && let Err(error) = pipe.write_all(&to_bytes(text)).await
        {
            tracing::info!("could not write to a task's output file: {error}");
        }
        if let Err(error) = child.wait().await {
            tracing::info!("could not wait for the writer of a task's output file: {error}");
        }
    }
    let written = task.stdout.clone();
    for stream in [&mut task.stdout, &mut task.stderr] {
        if *stream == written
            && let Output::File { append, .. } = stream
        {
            *append = true;
        }
    }
}

/// Appends `text` to the task's stderr file, from outside its container, which may be killed
/// meanwhile. Gives up if the file hangs, which must not keep the job from ending.
pub(crate) async fn write_last<E: Env>(env: &E, text: &str, task: &Spawn) {
    let mut task = Spawn { container: None, ..task.clone() };
    if let Output::File { .. } = &task.stderr {
        task.stdout = task.stderr.clone();
    }
    if let Output::File { append, .. } = &mut task.stdout {
        *append = true;
    }
    // A writer that is still blocked dies with this daemon.
    if E::Rt::timeout(WRITE_LAST_MAX, Box::pin(write_first(env, text, &mut task))).await.is_err() {
        tracing::warn!("timed out writing a message to a job's output file");
    }
}

/// Returns a helper process with the task's user, directory, environment and container.
pub(crate) fn helper_of(task: &Spawn, path: &str, context: &str) -> Spawn {
    let mut environment = task.environment.clone();
    environment.retain(|entry| !entry.starts_with("SLURM_SCRIPT_CONTEXT="));
    environment.push(format!("SLURM_SCRIPT_CONTEXT={context}"));
    Spawn {
        program: PathBuf::from(path),
        argv: vec![path.to_owned()],
        environment,
        limits: Vec::new(),
        stdin: Output::Null,
        stdout: Output::Null,
        stderr: Output::SameAsStdout,
        terminal: None,
        channel_variable: None,
        // Only the task stops for a debugger.
        stopped: false,
        ..task.clone()
    }
}

/// Runs a program and returns its status and any piped stdout.
pub(crate) async fn run<E: Env>(env: &E, spawn: Spawn) -> (ExitStatus, String) {
    let path = spawn.program.display().to_string();
    let mut child = match env.proc().spawn(spawn).await {
        Ok(child) => child,
        Err(error) => {
            tracing::error!("{path}: {error}");
            return (ExitStatus::exited(1), String::new());
        }
    };
    let mut output = Vec::new();
    if let Some(pipe) = child.take_pipe(Standard::Output)
        && let Err(error) = pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut output).await
    {
        tracing::info!("{path}: {error}");
    }
    let status = match child.wait().await {
        Ok(status) => status,
        Err(error) => {
            tracing::error!("{path}: {error}");
            ExitStatus::exited(1)
        }
    };
    (status, from_bytes(&output))
}
