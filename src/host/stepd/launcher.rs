//! Starts the tasks of a step: their prologs, environment, streams and binding.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use flurm_node::cpu_frequency::Request;
use flurm_node::launch::with_overrides;
use flurm_node::oci;
use flurm_node::step::{StepFacts, StepOrder, launch_flags};
use flurm_rt::{
    AsyncRuntime, CallbackOutcome, Child, Env, ExitStatus, Limit, Output, Proc, Spawn, SpawnError,
    SpawnStage, Standard, User, Window,
};
use flurm_wire::Errno;
use flurm_wire::io_channel::Stream;
use futures_util::future::join_all;

use super::step::Links;
use crate::setup::Setup;
use crate::spool::{AttemptDir, cpu_frequency, user_message};
use crate::stepd::directories::{file_in, prepare_tmpdir, prepare_work_dir};
use crate::stepd::exec_error::{self, plain};
use crate::stepd::io::channel::{self};
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::io::label::Labels;
use crate::stepd::io::log::StepLog;
use crate::stepd::io::task_exits::TaskExits;
use crate::stepd::io::task_stderr::TaskStderr;
use crate::stepd::memory_binding::MemoryBinder;
use crate::stepd::memory_watch::MemoryWatch;
use crate::stepd::mpi::pmi::{self};
use crate::stepd::oci::Oci;
use crate::stepd::srun::Srun;
use crate::stepd::task_programs::{self, Programs};
use crate::stepd::{job_user, namespace, pam_session};
use crate::task::detach;

/// Timeout for opening the files of `--label`. Their writers run outside the step's container,
/// where a cancellation does not reach them.
const LABELS_OPEN_MAX: Duration = Duration::from_secs(30);

pub(super) type Join<E, T> = <<E as Env>::Rt as AsyncRuntime>::JoinHandle<T>;

pub(super) type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

/// A task's process and the writers of its labelled output.
pub(super) type Started<E> = (ChildOf<E>, Vec<Join<E, ()>>);

/// Why a task did not start.
pub(super) enum StartError {
    /// A user error; the task counts as exited with this wait status.
    Task(u32),
    /// A node failure.
    Node(Errno, String),
}

/// Context for starting tasks.
pub(super) struct Launcher<'a, E: Env> {
    pub(super) srun: Srun<'a, E>,
    pub(super) links: Links<E>,
    pub(super) watch: MemoryWatch,
    /// PMIx environment entries of each task.
    variables: Vec<Vec<String>>,
    /// OCI settings, with `--container`.
    pub(super) oci: Option<Arc<Oci<E>>>,
    pub(super) log: StepLog<E>,
    pub(super) ends: TaskExits,
    memory: Option<MemoryBinder>,
    pub(super) user: User,
}

impl<'a, E: Env> Launcher<'a, E> {
    /// Sets up everything that precedes the first task.
    pub(super) async fn prepare(
        setup: &'a Setup<E>,
        order: &'a StepOrder,
        links: &Links<E>,
        container: &str,
        dir: &AttemptDir,
    ) -> Result<Self, (Errno, String)> {
        let env = setup.env();
        let srun = Srun { setup, order };
        let user = job_user::find(env, (order.uid, order.gid), &order.groups).await;
        let user = user.map_err(|error| (Errno::ESLURM_USER_ID_MISSING, error.to_string()))?;
        let joined = namespace::join(setup, &dir.attempt_of_step(), &order.environment).await;
        joined.map_err(|error| (Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, error.to_string()))?;
        let outcome = links.spank.init(&user, &order.argv, &order.environment).await;
        settle(order, links, outcome, Errno::SLURM_PLUGIN_NAME_INVALID).await?;
        let opened = pam_session::open(setup, &order.user_name).await;
        opened.map_err(|error| (Errno::ESLURMD_EXECVE_FAILED, error.to_string()))?;
        let limits = (order.memory_mb, order.ends_together);
        let watch = MemoryWatch::start(env, &setup.conf(), container, limits);
        let variables = match &links.pmix {
            Some(pmix) => pmix.start(&user, container, &dir.pmix(order.job, order.step)).await,
            None => Ok(Vec::new()),
        };
        let unprepared = Errno::SLURM_MPI_PLUGIN_PRELAUNCH_SETUP_FAILED;
        let variables = variables.map_err(|error| (unprepared, error.to_string()))?;
        let requested = (order.container.as_deref(), order.work_dir.as_str());
        let oci = Oci::of(setup, requested, &user, dir.path()).await;
        let oci =
            oci.map_err(|error| (Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, error.to_string()))?;
        let (oci, log, ends) =
            (oci.map(Arc::new), StepLog::of(env, order, &links.hub), TaskExits::default());
        let frequency = Request::of_step(&setup.conf(), order);
        show(order, &links.hub, 0, &cpu_frequency::apply(env, dir, frequency).await).await;
        let memory = MemoryBinder::of(setup, order).await;
        let launcher =
            Launcher { srun, links: links.clone(), watch, variables, oci, log, ends, memory, user };
        let outcome = links.spank.user_init(&order.work_dir).await;
        settle(order, links, outcome, Errno::ESLURMD_EXECVE_FAILED).await?;
        Ok(launcher)
    }

    fn env(&self) -> &E {
        self.srun.setup.env()
    }

    /// Returns whether a standard stream is connected to srun.
    pub(super) fn pipes(&self, which: Standard, local_id: usize) -> bool {
        let order = self.srun.order;
        match which {
            Standard::Input => order.file(0, local_id).is_none(),
            Standard::Output => order.carries_output(local_id),
            Standard::Error => order.carries_errors(local_id),
        }
    }

    pub(super) fn source(&self, stream: Stream, local_id: usize) -> Source {
        let order = self.srun.order;
        Source {
            stream,
            gtaskid: narrow(order.tasks[local_id]),
            ltaskid: u16::try_from(local_id).unwrap_or(u16::MAX),
            buffered: order.flags & launch_flags::BUFFERED_IO != 0
                && order.terminal(local_id).is_none(),
        }
    }

    /// Starts forwarding srun's terminal resizes.
    pub(super) fn follow_window(&self, child: &mut ChildOf<E>) {
        let order = self.srun.order;
        if let (Some(terminal), Some(port)) = (child.take_terminal(), order.window_port()) {
            let addr = SocketAddr::new(order.srun, port);
            detach::<E>(channel::follow_window(self.env().clone(), addr, terminal));
        }
    }

    /// Runs the prologs of all tasks at once, as Slurm does. Returns nothing if there are none, or if each
    /// must run under its task's memory policy.
    pub(super) async fn prepare_together(&self, container: &str) -> Vec<Result<Spawn, StartError>> {
        let (conf, order) = (self.srun.setup.conf(), self.srun.order);
        let programs =
            Programs { site: &conf.paths.task_prolog, user: order.task_prolog.as_deref() };
        if !programs.any() || self.memory.is_some() {
            return Vec::new();
        }
        join_all((0..order.tasks.len()).map(|local_id| self.prepare_task(local_id, container)))
            .await
    }

    /// Starts a task and its prologs under the task's memory policy.
    pub(super) async fn start_bound(
        &self,
        local_id: usize,
        container: &str,
    ) -> Result<Started<E>, StartError> {
        if let Some(memory) = &self.memory
            && let Err(text) = memory.bind(self.env(), self.srun.order, local_id).await
        {
            return Err(self.failed(local_id, &text.to_string(), 1).await);
        }
        let started =
            async { self.start(local_id, self.prepare_task(local_id, container).await?).await }
                .await;
        if self.memory.is_some() {
            MemoryBinder::unbind(self.env()).await;
        }
        started
    }

    /// Whether a task runs its own prologs and settles its `TMPDIR`, which follow `slurm_spank_task_init`.
    /// It cannot if its environment has to go into an OCI bundle first.
    fn defers_prologs(&self) -> bool {
        self.links.spank.is_active() && self.oci.is_none()
    }

    async fn prepare_task(&self, local_id: usize, container: &str) -> Result<Spawn, StartError> {
        let order = self.srun.order;
        if local_id == 0 {
            self.log.begins(order.tasks.len()).await;
        }
        let argv = match order.argv_of(local_id) {
            Ok(argv) if !argv.is_empty() => argv,
            Ok(_) => return Err(self.failed(local_id, "no command given", 1).await),
            Err(error) => return Err(self.failed(local_id, &error.to_string(), 1).await),
        };
        let mut spawn = self.spawn_of(local_id, argv, container);
        let conf = self.srun.setup.conf();
        let programs =
            Programs { site: &conf.paths.task_prolog, user: order.task_prolog.as_deref() };
        if !self.defers_prologs() {
            self.run_prologs(local_id, programs, &mut spawn).await?;
        }
        Ok(spawn)
    }

    pub(super) async fn start(
        &self,
        local_id: usize,
        mut spawn: Spawn,
    ) -> Result<Started<E>, StartError> {
        let (env, order) = (self.env(), self.srun.order);
        if let Some(oci) = &self.oci {
            let argv = spawn.argv.clone();
            let task = oci.task(task_of(order, local_id, &argv));
            if let Err(error) = oci.enter(&task, &mut spawn).await {
                return Err(self.failed(local_id, &error.to_string(), 1).await);
            }
        }
        let opening = Box::pin(Labels::take(env, order, local_id, &mut spawn));
        let labels = match E::Rt::timeout(LABELS_OPEN_MAX, opening).await {
            Ok(Ok(labels)) => labels,
            Ok(Err(error)) => return Err(self.not_started(local_id, &spawn, error).await),
            Err(_) => {
                let text = "timed out opening the output files".to_owned();
                self.write_error(local_id, &text).await;
                return Err(StartError::Node(Errno::ESLURMD_IO_ERROR, text));
            }
        };
        let mut child = if self.links.spank.is_active() {
            let (conf, defers) = (self.srun.setup.conf(), self.defers_prologs());
            let programs =
                Programs { site: &conf.paths.task_prolog, user: order.task_prolog.as_deref() };
            let (_, own) = programs.split(defers);
            let task = own.of_plugin_task(local_id, defers && local_id == 0);
            match env.proc().spawn_task(spawn.clone(), task).await {
                Ok(child) => child,
                Err(error) => return Err(self.not_started(local_id, &spawn, error).await),
            }
        } else {
            self.launch(local_id, spawn).await?
        };
        let writers = labels.follow(&mut child);
        Ok((child, writers))
    }

    /// Runs a task's prologs and settles its directories.
    async fn run_prologs(
        &self,
        local_id: usize,
        programs: Programs<'_>,
        spawn: &mut Spawn,
    ) -> Result<(), StartError> {
        let (env, order) = (self.env(), self.srun.order);
        // Without helpers that need it, the directory is examined only if the launch fails.
        if programs.any()
            && let Some(text) = prepare_work_dir(env, spawn).await
        {
            self.write_error(local_id, &text).await;
        }
        let limits = (order.environment.as_slice(), order.memory_mb);
        match task_programs::prologs(env, programs, limits, spawn).await {
            Ok(text) if text.is_empty() => {}
            Ok(text) if order.carries_output(local_id) => {
                let text = match order.terminal(local_id) {
                    Some(_) => text.replace('\n', "\r\n"),
                    None => text,
                };
                self.source(Stream::Stdout, local_id).write_text(&self.links.hub, &text).await;
            }
            Ok(text) => task_programs::write_first(env, &text, spawn).await,
            Err(failed) => {
                return Err(match failed.task_status(self.links.termination.signal().is_some()) {
                    Some(status) => self.close_streams(local_id, status).await,
                    None => self.failed(local_id, &failed.text, failed.code).await,
                });
            }
        }
        // As in slurmstepd, the other tasks keep an unusable value.
        if local_id == 0 {
            for text in prepare_tmpdir(env, spawn).await {
                self.write_error(local_id, &text).await;
            }
        }
        Ok(())
    }

    /// Starts a task in its working directory, or else in /tmp.
    async fn launch(&self, local_id: usize, mut spawn: Spawn) -> Result<ChildOf<E>, StartError> {
        let (env, candidates) = (self.env(), candidates(&spawn));
        let mut started = env.proc().spawn_first(spawn.clone(), &candidates).await;
        if let Err(SpawnError { stage: SpawnStage::WorkDir, .. }) = &started {
            if let Some(text) = prepare_work_dir(env, &mut spawn).await {
                self.write_error(local_id, &text).await;
            }
            started = env.proc().spawn_first(spawn.clone(), &candidates).await;
        }
        match started {
            Ok(child) => Ok(child),
            Err(error) => Err(self.not_started(local_id, &spawn, error).await),
        }
    }

    /// Attributes a spawn error to the task or the node, and reports a task's error to the user.
    async fn not_started(&self, local_id: usize, task: &Spawn, error: SpawnError) -> StartError {
        let (env, order) = (self.env(), self.srun.order);
        let number = error.source.raw_os_error().and_then(|number| u8::try_from(number).ok());
        match error.stage {
            SpawnStage::Exec => {
                let text =
                    exec_error::exec_message(env, task, &candidates(task), &error.source).await;
                self.failed(local_id, &text, number.unwrap_or(1)).await
            }
            SpawnStage::Stdin | SpawnStage::Stdout | SpawnStage::Stderr => {
                let at = match error.stage {
                    SpawnStage::Stdin => 0,
                    SpawnStage::Stdout => 1,
                    _ => 2,
                };
                let file = order.file(at, local_id).unwrap_or_default();
                let text = format!("Could not open file {file}: {}", plain(&error.source));
                self.failed(local_id, &text, 1).await
            }
            SpawnStage::Identity => {
                StartError::Node(Errno::ESLURMD_SET_UID_OR_GID_ERROR, error.to_string())
            }
            SpawnStage::Fork | SpawnStage::WorkDir => {
                StartError::Node(Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, error.to_string())
            }
        }
    }

    /// Writes a task's startup error as slurmstepd does, and closes its streams.
    async fn failed(&self, local_id: usize, text: &str, code: u8) -> StartError {
        self.write_error(local_id, text).await;
        self.close_streams(local_id, ExitStatus::exited(code)).await
    }

    /// Ends a task that has not started.
    async fn close_streams(&self, local_id: usize, status: ExitStatus) -> StartError {
        if self.pipes(Standard::Output, local_id) {
            self.source(Stream::Stdout, local_id).end(&self.links.hub).await;
        }
        if self.pipes(Standard::Error, local_id) {
            self.source(Stream::Stderr, local_id).end(&self.links.hub).await;
        }
        StartError::Task(status.0)
    }

    async fn write_error(&self, local_id: usize, text: &str) {
        let line = user_message::error(self.env(), text).await;
        self.write_text(local_id, line.trim_end()).await;
    }

    async fn write_text(&self, local_id: usize, text: &str) {
        let (env, task) = (self.env(), self.spawn_of(local_id, Vec::new(), ""));
        let (hub, source) = (&self.links.hub, self.source(Stream::Stderr, local_id));
        TaskStderr { env, hub, source, task: &task }.write(&format!("{text}\n")).await;
    }

    /// Writes the verbose `--gpu-bind`, `--mem-bind` and `--cpu-bind` lines, if requested.
    pub(super) async fn report_binding(&self, local_id: usize, pid: u32) {
        let order = self.srun.order;
        let report = order.devices.get(local_id).and_then(|devices| devices.said.as_deref());
        for line in report.unwrap_or_default().lines() {
            match line.strip_prefix("error: ") {
                Some(text) => self.write_error(local_id, text).await,
                None => self.write_text(local_id, line).await,
            }
        }
        if let Some(text) = self.memory.as_ref().and_then(|it| it.report(order, local_id, pid)) {
            self.write_text(local_id, &text).await;
        }
        let (Some(cpus), Some(task)) = (order.cpus.get(local_id), order.tasks.get(local_id)) else {
            return;
        };
        let local = u32::try_from(local_id).unwrap_or(u32::MAX);
        if let Some(text) = order.binding.said(&order.node_name, (*task, local, pid), cpus) {
            self.write_text(local_id, &text).await;
        }
    }

    pub(super) fn spawn_of(&self, local_id: usize, argv: Vec<String>, container: &str) -> Spawn {
        let (order, setup) = (self.srun.order, self.srun.setup);
        let conf_path = setup.conf_path().to_string_lossy().into_owned();
        let cluster_name = setup.cluster_name();
        let facts = StepFacts { cluster_name: &cluster_name, slurm_conf: &conf_path };
        let file = |at| {
            let path = order.file(at, local_id)?;
            Some(file_in(&order.work_dir, &path, order.appends(local_id, &path)))
        };
        let stdout = match order.flags & launch_flags::BUFFERED_IO {
            0 => Output::RawTerminal,
            _ => Output::Pipe,
        };
        let stderr = match (file(2), order.carries_errors(local_id)) {
            (Some(file), _) => file,
            (None, true) => Output::Pipe,
            (None, false) => Output::SameAsStdout,
        };
        let limits = order.limits().into_iter();
        let own = self.variables.get(local_id).cloned().unwrap_or_default();
        let environment = with_overrides(&order.environment_of(&facts, local_id), own);
        Spawn {
            environment: self.links.spank.edit(environment),
            own_pid_variable: Some("SLURM_TASK_PID".to_owned()),
            work_dir: PathBuf::from(&order.work_dir),
            user: Some(self.user.clone()),
            umask: order.umask(),
            address_space_max: flurm_node::rlimits::address_space_max(
                &setup.conf(),
                order.memory_mb,
            ),
            limits: limits.map(|(name, soft)| Limit { name, soft }).collect(),
            cpus: order.cpus.get(local_id).cloned().unwrap_or_default(),
            stdin: file(0).unwrap_or(Output::Pipe),
            stdout: file(1).unwrap_or(stdout),
            stderr,
            terminal: order
                .terminal(local_id)
                .map(|size| Window { rows: size.rows, columns: size.columns }),
            channel_variable: self.links.pmi.as_ref().map(|_| pmi::CHANNEL.to_owned()),
            container: Some(container.to_owned()),
            stopped: order.flags & launch_flags::PARALLEL_DEBUG != 0,
            ..Spawn::new(argv.first().map(PathBuf::from).unwrap_or_default(), argv)
        }
    }
}

/// Shows the plugins' messages to the user, and fails the launch with `errno` if a required one failed.
pub(super) async fn settle<E: Env>(
    order: &StepOrder,
    links: &Links<E>,
    outcome: CallbackOutcome,
    errno: Errno,
) -> Result<(), (Errno, String)> {
    show(order, &links.hub, 0, &outcome.messages).await;
    outcome.failure.map_or(Ok(()), |failure| Err((errno, failure.text)))
}

/// Sends lines to srun as if a task had written them to stderr.
pub(super) async fn show<E: Env>(order: &StepOrder, hub: &Hub<E>, local_id: usize, lines: &str) {
    let Some(task) = order.tasks.get(local_id).filter(|_| !lines.is_empty()) else { return };
    let ltaskid = u16::try_from(local_id).unwrap_or(u16::MAX);
    let source =
        Source { stream: Stream::Stderr, gtaskid: narrow(*task), ltaskid, buffered: false };
    source.write_text(hub, lines).await;
}

/// Describes a task as an OCI task.
pub(super) fn task_of<'a>(
    order: &'a StepOrder,
    local_id: usize,
    argv: &'a [String],
) -> oci::Task<'a> {
    oci::Task {
        bundle: "",
        own_folder: "",
        job: order.job.0,
        step: order.step,
        task: order.tasks.get(local_id).copied().unwrap_or(0),
        node: &order.node_name,
        user: &order.user_name,
        uid: order.uid,
        work_dir: &order.work_dir,
        argv,
        is_script: false,
        terminal: order.terminal(local_id).is_some(),
    }
}

pub(super) fn narrow(task: u32) -> u16 {
    u16::try_from(task).unwrap_or(u16::MAX)
}

/// Returns where a task's `PATH` says to look for its program.
fn candidates(task: &Spawn) -> Vec<PathBuf> {
    let name = task.program.to_string_lossy();
    StepOrder::program_candidates(&task.environment, &name).into_iter().map(PathBuf::from).collect()
}
