//! Runs a step's tasks on this node, connects their standard streams to srun, and reports their
//! exits to srun and the controllers.

use std::collections::BTreeMap;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_node::attach::RunningTask;
use flurm_node::step::{StepEnd, StepOrder, launch_flags};
use flurm_node::termination::signals;
use flurm_rt::{
    AsyncRuntime, Callback, Child, Container, Env, ExitStatus, Fs, Proc, Spawn, Standard,
};
use flurm_wire::Errno;
use flurm_wire::io_channel::Stream;

use super::error::StepError;
use crate::setup::Setup;
use crate::spool::plugins::fail_tasks;
use crate::spool::report::report_step;
use crate::spool::{AttemptDir, container_name, cpu_frequency, limits, step_container};
use crate::stepd::gather::Gather;
use crate::stepd::io::channel::{self, Downlink};
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::io::task_stderr::TaskStderr;
use crate::stepd::launcher::{ChildOf, Join, Launcher, StartError, narrow, settle, show, task_of};
use crate::stepd::memory_watch::OUT_OF_MEMORY;
use crate::stepd::mpi::pmi::Pmi;
use crate::stepd::mpi::pmix::Pmix;
use crate::stepd::pam_session;
use crate::stepd::process::{kill_remaining, wait};
use crate::stepd::socket::Termination;
use crate::stepd::spank::Spank;
use crate::stepd::srun::Srun;
use crate::stepd::task_programs::{self, Programs};

/// Timeout for flushing output after all tasks have exited.
static DRAIN_MAX: Knob<Duration> = Knob::new(
    "host.step_run.drain_max",
    Duration::from_secs(30),
    Duration::from_secs(5),
    Duration::from_secs(60),
);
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
    let joined = match order.flags & launch_flags::LOCAL_IO {
        0 => links.hub.join_srun(env, order).await.map(Some),
        _ => Ok(None),
    };
    let mut downlink = None;
    let mut gather = Gather::new(setup, dir).await;
    let begun = match joined {
        Ok(joined) => {
            downlink = joined;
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
        for (local_id, task) in order.tasks.iter().enumerate() {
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
                inputs.insert(narrow(*task), pipe);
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
            let (written, failures) =
                task_programs::epilogs(&env, programs, &order.environment, &spawn).await;
            if !written.is_empty() {
                stderr.write(&written).await;
            }
            for text in failures {
                stderr.error(&text).await;
            }
            if has_started {
                let outcome = spank.call(Callback::TaskExit(local_id, status)).await;
                show(&order, &hub, local_id, &outcome.messages).await;
            }
            let srun = Srun { setup: &setup, order: &order };
            log.ended(order.tasks[local_id], status).await;
            if status != 0 && termination.signal().is_none() {
                srun.kill_on_bad_exit(&ends).await;
            }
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
        if let Some(pmix) = &self.launcher.links.pmix {
            pmix.remove_client_dir(&self.launcher.user).await;
        }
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
/// terminate count only if no other has failed (`_get_exit_code`).
fn status_of_step(tasks: &[TaskEnd]) -> u32 {
    let own = tasks.iter().filter(|task| !task.was_terminated).map(|task| task.status);
    let signalled = own.clone().find(|status| ExitStatus(*status).code().is_none());
    let mut all = tasks.iter().map(|task| task.status);
    match signalled.or(own.max()) {
        Some(0) => all.find(|status| *status != 0).unwrap_or(0),
        status => status.or(all.next()).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::{TaskEnd, status_of_step};

    #[test]
    fn terminated_tasks_count_unless_another_has_failed() {
        let of = |tasks: [(u32, bool); 2]| {
            status_of_step(
                &tasks.map(|(status, was_terminated)| TaskEnd { status, was_terminated }),
            )
        };
        assert_eq!(of([(0, false), (15, true)]), 15);
        assert_eq!(of([(15, true), (3 << 8, false)]), 3 << 8);
        assert_eq!(of([(3 << 8, false), (11, false)]), 11);
        assert_eq!(of([(0, true), (15, true)]), 0);
    }
}
