//! The leader's scheduling task: runs a pass whenever the queue or the free resources change.
//!
//! Passes work on an immutable version in a blocking thread, and their decisions are ordinary
//! commands, which the state machine validates again. A full pass decides for every pending job.
//! Head passes start the first jobs during its cooldown and, with a long queue, also while it runs.
//! `apply` does not check association limits, so a full pass that a head pass overtook starts no job.
//!
//! A job on which a pass panics is held. After a panic that no job explains, passes pause for a
//! growing time.

mod early_start;
mod pace;
mod standby;
mod work;

use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_base::{Span, Time};
use flurm_ctld::SchedulerPass;
use flurm_model::{Cluster, Command, Job, Operation, Start};
use flurm_rt::{AsyncRuntime, Clock, Env, Select2};
use flurm_sched::{Backlog, Culprit, ForecastAudit, HeadHints};

pub(crate) use self::early_start::EarlyStart;
use self::pace::{Observation, Pace, Progress};
pub(crate) use self::standby::Standby;
use self::work::{Decisions, FullOutcome, Input};
use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::SCHEDULER;
use crate::task::detach;

/// Longest sleep; the wall clock may jump.
const SLEEP_MAX: Span = Span::secs(1);
/// Pause after decisions could not be committed, or jobs had to be held first.
const RETRY_DELAY: Span = Span::millis(100);
/// How long the index may pin a version, and with it the records of purged jobs.
const PIN_MAX: Span = Span::secs(30);
/// How long scheduling waits for the end of a reservation to be committed.
const RESERVATION_WAIT_MAX: Span = Span::secs(10);
/// With an empty queue and at most this many running jobs, a pass needs no thread.
const INLINE_RUNNING_MAX: usize = 256;

/// Starts the task, which ends with `term`. `backlog` is the index of an earlier version.
pub(crate) fn begin<E: Env>(controller: &Controller<E>, term: u64, backlog: Option<Backlog>) {
    flurm_base::sometimes!(backlog.is_some(), "a new leader had an index of the queue");
    let task = Task {
        controller: controller.clone(),
        term,
        pace: Pace::default(),
        backlog,
        pinned_at: Span(0),
        hints: Arc::default(),
        audit: Arc::default(),
    };
    detach::<E>(task.run());
}

struct Task<E: Env> {
    controller: Controller<E>,
    term: u64,
    pace: Pace,
    /// The index of the queue, unless that is short.
    backlog: Option<Backlog>,
    /// When `backlog` was last advanced, in monotonic time.
    pinned_at: Span,
    hints: Arc<HeadHints>,
    audit: Arc<Mutex<ForecastAudit>>,
}

impl<E: Env> Task<E> {
    async fn run(mut self) {
        let mut watch = self.controller.raft().watch();
        while self.controller.leading() == Some(self.term) {
            let _ = watch.current();
            let wait = match self.step().await {
                Ok(Span(0)) => continue,
                Ok(wait) => wait,
                Err(_) => {
                    self.pace.repeat();
                    E::Rt::sleep(RETRY_DELAY.duration()).await;
                    continue;
                }
            };
            let pause = E::Rt::sleep(wait.max(Span::millis(1)).duration());
            let woken = E::Rt::select2(Box::pin(watch.changed()), Box::pin(pause)).await;
            if matches!(woken, Select2::First(false)) {
                break;
            }
        }
        if let Some(backlog) = self.backlog.take() {
            blocking::<E, _>(move || drop(backlog)).await;
        }
    }

    /// Runs the passes that are due. Returns how long to sleep if the state does not change.
    async fn step(&mut self) -> Result<Span, ProposeFailure> {
        let controller = self.controller.clone();
        let _scheduling = controller.local().scheduling.lock().await;
        let wall = self.controller.env().clock().wall();
        if must_wait(self.controller.locked().cluster(), wall) {
            return Ok(SLEEP_MAX);
        }
        if self.pace.head_wait(&self.now()) == Some(Span(0)) {
            self.head().await?;
        }
        if self.pace.full_wait(&self.now()) == Some(Span(0)) {
            self.full().await?;
        }
        if self.pinned_at + PIN_MAX <= self.monotonic()
            && let Some(backlog) = self.backlog.take()
        {
            let cluster = self.controller.cluster();
            self.pinned_at = self.monotonic();
            self.backlog = blocking::<E, _>(move || work::refresh(backlog, cluster)).await;
        }
        let now = self.now();
        let waits = [self.pace.head_wait(&now), self.pace.full_wait(&now)];
        Ok(waits.into_iter().flatten().fold(SLEEP_MAX, Span::min))
    }

    fn monotonic(&self) -> Span {
        self.controller.env().clock().monotonic()
    }

    fn now(&self) -> Observation {
        self.observe(&self.controller.locked())
    }

    fn observe(&self, replica: &crate::Replica) -> Observation {
        Observation {
            wall: self.controller.env().clock().wall(),
            monotonic: self.monotonic(),
            version: replica.plan_version(),
            free_version: replica.free_version(),
            pending: replica.cluster().pending_count(),
        }
    }

    /// Takes the current version, and the index, for a pass.
    fn input(&mut self) -> (Observation, Input) {
        let (begun, cluster) = {
            let replica = self.controller.locked();
            (self.observe(&replica), replica.frozen())
        };
        let cluster =
            self.controller.local().panic_backoff.without_skipped_jobs(cluster, begun.monotonic);
        self.pinned_at = begun.monotonic;
        let conf = self.controller.setup().conf();
        (begun, Input { cluster, now: begun.wall, conf, backlog: self.backlog.take() })
    }

    /// Runs a head pass and commits its starts. Returns whether there were any.
    async fn head(&mut self) -> Result<bool, ProposeFailure> {
        let (begun, input) = self.input();
        let hints = Arc::clone(&self.hints);
        let outcome = blocking::<E, _>(move || work::head(input, &hints)).await;
        let (ended, starts) = (self.monotonic(), !outcome.starts.is_empty());
        self.backlog = outcome.backlog;
        self.pace.end_head(&begun, ended, starts);
        let counted = self.statistics(&begun, ended, outcome.backfilled, false);
        self.controller.metrics().scheduler.head_pass(&counted);
        if counted.backfilled > 0 {
            self.controller.locked().diagnostics().lock().pass(counted);
        }
        if starts {
            flurm_base::sometimes!("the first in line got at once what another job left");
            self.commit(work::commands(begun.wall, outcome.starts, outcome.selected, &[])).await?;
        }
        Ok(starts)
    }

    /// Runs a full pass and commits its decisions.
    async fn full(&mut self) -> Result<(), ProposeFailure> {
        let (begun, input) = self.input();
        let (outcome, is_stale) = self.compute_full(&begun, input).await;
        let ended = self.monotonic();
        let FullOutcome { backlog, culprits, decisions } = outcome;
        self.backlog = self.backlog.take().or(backlog);
        self.quarantine(&culprits).await?;
        match decisions {
            Ok(decisions) => return self.conclude(&begun, ended, decisions, is_stale).await,
            Err(_) if !culprits.is_empty() => E::Rt::sleep(RETRY_DELAY.duration()).await,
            Err(panic) => {
                flurm_base::sometimes!("scheduling paused after a panic that no job explains");
                self.controller.metrics().scheduler.failures.inc();
                let pause = self.pace.pause_after_panic(&begun, ended).as_secs();
                tracing::error!("scheduling pass failed, next try in {pause} s: {panic}");
            }
        }
        Ok(())
    }

    /// Also returns whether head passes may have started jobs meanwhile.
    async fn compute_full(&mut self, begun: &Observation, input: Input) -> (FullOutcome, bool) {
        let (published, audit) = (self.controller.estimates(), Arc::clone(&self.audit));
        let explains = self.controller.setup().explains_in_queue();
        let has_heads = self.pace.begin_full(begun);
        let is_trivial = begun.pending == 0
            && input.backlog.is_none()
            && input.cluster.holding().nth(INLINE_RUNNING_MAX).is_none();
        if is_trivial {
            return (work::full(input, &self.hints, &published, explains, &audit), false);
        }
        if has_heads {
            self.backlog.clone_from(&input.backlog);
        }
        let (is_copy, last) = (self.backlog.is_some(), Arc::clone(&self.hints));
        let mut pass = Box::pin(blocking::<E, _>(move || {
            let outcome = work::full(input, &last, &published, explains, &audit);
            FullOutcome { backlog: outcome.backlog.filter(|_| !is_copy), ..outcome }
        }));
        let mut watch = self.controller.raft().watch();
        let mut is_stale = false;
        while has_heads && self.controller.leading() == Some(self.term) {
            let _ = watch.current();
            let wait = self.pace.head_wait(&self.now());
            let idle = async {
                if wait == Some(Span(0)) {
                    return true;
                }
                let pause = E::Rt::sleep(wait.unwrap_or(SLEEP_MAX).duration());
                let woken = E::Rt::select2(Box::pin(watch.changed()), Box::pin(pause)).await;
                !matches!(woken, Select2::First(false))
            };
            let first = E::Rt::select2(pass.as_mut(), Box::pin(idle)).await;
            match first {
                Select2::First(outcome) => return (outcome, is_stale),
                Select2::Second(false) => break,
                Select2::Second(true) if wait != Some(Span(0)) => {}
                Select2::Second(true) => match self.head().await {
                    Ok(starts) => is_stale |= starts,
                    Err(_) => return (pass.await, true),
                },
            }
        }
        (pass.await, is_stale)
    }

    /// Records a full pass and commits what still applies of it.
    async fn conclude(
        &mut self,
        begun: &Observation,
        ended: Span,
        mut decisions: Decisions,
        is_stale: bool,
    ) -> Result<(), ProposeFailure> {
        self.controller.metrics().scheduler.audit(decisions.audited);
        let only_revises = decisions.starts.is_empty() && !decisions.is_unfinished() && !is_stale;
        if only_revises && let Some(until) = self.pace.revision_pause(begun) {
            (decisions.reasons, decisions.evaluations) = (Vec::new(), Vec::new());
            decisions.again_at = Some(decisions.again_at.map_or(until, |at| at.min(until)));
        }
        let (is_unfinished, again_at) = (decisions.is_unfinished(), decisions.again_at);
        let mut is_lost = false;
        if is_stale {
            flurm_base::sometimes!("a head pass overtook a full pass");
            let cluster = self.controller.cluster();
            let waits = |start: &Start| cluster.job(start.job).is_some_and(Job::is_startable);
            let starts = std::mem::take(&mut decisions.starts);
            is_lost = decisions.evictions.take().is_some() || starts.iter().flatten().any(waits);
            decisions.backfilled = 0;
        }
        let Decisions { starts, reasons, evictions, hints, estimates, backfilled, is_cut, .. } =
            decisions;
        let counted = self.statistics(begun, ended, backfilled, is_cut);
        tracing::debug!(
            target: SCHEDULER,
            pending = counted.queue,
            starts = starts.iter().map(Vec::len).sum::<usize>(),
            "scheduling pass took {} us",
            counted.took.0
        );
        self.controller.metrics().scheduler.full_pass(&counted);
        self.controller.locked().diagnostics().lock().pass(counted);
        let backfills = backfilled > 0;
        let again_at = if is_lost { Some(begun.wall) } else { again_at };
        let progress =
            Progress { starts: !starts.is_empty(), backfills, is_unfinished, is_lost, again_at };
        self.pace.end_full(begun, ended, progress);
        self.hints = Arc::new(hints);
        let leads = self.controller.leading() == Some(self.term);
        if let Some(estimates) = estimates.filter(|_| leads) {
            self.controller.set_estimates(estimates);
        }
        let mut commands = work::commands(begun.wall, starts, decisions.selected, &reasons);
        commands.extend(evictions);
        // Estimates never delay a start: a later pass finds them again.
        if only_revises && !decisions.evaluations.is_empty() {
            let act = flurm_model::ClusterAct::StoreEvaluations(decisions.evaluations);
            commands.insert(0, Operation::OfCluster { act }.at(begun.wall));
        }
        self.pace.count_revision(begun, if only_revises { commands.len() } else { 0 });
        if commands.is_empty() && flurm_base::planted::is("host_planner_stops_when_idle") {
            self.pace.stop();
        }
        self.commit(commands).await
    }

    fn statistics(
        &self,
        begun: &Observation,
        ended: Span,
        backfilled: usize,
        is_cut: bool,
    ) -> SchedulerPass {
        let plans_ahead = self.controller.locked().cluster().settings().jobs_planned_max > 0;
        let (at, took, queue) = (begun.wall, ended - begun.monotonic, begun.pending);
        SchedulerPass { at, took, queue, backfilled, plans_ahead, is_cut }
    }

    /// Proposes `commands` in order, while the term lasts. None is proposed if a start rests on an
    /// outdated view of its job's owner.
    async fn commit(&self, commands: Vec<Command>) -> Result<(), ProposeFailure> {
        let jobs = Vec::from_iter(commands.iter().flat_map(starts_of).map(|start| start.job));
        if !super::owners::confirm(&self.controller, self.term, &jobs).await? {
            return Err(ProposeFailure::Busy);
        }
        for command in commands {
            if self.controller.leading() != Some(self.term) {
                return Err(ProposeFailure::NotLeader);
            }
            log_starts(&command);
            self.controller.propose(&command).await?;
        }
        Ok(())
    }

    /// Holds the jobs on which a pass panicked.
    async fn quarantine(&self, culprits: &[Culprit]) -> Result<(), ProposeFailure> {
        for Culprit { job, attempt, panic } in culprits {
            flurm_base::sometimes!("a job that makes the scheduler panic was held");
            self.controller.metrics().scheduler.failures.inc();
            tracing::error!("holding JobId={job}, on which the scheduler failed: {panic}");
            let at = self.controller.env().clock().wall();
            self.commit(vec![Operation::Quarantine { job: *job, attempt: *attempt }.at(at)])
                .await?;
        }
        Ok(())
    }
}

/// Whether no job may start until another command has been applied.
fn must_wait(cluster: &Cluster, now: Time) -> bool {
    // A pending job may have started in the history that a recovery has lost.
    let awaits_nodes = cluster.awaited_nodes().len() > 0
        && !flurm_base::planted::is("host_starts_jobs_before_nodes_register");
    // A recurring reservation is about to move to its next interval.
    let is_recent = |name: &String| {
        cluster.reservation(name).is_some_and(|one| now < one.end + RESERVATION_WAIT_MAX)
    };
    awaits_nodes || cluster.reservations_over(now).iter().any(is_recent)
}

async fn blocking<E: Env, T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = E::Rt::spawn_blocking(work).await;
    done.unwrap_or_else(|error| panic!("scheduler thread failed: {error}"))
}

fn starts_of(command: &Command) -> &[Start] {
    match &command.operation {
        Operation::Schedule { starts, .. } => starts,
        _ => &[],
    }
}

/// Logs the starts of a command, for `DebugFlags` and `SlurmSchedLogFile`.
fn log_starts(command: &Command) {
    let nodes = |start: &Start| {
        start.placements.iter().map(|placement| &*placement.node).collect::<Vec<_>>().join(",")
    };
    for start in starts_of(command) {
        let (job, partition) = (start.job.0, &start.partition);
        tracing::debug!(target: SCHEDULER, job, "starts in {partition} on {}", nodes(start));
    }
}
