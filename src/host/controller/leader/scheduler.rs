//! Runs the scheduler on the leader whenever the queue or the free resources change.
//!
//! A pass over a long queue must not delay clients, so it runs on a snapshot in a blocking thread.
//! A cooldown as long as the pass follows, or a longer one if no job started and nothing is freed.
//! Resources freed during the cooldown go at once to the head of the queue. Decisions are ordinary
//! commands, which the state machine validates again.
//!
//! A job on which a pass panics is held. After a panic that no job explains, passes pause for a
//! growing time while the leader does its other work.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::knob::Knob;
use flurm_base::panics::{Panic, contain};
use flurm_base::{JobId, Span, Time};
use flurm_ctld::{Expected, SchedulerPass, StartEstimates};
use flurm_model::{Command, LimitUsage, NodeName, Reason};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_sched::{Culprit, Plan, Policy, STARTS_MAX, Snapshot};

use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::SCHEDULER;

/// Maximum number of consecutive passes before the leader does its other work.
static PLANS_MAX: Knob<u32> = Knob::new("host.leader.plans_max", 8, 1, 64);
/// Minimum cooldown after a pass.
static COOLDOWN_MIN: Knob<Span> =
    Knob::new("host.leader.plan_rest_min", Span(0), Span(0), Span::millis(300));
/// Maximum cooldown after a pass.
static COOLDOWN_MAX: Knob<Span> =
    Knob::new("host.leader.plan_rest_max", Span::secs(2), Span::millis(300), Span::secs(2));
/// Passes up to this duration need no cooldown.
const SHORT: Span = Span::millis(5);
/// Cooldown multiplier after a pass that started no job, until resources are freed. While a full
/// cluster receives submissions, the CPU is better spent on clients.
const NO_START_FACTOR: u64 = 3;

/// Pass duration from which the head of the queue is also scheduled separately.
static LONG: Knob<Span> =
    Knob::new("host.leader.plan_long", Span::millis(5), Span(0), Span::millis(20));
/// Number of jobs that form the head of the queue.
static FIRST_MAX: Knob<usize> = Knob::new("host.leader.plan_first_max", 50, 1, 200);

/// Pause after a panic that no job explains. It doubles with each further one, up to
/// [`PANIC_PAUSE_MAX`].
const PANIC_PAUSE_MIN: Span = Span::secs(1);
const PANIC_PAUSE_MAX: Span = Span::secs(30);

/// The highest-priority pending jobs. Valid while `queue_version` is current.
#[derive(Clone, Debug)]
struct QueueHead {
    jobs: Vec<JobId>,
    /// Nodes on which the last full pass planned their starts.
    nodes: BTreeSet<NodeName>,
    queue_version: u64,
    /// [`crate::Replica::plan_version`] when they were last scheduled.
    version: u64,
}

/// The state that the last pass saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Planned {
    version: u64,
    /// The next time at which a pass could decide differently without a state change.
    again_at: Option<Time>,
}

/// End of the cooldown, in monotonic time.
#[derive(Clone, Copy, Debug)]
struct Cooldown {
    until: Span,
    /// Applies instead of `until` while no resources are freed.
    at_most_until: Span,
    /// [`crate::Replica::free_version`] before the pass.
    free_version: u64,
}

/// Version that stops the scheduler. Used only by a planted bug.
const NEVER: u64 = u64::MAX;

/// Scheduler state kept between passes.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    planned: Option<Planned>,
    cooldown: Option<Cooldown>,
    /// Set only while full passes are slow.
    first: Option<QueueHead>,
    /// The last pause after a panic; zero once a pass succeeds.
    panic_pause: Span,
}

impl Scheduler {
    /// Runs passes until nothing has changed or a cooldown begins.
    ///
    /// # Errors
    /// A proposal failed, because this replica lost leadership or is overloaded.
    pub(crate) async fn poll<E: Env>(
        &mut self,
        controller: &Controller<E>,
    ) -> Result<(), ProposeFailure> {
        for _ in 0..PLANS_MAX.get() {
            let clock = controller.env().clock();
            let version = controller.replica().plan_version();
            if !self.is_due(version, clock.wall()) {
                return Ok(());
            }
            self.schedule_head(controller, version).await?;
            if self.cooldown_left(controller).is_some() {
                return Ok(());
            }
            let begun = clock.monotonic();
            let (free_version, queue_version) = {
                let replica = controller.replica();
                (replica.free_version(), replica.queue_version())
            };
            let (result, culprits) = pass(controller).await;
            quarantine(controller, &culprits).await?;
            let PassResult { commands, again_at, jobs, nodes, starts } = match result {
                Ok(result) => result,
                Err(_) if !culprits.is_empty() => continue,
                Err(panic) => {
                    controller.metrics().scheduler.failures.inc();
                    self.pause_after(&panic, clock.monotonic(), free_version);
                    return Ok(());
                }
            };
            self.panic_pause = Span(0);
            let ended = clock.monotonic();
            self.cooldown = Some(Cooldown::after(ended - begun, ended, starts, free_version));
            let first = QueueHead { jobs, nodes, queue_version, version };
            self.first = Some(first).filter(|_| ended - begun >= LONG.get());
            self.planned = Some(Planned { version, again_at });
            if commands.is_empty() {
                if flurm_base::planted::is("host_planner_stops_when_idle") {
                    self.planned = Some(Planned { version: NEVER, again_at: None });
                }
                return Ok(());
            }
            for command in &commands {
                controller.propose(command).await?;
            }
        }
        Ok(())
    }

    /// Suspends scheduling after a panic that no job explains.
    fn pause_after(&mut self, panic: &Panic, now: Span, free_version: u64) {
        flurm_base::sometimes!("scheduling paused after a panic that no job explains");
        let pause = (self.panic_pause + self.panic_pause).clamp(PANIC_PAUSE_MIN, PANIC_PAUSE_MAX);
        tracing::error!("scheduling pass failed, next try in {} s: {panic}", pause.as_secs());
        let cooldown = Cooldown { until: now + pause, at_most_until: now + pause, free_version };
        *self = Self { planned: None, cooldown: Some(cooldown), first: None, panic_pause: pause };
    }

    /// Starts jobs from the head of the queue if only the free resources have changed since the
    /// last full pass. The next full pass still covers all jobs.
    async fn schedule_head<E: Env>(
        &mut self,
        controller: &Controller<E>,
        version: u64,
    ) -> Result<(), ProposeFailure> {
        let queue_version = controller.replica().queue_version();
        let Some(first) = &mut self.first else { return Ok(()) };
        if first.queue_version != queue_version || first.version == version {
            return Ok(());
        }
        first.version = version;
        let now = controller.env().clock().wall();
        let seen = contain(|| {
            let replica = controller.replica();
            let cluster = replica.cluster();
            (
                Snapshot::among(cluster, now, &first.jobs, &first.nodes),
                LimitUsage::apart(cluster, now),
                flurm_ctld::scheduling_policy(&controller.setup().conf(), cluster, now),
            )
        });
        // The next full pass deals with a panic.
        let Ok((snapshot, usage, policy)) = seen else { return Ok(()) };
        let begun = controller.env().clock().monotonic();
        let (Ok((plan, _)), _) = run_plan::<E>(snapshot, usage, policy).await else {
            return Ok(());
        };
        controller.metrics().scheduler.head.observe(controller.env().clock().monotonic() - begun);
        if plan.starts.is_empty() {
            return Ok(());
        }
        flurm_base::sometimes!("the first in line got at once what another job left");
        let schedule = Command::Schedule { at: now, starts: plan.starts, reasons: Vec::new() };
        controller.propose(&schedule).await.map(|_| ())
    }

    fn is_due(&self, version: u64, now: Time) -> bool {
        self.planned.is_none_or(|last| {
            (last.version != version && last.version != NEVER)
                || last.again_at.is_some_and(|at| at <= now)
        })
    }

    /// Returns the remaining cooldown, if any.
    pub(crate) fn cooldown_left<E: Env>(&self, controller: &Controller<E>) -> Option<Span> {
        let cooldown = self.cooldown?;
        let now = controller.env().clock().monotonic();
        let is_free = controller.replica().free_version() != cooldown.free_version;
        let until = if is_free { cooldown.until } else { cooldown.at_most_until };
        (until > now).then(|| until - now)
    }
}

impl Cooldown {
    /// Computes the cooldown after a pass. `starts` is whether the pass started a job.
    fn after(took: Span, ended: Span, starts: bool, free_version: u64) -> Self {
        let until = |times: u64| {
            let cooldown = if took > SHORT { Span(took.0.saturating_mul(times)) } else { Span(0) };
            ended + cooldown.min(COOLDOWN_MAX.get()).max(COOLDOWN_MIN.get())
        };
        let times = if starts { 1 } else { NO_START_FACTOR };
        Self { until: until(1), at_most_until: until(times), free_version }
    }
}

/// Holds the jobs on which a pass panicked.
async fn quarantine<E: Env>(
    controller: &Controller<E>,
    culprits: &[Culprit],
) -> Result<(), ProposeFailure> {
    for Culprit { job, attempt, panic } in culprits {
        flurm_base::sometimes!("a job that makes the scheduler panic was held");
        controller.metrics().scheduler.failures.inc();
        tracing::error!("holding JobId={job}, on which the scheduler failed: {panic}");
        let at = controller.env().clock().wall();
        controller.propose(&Command::Quarantine { at, job: *job, attempt: *attempt }).await?;
    }
    Ok(())
}

/// Runs the scheduler in a blocking thread. Returns the plan with the head of the queue, and the
/// jobs that were left out because they make it panic.
async fn run_plan<E: Env>(
    mut snapshot: Snapshot,
    usage: Option<LimitUsage<'static>>,
    policy: Policy,
) -> (Result<(Plan, Vec<JobId>), Panic>, Vec<Culprit>) {
    let work = move || {
        let (plan, culprits) = flurm_sched::plan_isolating_under(&mut snapshot, &usage, &policy);
        let first = || flurm_sched::first_in_line(&snapshot, FIRST_MAX.get());
        (plan.and_then(|plan| Ok((plan, contain(first)?))), culprits)
    };
    let planned = E::Rt::spawn_blocking(work).await;
    planned.unwrap_or_else(|error| panic!("scheduler thread failed: {error}"))
}

/// Result of a full pass.
struct PassResult {
    commands: Vec<Command>,
    /// Deadline for the next pass.
    again_at: Option<Time>,
    /// The head of the queue; `nodes` are the nodes planned for it.
    jobs: Vec<JobId>,
    nodes: BTreeSet<NodeName>,
    /// Whether any job starts.
    starts: bool,
}

/// Runs a full pass. Also returns the jobs that make it panic.
async fn pass<E: Env>(controller: &Controller<E>) -> (Result<PassResult, Panic>, Vec<Culprit>) {
    let now = controller.env().clock().wall();
    let (queue, seen) = {
        let replica = controller.replica();
        let cluster = replica.cluster();
        let queue = cluster.pending_count();
        // The queue is usually empty; skip the snapshot then.
        let policy = || flurm_ctld::scheduling_policy(&controller.setup().conf(), cluster, now);
        let copy = || (Snapshot::of(cluster, now), LimitUsage::apart(cluster, now), policy());
        match contain(|| (queue > 0).then(copy)) {
            Ok(seen) => (queue, seen),
            Err(panic) => return (Err(panic), flurm_sched::snapshot_culprits(cluster, now)),
        }
    };
    let begun = controller.env().clock().monotonic();
    let (planned, culprits) = match seen {
        Some((snapshot, usage, policy)) => run_plan::<E>(snapshot, usage, policy).await,
        None => (Ok((Plan::default(), Vec::new())), Vec::new()),
    };
    let took = controller.env().clock().monotonic() - begun;
    let conclude = |planned| contain(|| conclude(controller, planned, now, took, queue));
    (planned.and_then(conclude), culprits)
}

/// Records a pass over `queue` jobs and turns its plan into commands.
fn conclude<E: Env>(
    controller: &Controller<E>,
    (plan, first): (Plan, Vec<JobId>),
    now: Time,
    took: Span,
    queue: usize,
) -> PassResult {
    let plans_ahead = controller.replica().cluster().settings().jobs_planned_max > 0;
    let places = first.iter().filter_map(|job| plan.planned.get(job));
    let nodes = places.flat_map(|planned| planned.nodes.iter().cloned()).collect();
    let starts = !plan.starts.is_empty();
    let counted = SchedulerPass {
        at: now,
        took,
        queue,
        backfilled: backfilled(&plan, &first),
        plans_ahead,
        is_cut: plan.starts.len() >= STARTS_MAX,
    };
    log_pass(&plan, &counted);
    controller.metrics().scheduler.full_pass(&counted);
    controller.replica().diagnostics().lock().pass(counted);
    let mut commands: Vec<Command> =
        plan.command(now).into_iter().chain(plan.preempt_command(now)).collect();
    let mut room_at = plan.again_at;
    if commands.is_empty() {
        // Resume suspended jobs only if no other job starts on their resources.
        let turns = flurm_sched::turns(controller.replica().cluster(), now, &plan.awaited);
        commands.extend(turns.command(now));
        room_at = room_at.into_iter().chain(turns.again_at).min();
    }
    controller.set_estimates(estimates(now, plan, controller.setup().explains_in_queue()));
    let replica = controller.replica();
    let cluster = replica.cluster();
    let period = cluster.settings().priority.as_ref().map(|rules| now + rules.period);
    // The age factor reorders the queue over time.
    let weighed = period.filter(|_| cluster.pending_count() > 0);
    let times = cluster.begin_next(now).into_iter().chain(weighed).chain(room_at);
    PassResult { commands, again_at: times.min(), jobs: first, nodes, starts }
}

/// Logs the decisions of a pass, for `DebugFlags` and `SlurmSchedLogFile`.
fn log_pass(plan: &Plan, pass: &SchedulerPass) {
    tracing::debug!(
        target: SCHEDULER,
        pending = pass.queue,
        starts = plan.starts.len(),
        "scheduling pass took {} us",
        pass.took.0
    );
    for start in &plan.starts {
        let nodes = start.placements.iter().map(|placement| &*placement.node);
        let nodes = nodes.collect::<Vec<_>>().join(",");
        tracing::debug!(target: SCHEDULER, job = start.job.0, "starts in {} on {nodes}", start.partition);
    }
    for why in &plan.waiting {
        tracing::trace!(target: SCHEDULER, job = why.job.0, "pending: {}", why.text);
    }
}

/// Counts the jobs that start ahead of a higher-priority job that is pending for resources.
fn backfilled(plan: &Plan, first: &[JobId]) -> usize {
    if plan.starts.is_empty() {
        return 0;
    }
    let places: BTreeMap<JobId, usize> =
        first.iter().enumerate().map(|(at, job)| (*job, at)).collect();
    let waiting = plan.waiting.iter().filter(|why| why.reason == Reason::Resources);
    let Some(at) = waiting.filter_map(|why| places.get(&why.job)).min() else { return 0 };
    plan.starts.iter().filter(|start| places.get(&start.job).is_none_or(|own| own > at)).count()
}

/// Extracts start estimates and detailed pending reasons for job listings.
fn estimates(made: Time, plan: Plan, explains: bool) -> StartEstimates {
    let expected = |(job, planned): (JobId, flurm_sched::PlannedStart)| {
        (job, Expected { start: planned.start, nodes: planned.nodes })
    };
    let telling = plan.waiting.into_iter().filter(|why| explains && !why.text.is_empty());
    let sentence = |why: flurm_sched::Explanation| {
        (why.job, flurm_ctld::explain::in_queue(why.reason, &why.text))
    };
    let sentences = telling.map(sentence).collect();
    let jobs = plan.planned.into_iter().map(expected).collect();
    StartEstimates { made: Some(made), jobs, sentences }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pass_without_starts_has_a_longer_cooldown() {
        let rests = |took: u64, starts: bool| {
            let cooldown = Cooldown::after(Span::millis(took), Span::secs(10), starts, 7);
            [cooldown.until, cooldown.at_most_until].map(|until| (until - Span::secs(10)).0 / 1_000)
        };
        assert_eq!(rests(5, false), [0, 0], "a short pass needs no cooldown");
        assert_eq!(rests(40, true), [40, 40]);
        assert_eq!(rests(40, false), [40, 120]);
        assert_eq!(rests(1_500, false), [1_500, 2_000], "the cooldown is capped");
    }
}
