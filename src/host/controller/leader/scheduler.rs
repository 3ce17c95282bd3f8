//! The leader's planner: looks at the queue whenever something changed, beside everything else that the
//! controller does.
//!
//! A pass over a long queue takes longer than a client likes to wait. So it works on a copy, on a thread of
//! its own, and rests afterwards for as long as it took, or for longer where nobody could start and nothing gets
//! free. What jobs leave meanwhile is offered to the first in line at once. What it decides is a command like
//! any other: the cluster looks again whether it still holds.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::knob::Knob;
use flurm_base::{JobId, Span, Time};
use flurm_ctld::{Expected, SchedulerPass, StartEstimates};
use flurm_model::{Command, LimitUsage, NodeName, Reason};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_sched::{Plan, STARTS_MAX, Snapshot};

use crate::controller::state::{Controller, ProposeFailure};
use crate::log_target::SCHEDULER;

/// Planning passes in a row before the rest of the duties get their turn.
static PLANS_MAX: Knob<u32> = Knob::new("host.leader.plans_max", 8, 1, 64);
/// The planner rests at least this long after a pass.
static REST_MIN: Knob<Span> =
    Knob::new("host.leader.plan_rest_min", Span(0), Span(0), Span::millis(300));
/// And never longer than this, however long the pass took.
static REST_MAX: Knob<Span> =
    Knob::new("host.leader.plan_rest_max", Span::secs(2), Span::millis(300), Span::secs(2));
/// A pass that took no longer than this needs no rest: it is in nobody's way.
const SHORT: Span = Span::millis(5);
/// After a longer pass that started nobody it rests so many times as long as that took, until something gets
/// free: while a full cluster gets more jobs, clients need the processor more.
const FRUITLESS: u64 = 3;

/// After a pass that took as long as this, the first in line are served by themselves.
static LONG: Knob<Span> =
    Knob::new("host.leader.plan_long", Span::millis(5), Span(0), Span::millis(20));
/// How many those are.
static FIRST_MAX: Knob<usize> = Knob::new("host.leader.plan_first_max", 50, 1, 200);

/// The first in line, while the queue is as it was when they were found.
#[derive(Clone, Debug)]
struct FirstInLine {
    jobs: Vec<JobId>,
    /// Where that pass planned starts for them.
    nodes: BTreeSet<NodeName>,
    queue_version: u64,
    /// What they were last served with.
    version: u64,
}

/// What the planner last looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Planned {
    version: u64,
    /// The next begin time: planning again then can make a difference.
    again_at: Option<Time>,
}

/// How long the planner rests, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Rest {
    until: Span,
    /// Where nothing gets free meanwhile.
    at_most_until: Span,
    /// [`crate::Replica::free_version`] before the pass.
    free_version: u64,
}

/// The version of a planner that stopped, which only a planted bug does.
const NEVER: u64 = u64::MAX;

/// What a leader's planner remembers from pass to pass.
#[derive(Debug, Default)]
pub(crate) struct Planning {
    planned: Option<Planned>,
    rest: Option<Rest>,
    /// Where whole passes take long.
    first: Option<FirstInLine>,
}

impl Planning {
    /// Plans until there is nothing new to look at, or it is time for a rest.
    ///
    /// # Errors
    /// A decision was not taken: this replica leads no more, or is busy.
    pub(crate) async fn look<E: Env>(
        &mut self,
        controller: &Controller<E>,
    ) -> Result<(), ProposeFailure> {
        for _ in 0..PLANS_MAX.get() {
            let clock = controller.env().clock();
            let version = controller.replica().plan_version();
            if !self.is_due(version, clock.wall()) {
                return Ok(());
            }
            self.serve_first(controller, version).await?;
            if self.rests_for(controller).is_some() {
                return Ok(());
            }
            let begun = clock.monotonic();
            let (free_version, queue_version) = {
                let replica = controller.replica();
                (replica.free_version(), replica.queue_version())
            };
            let Passed { commands, again_at, jobs, nodes, starts } = pass(controller).await;
            let ended = clock.monotonic();
            self.rest = Some(Rest::after(ended - begun, ended, starts, free_version));
            let first = FirstInLine { jobs, nodes, queue_version, version };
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

    /// Starts who can start of the first in line, where nothing has changed since the last whole pass but
    /// what is free. The next one looks at everything.
    async fn serve_first<E: Env>(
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
        let (snapshot, ledger) = {
            let replica = controller.replica();
            let cluster = replica.cluster();
            (
                Snapshot::among(cluster, now, &first.jobs, &first.nodes),
                LimitUsage::apart(cluster, now),
            )
        };
        let (plan, _) = planned::<E>(snapshot, ledger).await;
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

    /// How long it still rests; `None` where it does not.
    pub(crate) fn rests_for<E: Env>(&self, controller: &Controller<E>) -> Option<Span> {
        let rest = self.rest?;
        let now = controller.env().clock().monotonic();
        let is_free = controller.replica().free_version() != rest.free_version;
        let until = if is_free { rest.until } else { rest.at_most_until };
        (until > now).then(|| until - now)
    }
}

impl Rest {
    /// After a pass that took so long, and started somebody or nobody.
    fn after(took: Span, ended: Span, starts: bool, free_version: u64) -> Self {
        let until = |times: u64| {
            let rest = if took > SHORT { Span(took.0.saturating_mul(times)) } else { Span(0) };
            ended + rest.min(REST_MAX.get()).max(REST_MIN.get())
        };
        let times = if starts { 1 } else { FRUITLESS };
        Self { until: until(1), at_most_until: until(times), free_version }
    }
}

/// Plans on a thread of its own. Names the first in line too.
async fn planned<E: Env>(
    snapshot: Snapshot,
    ledger: Option<LimitUsage<'static>>,
) -> (Plan, Vec<JobId>) {
    let work = move || {
        let first = flurm_sched::first_in_line(&snapshot, FIRST_MAX.get());
        (flurm_sched::plan_within(&snapshot, ledger), first)
    };
    // Only a panic ends it early: whoever would go on without a planner would be worse than nobody.
    let planned = E::Rt::spawn_blocking(work).await;
    planned.unwrap_or_else(|error| panic!("the planner ended early: {error}"))
}

/// What came of a whole pass.
struct Passed {
    commands: Vec<Command>,
    /// When to plan again at the latest.
    again_at: Option<Time>,
    /// Who is first in line, and where starts are planned for them.
    jobs: Vec<JobId>,
    nodes: BTreeSet<NodeName>,
    /// Whether somebody starts.
    starts: bool,
}

async fn pass<E: Env>(controller: &Controller<E>) -> Passed {
    let now = controller.env().clock().wall();
    let (queue, plans_ahead, seen) = {
        let replica = controller.replica();
        let cluster = replica.cluster();
        let queue = cluster.pending_count();
        // Most changes come while nobody waits: then the nodes need no look.
        let seen =
            (queue > 0).then(|| (Snapshot::of(cluster, now), LimitUsage::apart(cluster, now)));
        (queue, cluster.settings().jobs_planned_max > 0, seen)
    };
    let begun = controller.env().clock().monotonic();
    let (plan, first) = match seen {
        Some((snapshot, ledger)) => planned::<E>(snapshot, ledger).await,
        None => (Plan::default(), Vec::new()),
    };
    let places = first.iter().filter_map(|job| plan.planned.get(job));
    let nodes = places.flat_map(|planned| planned.nodes.iter().cloned()).collect();
    let starts = !plan.starts.is_empty();
    let counted = SchedulerPass {
        at: now,
        took: controller.env().clock().monotonic() - begun,
        queue,
        backfilled: backfilled(&plan, &first),
        plans_ahead,
        is_cut: plan.starts.len() >= STARTS_MAX,
    };
    tell(&plan, &counted);
    controller.replica().diagnostics().lock().pass(counted);
    let mut commands: Vec<Command> =
        plan.command(now).into_iter().chain(plan.preempt_command(now)).collect();
    let mut room_at = plan.again_at;
    if commands.is_empty() {
        // Who stands aside goes on only where nobody starts in his place.
        let turns = flurm_sched::turns(controller.replica().cluster(), now, &plan.awaited);
        commands.extend(turns.command(now));
        room_at = room_at.into_iter().chain(turns.again_at).min();
    }
    controller.expect(outlook(now, plan, controller.setup().explains_in_queue()));
    let replica = controller.replica();
    let cluster = replica.cluster();
    let period = cluster.settings().priority.as_ref().map(|rules| now + rules.period);
    // Waiting changes the order of those that wait.
    let weighed = period.filter(|_| cluster.pending_count() > 0);
    let times = cluster.begin_next(now).into_iter().chain(weighed).chain(room_at);
    Passed { commands, again_at: times.min(), jobs: first, nodes, starts }
}

/// What a pass has decided, for `DebugFlags` and the scheduler's own log.
fn tell(plan: &Plan, pass: &SchedulerPass) {
    tracing::debug!(
        target: SCHEDULER,
        waiting = pass.queue,
        starts = plan.starts.len(),
        "looked at the queue for {} us",
        pass.took.0
    );
    for start in &plan.starts {
        let nodes = start.placements.iter().map(|placement| &*placement.node);
        let nodes = nodes.collect::<Vec<_>>().join(",");
        tracing::debug!(target: SCHEDULER, job = start.job.0, "starts in {} on {nodes}", start.partition);
    }
    for why in &plan.waiting {
        tracing::trace!(target: SCHEDULER, job = why.job.0, "waits: {}", why.text);
    }
}

/// How many start although somebody before them waits for room.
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

/// What a plan says to those who look at waiting jobs.
fn outlook(made: Time, plan: Plan, explains: bool) -> StartEstimates {
    let expected = |(job, planned): (JobId, flurm_sched::Planned)| {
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
    fn a_pass_that_helped_nobody_is_followed_by_a_longer_rest() {
        let rests = |took: u64, starts: bool| {
            let rest = Rest::after(Span::millis(took), Span::secs(10), starts, 7);
            [rest.until, rest.at_most_until].map(|until| (until - Span::secs(10)).0 / 1_000)
        };
        assert_eq!(rests(5, false), [0, 0], "it was in nobody's way");
        assert_eq!(rests(40, true), [40, 40]);
        assert_eq!(rests(40, false), [40, 120]);
        assert_eq!(rests(1_500, false), [1_500, 2_000], "never longer than a whole pass may wait");
    }
}
