//! The computation of a pass, from an immutable version to commands. Runs in a blocking thread.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::knob::Knob;
use flurm_base::panics::{Panic, contain};
use flurm_base::sync::Mutex;
use flurm_base::{JobId, Time};
use flurm_conf::Conf;
use flurm_ctld::{Expected, StartEstimates};
use flurm_model::{Cluster, Command, Operation, Reason, Start};
use flurm_sched::{
    Backlog, Culprit, Explanation, ForecastAudit, FullPass, HeadHints, Plan, PlannedStart,
    REASONS_MAX, STARTS_MAX, SampleSizes,
};

use crate::log_target::SCHEDULER;

/// Number of jobs that form the head of the queue.
static HEAD: Knob<usize> = Knob::new("host.leader.plan_first_max", 50, 1, 200);
/// Number of jobs that a full pass reads at first.
static SAMPLE: Knob<usize> = Knob::new("host.leader.plan_sample", 1_500, 1, 1_500);

/// Starts per command, so that applying it holds the replica's lock only briefly.
const COMMAND_STARTS_MAX: usize = 256;
/// Changed pending reasons per command, likewise.
const COMMAND_REASONS_MAX: usize = 1_000;
/// Maximum number of jobs with a detailed pending reason (`ExplainInQueue`).
const EXPLANATIONS_MAX: usize = 2_000;

/// The input of a pass.
pub(super) struct Input {
    pub(super) cluster: Arc<Cluster>,
    pub(super) now: Time,
    pub(super) conf: Arc<Conf>,
    /// The index of an earlier version.
    pub(super) backlog: Option<Backlog>,
}

/// Starts in queue order, divided into commands.
pub(super) type Batches = Vec<Vec<Start>>;

/// The cores and devices of the first starts.
pub(super) type Selected = Vec<Vec<flurm_model::Chosen>>;

/// Result of a head pass.
#[derive(Default)]
pub(super) struct HeadOutcome {
    pub(super) backlog: Option<Backlog>,
    pub(super) starts: Batches,
    pub(super) selected: Selected,
    pub(super) backfilled: usize,
}

/// Result of a full pass.
pub(super) struct FullOutcome {
    pub(super) backlog: Option<Backlog>,
    /// The jobs that make the pass panic.
    pub(super) culprits: Vec<Culprit>,
    pub(super) decisions: Result<Decisions, Panic>,
}

/// The decisions of a full pass.
pub(super) struct Decisions {
    pub(super) starts: Batches,
    pub(super) selected: Selected,
    pub(super) reasons: Vec<(JobId, Reason)>,
    pub(super) evaluations: Vec<flurm_model::Evaluation>,
    /// Preemption, or the end of time slices.
    pub(super) evictions: Option<Command>,
    pub(super) hints: HeadHints,
    /// `None` if the published ones still apply.
    pub(super) estimates: Option<StartEstimates>,
    pub(super) again_at: Option<Time>,
    pub(super) backfilled: usize,
    /// The pass stopped at [`STARTS_MAX`].
    pub(super) is_cut: bool,
    /// The forecasts that have held, and those that were missed.
    pub(super) audited: [u64; 2],
}

impl Decisions {
    /// Whether the next pass has work to do even if nothing else happens.
    pub(super) fn is_unfinished(&self) -> bool {
        self.is_cut || self.evictions.is_some() || self.reasons.len() >= REASONS_MAX
    }
}

/// Keeps the index only if rebuilding it would cost more: it pins a version, which `apply` then has
/// to copy in part.
fn retain_backlog(backlog: Backlog, cluster: &Cluster) -> Option<Backlog> {
    (cluster.pending_count() > HEAD.get()).then_some(backlog)
}

/// Moves the index to `cluster`, which frees the version that it pinned.
pub(super) fn refresh(backlog: Backlog, cluster: Arc<Cluster>) -> Option<Backlog> {
    retain_backlog(contain(|| backlog.advance(Arc::clone(&cluster))).ok()?, &cluster)
}

/// Runs a head pass. A panic is left to the next full pass.
pub(super) fn head(input: Input, hints: &HeadHints) -> HeadOutcome {
    let Input { cluster, now, conf, backlog } = input;
    let is_whole = backlog.is_some();
    let indexed = contain(|| match backlog {
        Some(backlog) => Some(backlog.advance(Arc::clone(&cluster))),
        // A new leader starts jobs while its first full pass indexes the queue.
        None => Backlog::of_head(Arc::clone(&cluster), SAMPLE.get()),
    });
    let Ok(Some(backlog)) = indexed else { return HeadOutcome::default() };
    let pass = contain(|| {
        let policy = flurm_ctld::scheduling_policy(&conf, &cluster, now);
        backlog.plan_head(now, &policy.with_work_limit(hints), hints, HEAD.get())
    });
    let pass = pass.unwrap_or_default();
    HeadOutcome {
        backlog: retain_backlog(backlog, &cluster).filter(|_| is_whole),
        starts: batches(&cluster, pass.starts),
        selected: pass.selected,
        backfilled: pass.backfilled,
    }
}

/// Runs a full pass. `explains` is `ExplainInQueue`.
pub(super) fn full(
    input: Input,
    last: &HeadHints,
    published: &StartEstimates,
    explains: bool,
    audit: &Mutex<ForecastAudit>,
) -> FullOutcome {
    let Input { cluster, now, conf, backlog } = input;
    let (mut kept, mut culprits) = (None, Vec::new());
    let decide = || {
        // The queue is usually empty; skip the snapshot then.
        let mut pass = FullPass::default();
        if cluster.pending_count() > 0 {
            let backlog = match backlog {
                Some(backlog) => backlog.advance(Arc::clone(&cluster)),
                None => Backlog::of(Arc::clone(&cluster)),
            };
            let policy = flurm_ctld::scheduling_policy(&conf, &cluster, now).with_work_limit(last);
            let sizes = SampleSizes { full: SAMPLE.get(), head: HEAD.get() };
            let (planned, found) = backlog.plan(now, &policy, sizes);
            (kept, culprits) = (retain_backlog(backlog, &cluster), found);
            pass = planned?;
        }
        // A failed forecast must not stop the scheduler.
        let audited =
            contain(|| audit.lock().update(&cluster, now, &pass.plan)).unwrap_or_default();
        Ok(Decisions { audited, ..conclude(&cluster, now, pass, published, explains) })
    };
    let decisions = contain(decide).and_then(|decisions| decisions);
    FullOutcome { backlog: kept, culprits, decisions }
}

fn conclude(
    cluster: &Cluster,
    now: Time,
    pass: FullPass,
    published: &StartEstimates,
    explains: bool,
) -> Decisions {
    let FullPass {
        mut plan,
        reasons,
        first,
        hints,
        selected,
        short_of_nodes,
        without_topology_unit,
        evaluations,
        ..
    } = pass;
    for why in &plan.waiting {
        tracing::trace!(target: SCHEDULER, job = why.job.0, "pending: {}", why.text);
    }
    let mut evictions = plan.preempt_command(now);
    let mut slice_ends = None;
    if plan.starts.is_empty() && evictions.is_none() {
        // Resume suspended jobs only if no other job starts on their resources.
        let turns = flurm_sched::turns(cluster, now, &plan.awaited);
        (evictions, slice_ends) = (turns.command(now), turns.again_at);
    }
    // The age factor reorders the queue over time.
    let period = cluster.settings().priority.as_ref().filter(|_| cluster.pending_count() > 0);
    let reordered = period.map(|rules| now + rules.period);
    let begins =
        cluster.begin_next(now).filter(|_| !flurm_base::planted::is("host_ignores_begin_times"));
    let times = [begins, reordered, plan.again_at, slice_ends];
    let (backfilled, is_cut) = (backfilled(&plan, &first), plan.starts.len() >= STARTS_MAX);
    let starts = batches(cluster, std::mem::take(&mut plan.starts));
    let has_changed = |new: &StartEstimates| {
        published.made.is_none()
            || new.jobs != published.jobs
            || new.sentences != published.sentences
    };
    let mut estimates = estimates(now, plan, explains);
    estimates.describe_node_shortage(&short_of_nodes);
    estimates.describe_topology_misfits(&without_topology_unit, cluster);
    estimates.describe_cancelled_jobs(published, cluster);
    let estimates = Some(estimates).filter(has_changed);
    let again_at = times.into_iter().flatten().min();
    Decisions {
        starts,
        selected,
        reasons,
        evaluations,
        evictions,
        hints,
        estimates,
        again_at,
        backfilled,
        is_cut,
        audited: [0; 2],
    }
}

/// Divides starts into commands. The components of a hetjob stay together.
fn batches(cluster: &Cluster, starts: Vec<Start>) -> Batches {
    let mut batches = Batches::new();
    for start in starts {
        let is_component = || cluster.job(start.job).is_some_and(|job| job.het.is_some());
        match batches.last_mut() {
            Some(last) if last.len() < COMMAND_STARTS_MAX || is_component() => last.push(start),
            Some(_) | None => batches.push(vec![start]),
        }
    }
    batches
}

/// Builds the `Schedule` commands. The last starts share theirs with the first reasons.
pub(super) fn commands(
    at: Time,
    starts: Batches,
    selected: Selected,
    reasons: &[(JobId, Reason)],
) -> Vec<Command> {
    let mut reasons = reasons.chunks(COMMAND_REASONS_MAX).map(<[_]>::to_vec);
    let mut commands = Vec::new();
    let (count, mut selected) = (starts.len(), selected.into_iter());
    for (nth, starts) in starts.into_iter().enumerate() {
        let reasons = if nth + 1 == count { reasons.next() } else { None };
        let selected = selected.by_ref().take(starts.len()).collect();
        commands.push(flurm_sched::schedule_command(
            at,
            starts,
            selected,
            reasons.unwrap_or_default(),
        ));
    }
    commands.extend(reasons.map(|reasons| Operation::schedule(Vec::new(), reasons).at(at)));
    commands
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
    let expected = |(job, planned): (JobId, PlannedStart)| {
        (job, Expected { start: planned.start, nodes: planned.nodes })
    };
    let explained = plan.waiting.into_iter().filter(|why| explains && !why.text.is_empty());
    let explanation =
        |why: Explanation| (why.job, flurm_ctld::explain::in_queue(why.reason, &why.text));
    let sentences = explained.take(EXPLANATIONS_MAX).map(explanation).collect();
    let jobs = plan.planned.into_iter().map(expected).collect();
    StartEstimates { made: Some(made), jobs, sentences }
}

#[cfg(test)]
mod tests {
    use flurm_base::AttemptId;

    use super::*;

    #[test]
    fn commands_are_bounded() {
        let start = |job| Start {
            job: JobId(job),
            attempt: AttemptId(1),
            partition: "main".into(),
            placements: Vec::new(),
            time_limit: None,
        };
        let starts = batches(&Cluster::default(), (0..300).map(start).collect());
        let size = |command: &Command| match &command.operation {
            Operation::Schedule { starts, reasons, .. } => (starts.len(), reasons.len()),
            other => panic!("{other:?}"),
        };
        let commands =
            commands(Time::EPOCH, starts, Vec::new(), &[(JobId(1), Reason::Priority); 1_500]);
        assert_eq!(
            commands.iter().map(size).collect::<Vec<_>>(),
            [(256, 0), (44, 1_000), (0, 500)]
        );
    }

    #[test]
    fn equal_estimates_are_published_once() {
        let publish = |now, published: &StartEstimates| {
            conclude(&Cluster::default(), now, FullPass::default(), published, true).estimates
        };
        let first = publish(Time::from_micros(1), &StartEstimates::default()).unwrap();
        assert_eq!(publish(Time::from_micros(2), &first), None);
    }
}
