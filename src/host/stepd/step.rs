//! Runs a step's tasks on this node, connects their standard streams to srun, and reports their
//! exits to srun and the controllers.

use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_node::attach::RunningTask;
use flurm_node::cpu_frequency::Request;
use flurm_node::launch::with_overrides;
use flurm_node::oci;
use flurm_node::step::{StepEnd, StepFacts, StepOrder, launch_flags};
use flurm_node::termination::signals;
use flurm_rt::{
    AsyncRuntime, Callback, CallbackOutcome, Child, Container, Env, ExitStatus, Fs, Limit, Output,
    Proc, Spawn, SpawnError, SpawnStage, Standard, User, Window,
};
use flurm_wire::Errno;
use flurm_wire::io_channel::Stream;

use super::error::StepError;
use crate::setup::Setup;
use crate::spool::plugins::fail_tasks;
use crate::spool::report::report_step;
use crate::spool::{
    AttemptDir, container_name, cpu_frequency, limits, step_container, user_message,
};
use crate::stepd::directories::{file_in, settle_tmpdir, settle_work_dir};
use crate::stepd::exec_error::{self, plain};
use crate::stepd::gather::Gather;
use crate::stepd::io::channel::{self, Downlink};
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::io::label::Labels;
use crate::stepd::io::log::StepLog;
use crate::stepd::io::task_exits::TaskExits;
use crate::stepd::io::task_stderr::TaskStderr;
use crate::stepd::memory_binding::MemoryBinder;
use crate::stepd::memory_watch::{MemoryWatch, OUT_OF_MEMORY};
use crate::stepd::mpi::pmi::{self, Pmi};
use crate::stepd::mpi::pmix::Pmix;
use crate::stepd::oci::Oci;
use crate::stepd::process::{kill_remaining, wait};
use crate::stepd::socket::Termination;
use crate::stepd::spank::Spank;
use crate::stepd::srun::Srun;
use crate::stepd::task_programs::{self, Failed, Programs};
use crate::stepd::{job_user, namespace, pam_session};
use crate::task::detach;

/// Timeout for flushing output after all tasks have exited.
static DRAIN_MAX: Knob<Duration> = Knob::new(
    "host.step_run.drain_max",
    Duration::from_secs(30),
    Duration::from_secs(5),
    Duration::from_secs(60),
);
/// Timeout for opening the files of `--label`. Their writers run outside the step's container,
/// where a cancellation does not reach them.
const LABELS_OPEN_MAX: Duration = Duration::from_secs(30);
/// Maximum size of an exit record, bytes.
const RECORD_MAX: usize = 4_096;

/// Services that a step's tasks are connected to.
#[derive(Clone)]
pub(crate) struct Links<E: Env> {
    /// Standard streams.
    pub hub: Hub<E>,
    /// PMI server, with `--mpi=pmi2`.
    pub pmi: Option<Pmi<E>>,
    /// PMIx service, with `--mpi=pmix`.
    pub pmix: Option<Pmix<E>>,
    /// SPANK plugins.
    pub spank: Spank<E>,
    /// The reason for termination.
    pub termination: Termination,
}

impl<E: Env> Links<E> {
    /// Delivers forwarded data to the PMI or PMIx service; `false` if the step has neither.
    pub(crate) fn take(&self, bytes: &[u8]) -> bool {
        match (&self.pmi, &self.pmix) {
            (Some(pmi), _) => pmi.take(bytes),
            (None, Some(pmix)) => pmix.take(bytes),
            (None, None) => return false,
        }
        true
    }
}

/// Runs the step and reports its completion.
pub(crate) async fn run<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    links: &Links<E>,
) -> Result<(), StepError> {
    let end = match setup.env().fs().read(&dir.end(), RECORD_MAX).await {
        Ok(bytes) => StepEnd::decode(&bytes).map_err(StepError::Undecodable)?,
        Err(_) => run_and_record(setup, dir, order, links).await?,
    };
    report_step(setup, dir, order, &end).await;
    Ok(())
}

async fn run_and_record<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    links: &Links<E>,
) -> Result<StepEnd, StepError> {
    let env = setup.env();
    let scope = container_name(&setup.cluster_realm(), &order.node_name, order.job, order.attempt);
    let name = step_container(&scope, order.step);
    let container = env.proc().container(&name).await;
    let container = container.map_err(StepError::Container)?;
    let limited = limits::apply(setup, &scope, &name, &order.holds).await;
    // Connect first: srun treats a lost connection as a node failure.
    let joined = links.hub.join_srun(env, order).await;
    let mut downlink = None;
    let mut gather = Gather::new(setup, dir).await;
    let begun = match joined {
        Ok(joined) => {
            downlink = Some(joined);
            match &limited {
                Ok(()) => Step::begin(setup, order, links, &name, dir, &mut downlink).await,
                Err(error) => Err((Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR, error.to_string())),
            }
        }
        Err(error) => Err((Errno::ESLURMD_IO_ERROR, error.to_string())),
    };
    let status = match begun {
        Ok(step) => {
            if let Some(gather) = &mut gather {
                gather.start(&name, step.tasks.clone(), &order.environment);
            }
            let finish = step.finish(&container);
            let ending = (&links.termination, &container);
            super::lease::finish_promptly::<E>(&order.environment, ending, finish).await
        }
        Err((errno, text)) => {
            tracing::error!(job = order.job.0, "could not start a step: {text}");
            report_failed_launch(setup, order, errno, links.spank.has_failed() || limited.is_err())
                .await;
            if let Some(downlink) = downlink {
                links.hub.leave(order, downlink).await;
            }
            ExitStatus::exited(1).0
        }
    };
    let used = container.usage().await.unwrap_or_default();
    let conf = setup.conf();
    let epilogs = Programs { site: &conf.paths.task_epilog, user: order.task_epilog.as_deref() };
    task_programs::kill_epilogs(env, epilogs, &name).await;
    kill_remaining::<E>(&container).await;
    cpu_frequency::restore(env, dir).await;
    if links.pmix.is_some() {
        // The node daemon tries again when the job ends.
        let _ = env.fs().remove_tree(&dir.pmix(order.job, order.step)).await;
    }
    if let Some(gather) = gather {
        gather.record(used).await;
    }
    links.spank.call(Callback::Exit).await;
    pam_session::close(setup).await;
    let end = StepEnd { status, user_us: used.user_us, system_us: used.system_us };
    if let Err(error) = env.fs().put(&dir.end(), &end.encode(), 0o600).await {
        // The report is still sent; only a restart before it is accepted could lose the status.
        tracing::error!(job = order.job.0, "could not record the step's exit status: {error}");
    }
    Ok(end)
}

async fn report_failed_launch<E: Env>(
    setup: &Setup<E>,
    order: &StepOrder,
    errno: Errno,
    with_task_exit: bool,
) {
    if with_task_exit {
        return Box::pin(fail_tasks(setup, order, errno)).await;
    }
    // srun waits for every task that the response does not list.
    let none: Vec<(u32, u32)> = order.tasks.iter().map(|task| (0, *task)).collect();
    Srun { setup, order }.launched(errno, &none).await;
}

type Join<E, T> = <<E as Env>::Rt as AsyncRuntime>::JoinHandle<T>;
type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

/// A task's process and the writers of its labelled output.
type Started<E> = (ChildOf<E>, Vec<Join<E, ()>>);

/// A step whose tasks were started.
struct Step<'a, E: Env> {
    launcher: Launcher<'a, E>,
    /// The tasks that started.
    tasks: Vec<RunningTask>,
    /// The end of each task, by local ID.
    ends: Vec<Join<E, TaskEnd>>,
    pumps: Vec<Join<E, ()>>,
    /// Stderr streams, kept open until the step daemon has written its own messages.
    errors: Vec<Source>,
}

/// Context for starting tasks.
struct Launcher<'a, E: Env> {
    srun: Srun<'a, E>,
    links: Links<E>,
    watch: MemoryWatch,
    /// PMIx environment entries of each task.
    variables: Vec<Vec<String>>,
    /// OCI settings, with `--container`.
    oci: Option<Arc<Oci<E>>>,
    log: StepLog<E>,
    ends: TaskExits,
    memory: Option<MemoryBinder>,
    user: User,
}

impl<'a, E: Env> Step<'a, E> {
    fn new(launcher: Launcher<'a, E>) -> Self {
        let (tasks, ends, pumps, errors) = Default::default();
        Self { launcher, tasks, ends, pumps, errors }
    }

    /// Starts the tasks and sends srun the launch response. Takes `downlink`, srun's stdin, once
    /// the tasks can read it.
    async fn begin(
        setup: &'a Setup<E>,
        order: &'a StepOrder,
        links: &Links<E>,
        container: &str,
        dir: &AttemptDir,
        downlink: &mut Option<Downlink<E>>,
    ) -> Result<Self, (Errno, String)> {
        let launcher = Launcher::prepare(setup, order, links, container, dir).await?;
        let mut step = Self::new(launcher);
        let mut inputs = BTreeMap::new();
        let mut children = Vec::new();
        let mut prepared = Box::pin(step.launcher.prepare_together(container)).await.into_iter();
        for local_id in 0..order.tasks.len() {
            let started = match prepared.next() {
                Some(spawn) => async { step.launcher.start(local_id, spawn?).await }.await,
                None => step.launcher.start_bound(local_id, container).await,
            };
            let mut child = match started {
                Ok((child, writers)) => {
                    step.pumps.extend(writers);
                    child
                }
                Err(StartError::Task(status)) => {
                    children.push((local_id, None, status));
                    continue;
                }
                Err(StartError::Node(errno, text)) => return Err((errno, text)),
            };
            if let Some(pipe) = child.take_pipe(Standard::Input) {
                inputs.insert(narrow(order.tasks[local_id]), pipe);
            }
            step.launcher.report_binding(local_id, child.pid()).await;
            step.forward_output(&mut child, local_id);
            if let (Some(pmi), Some(channel)) = (&links.pmi, child.take_channel()) {
                pmi.serve(local_id, channel).await;
            }
            step.launcher.follow_window(&mut child);
            children.push((local_id, Some(child), 0));
        }
        let pids: Vec<(u32, u32)> = children
            .iter()
            .map(|(local, child, _)| (child.as_ref().map_or(0, Child::pid), order.tasks[*local]))
            .collect();
        for (local_id, (pid, _)) in pids.iter().enumerate().filter(|(_, (pid, _))| *pid != 0) {
            let outcome = links.spank.call(Callback::TaskPostFork(Some((local_id, *pid)))).await;
            settle(order, links, outcome, Errno::ESLURMD_EXECVE_FAILED).await?;
        }
        links.spank.release_tasks();
        step.tasks = running(order, &pids);
        links.hub.begin(inputs, step.tasks.clone(), downlink.take()).await;
        step.launcher.log.started(order, &pids).await;
        step.launcher.srun.launched(Errno::SLURM_SUCCESS, &pids).await;
        for (local_id, child, status) in children {
            let spawn = step.launcher.spawn_of(local_id, order.argv.clone(), container);
            step.await_end(local_id, child, status, spawn);
        }
        Ok(step)
    }

    /// Starts forwarding a task's output.
    fn forward_output(&mut self, child: &mut ChildOf<E>, local_id: usize) {
        for (stream, which) in
            [(Stream::Stdout, Standard::Output), (Stream::Stderr, Standard::Error)]
        {
            if let Some(pipe) =
                child.take_pipe(which).filter(|_| self.launcher.pipes(which, local_id))
            {
                let source = self.launcher.source(stream, local_id);
                let hub = self.launcher.links.hub.clone();
                if which == Standard::Error {
                    self.errors.push(source);
                }
                self.pumps.push(E::Rt::spawn(async move {
                    channel::pump::<E>(pipe, hub.clone(), source).await;
                    if which == Standard::Output {
                        source.end(&hub).await;
                    }
                }));
            }
        }
    }

    /// In the background, waits for a task, runs its epilogs and reports its exit. `status` is
    /// the wait status of a task that did not start.
    fn await_end(&mut self, local_id: usize, child: Option<ChildOf<E>>, status: u32, spawn: Spawn) {
        let srun = &self.launcher.srun;
        let (setup, order) = (srun.setup.clone(), srun.order.clone());
        let (hub, env) = (self.launcher.links.hub.clone(), setup.env().clone());
        let termination = self.launcher.links.termination.clone();
        let (watch, source) =
            (self.launcher.watch.clone(), self.launcher.source(Stream::Stderr, local_id));
        let (oci, spank) = (self.launcher.oci.clone(), self.launcher.links.spank.clone());
        let (log, ends) = (self.launcher.log.clone(), self.launcher.ends.clone());
        self.ends.push(E::Rt::spawn(async move {
            let has_started = child.is_some();
            let status = match child {
                None => status,
                Some(mut child) => {
                    let ended = wait(&mut child).await;
                    if let Some(oci) = oci {
                        let task = oci.task(task_of(&order, local_id, &spawn.argv));
                        oci.leave(&task, &spawn, child.pid()).await;
                    }
                    ended.map_or_else(
                        |error| {
                            tracing::error!(job = order.job.0, "{error}");
                            ExitStatus::exited(1).0
                        },
                        |status| status.0,
                    )
                }
            };
            let was_terminated = termination.signal().is_some_and(|it| it != signals::TERM_KILL);
            let stderr = TaskStderr { env: &env, hub: &hub, source, task: &spawn };
            if (order.node_id, local_id) == (0, 0)
                && stderr.is_file()
                && let Some(line) =
                    termination.line(&setup, &order.entity(), &order.node_name).await
            {
                stderr.write(&line).await;
            }
            let over = watch.oom_message(&env, &format!("{}.{}", order.job, order.step)).await;
            let status = if over.is_some() { OUT_OF_MEMORY } else { status };
            if let Some(text) = over.filter(|_| watch.claim_report()) {
                stderr.error(&text).await;
            }
            let conf = setup.conf();
            let programs =
                Programs { site: &conf.paths.task_epilog, user: order.task_epilog.as_deref() };
            for text in task_programs::epilogs(&env, programs, &order.environment, &spawn).await {
                stderr.error(&text).await;
            }
            if has_started {
                let outcome = spank.call(Callback::TaskExit(local_id, status)).await;
                show(&order, &hub, local_id, &outcome.messages).await;
            }
            let srun = Srun { setup: &setup, order: &order };
            log.ended(order.tasks[local_id], status).await;
            srun.ended(&hub, &ends, (order.tasks[local_id], status)).await;
            TaskEnd { status, was_terminated: was_terminated && status != OUT_OF_MEMORY }
        }));
    }

    /// Waits for the tasks, kills leftover processes and flushes output. Returns the step's wait status.
    async fn finish(self, container: &<E::Proc as Proc>::Container) -> u32 {
        let mut statuses = Vec::new();
        for end in self.ends {
            statuses.push(
                end.await
                    .unwrap_or(TaskEnd { status: ExitStatus::exited(1).0, was_terminated: false }),
            );
        }
        if let Some(pmix) = &self.launcher.links.pmix {
            pmix.close();
        }
        kill_remaining::<E>(container).await;
        let pumps = self.pumps;
        let drained = async move {
            for pump in pumps {
                // A pump returns no error, and a cancelled one has nothing to flush.
                let _ = pump.await;
            }
        };
        if E::Rt::timeout(DRAIN_MAX.get(), drained).await.is_err() {
            tracing::warn!("timed out flushing the step's output");
        }
        for source in &self.errors {
            source.end(&self.launcher.links.hub).await;
        }
        self.launcher.links.hub.close().await;
        status_of_step(&statuses)
    }
}

impl<'a, E: Env> Launcher<'a, E> {
    /// Sets up everything that precedes the first task.
    async fn prepare(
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
    fn pipes(&self, which: Standard, local_id: usize) -> bool {
        let order = self.srun.order;
        match which {
            Standard::Input => order.file(0, local_id).is_none(),
            Standard::Output => order.carries_output(local_id),
            Standard::Error => order.carries_errors(local_id),
        }
    }

    fn source(&self, stream: Stream, local_id: usize) -> Source {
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
    fn follow_window(&self, child: &mut ChildOf<E>) {
        let order = self.srun.order;
        if let (Some(terminal), Some(port)) = (child.take_terminal(), order.window_port()) {
            let addr = SocketAddr::new(order.srun, port);
            detach::<E>(channel::follow_window(self.env().clone(), addr, terminal));
        }
    }

    /// Runs the prologs of all tasks at once, as Slurm does. Returns nothing if there are none, or if each
    /// must run under its task's memory policy.
    async fn prepare_together(&self, container: &str) -> Vec<Result<Spawn, StartError>> {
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
    async fn start_bound(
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
            Err(text) => return Err(self.failed(local_id, &text, 1).await),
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

    async fn start(&self, local_id: usize, mut spawn: Spawn) -> Result<Started<E>, StartError> {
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
            && let Some(text) = settle_work_dir(env, spawn).await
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
            // The signal that ends a step during its prolog is the task's too.
            Err(Failed { killed: Some(status), .. })
                if self.links.termination.signal().is_some() =>
            {
                return Err(self.close_streams(local_id, status).await);
            }
            Err(Failed { text, code, .. }) => return Err(self.failed(local_id, &text, code).await),
        }
        // As in slurmstepd, the other tasks keep an unusable value.
        if local_id == 0 {
            for text in settle_tmpdir(env, spawn).await {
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
            if let Some(text) = settle_work_dir(env, &mut spawn).await {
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
    async fn report_binding(&self, local_id: usize, pid: u32) {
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

    fn spawn_of(&self, local_id: usize, argv: Vec<String>, container: &str) -> Spawn {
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
async fn settle<E: Env>(
    order: &StepOrder,
    links: &Links<E>,
    outcome: CallbackOutcome,
    errno: Errno,
) -> Result<(), (Errno, String)> {
    show(order, &links.hub, 0, &outcome.messages).await;
    outcome.failure.map_or(Ok(()), |failure| Err((errno, failure.text)))
}

/// Sends lines to srun as if a task had written them to stderr.
async fn show<E: Env>(order: &StepOrder, hub: &Hub<E>, local_id: usize, lines: &str) {
    let Some(task) = order.tasks.get(local_id).filter(|_| !lines.is_empty()) else { return };
    let ltaskid = u16::try_from(local_id).unwrap_or(u16::MAX);
    let source =
        Source { stream: Stream::Stderr, gtaskid: narrow(*task), ltaskid, buffered: false };
    source.write_text(hub, lines).await;
}

/// Describes a task as an OCI task.
fn task_of<'a>(order: &'a StepOrder, local_id: usize, argv: &'a [String]) -> oci::Task<'a> {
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

/// Converts (PID, task ID) pairs, skipping tasks that did not start.
fn running(order: &StepOrder, pids: &[(u32, u32)]) -> Vec<RunningTask> {
    let running = pids.iter().filter(|(pid, _)| *pid != 0).map(|(pid, task)| RunningTask {
        task: *task,
        pid: *pid,
        program: order.argv.first().cloned().unwrap_or_default(),
    });
    running.collect()
}

/// How a task has ended.
struct TaskEnd {
    /// Its wait status.
    status: u32,
    /// Whether its job or step was being terminated, other than for a failed task.
    was_terminated: bool,
}

/// The status of the first task that a signal has ended, or else the highest. Tasks that were told to
/// terminate count only if all were (`_get_exit_code`).
fn status_of_step(tasks: &[TaskEnd]) -> u32 {
    let own = tasks.iter().filter(|task| !task.was_terminated).map(|task| task.status);
    let signalled = own.clone().find(|status| ExitStatus(*status).code().is_none());
    signalled.or(own.max()).or(tasks.first().map(|task| task.status)).unwrap_or(0)
}

/// Why a task did not start.
enum StartError {
    /// A user error; the task counts as exited with this wait status.
    Task(u32),
    /// A node failure.
    Node(Errno, String),
}

fn narrow(task: u32) -> u16 {
    u16::try_from(task).unwrap_or(u16::MAX)
}

/// Returns where a task's `PATH` says to look for its program.
fn candidates(task: &Spawn) -> Vec<PathBuf> {
    let name = task.program.to_string_lossy();
    StepOrder::program_candidates(&task.environment, &name).into_iter().map(PathBuf::from).collect()
}
