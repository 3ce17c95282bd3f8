//! Explains a pending job: all its obstacles, and changes that would let it start immediately.
//!
//! Obstacles are found by scheduling the job alone and removing each reported cause until it
//! starts. Suggestions are found by scheduling the whole queue with a modified copy of the job.

pub(crate) mod diagnose;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_model::{
    Cluster, Hold, JobSpec, Limit, LimitUsage, PartitionConf, PartitionName, PartitionState, Reason,
};

use crate::pass::budget::Effort;
use crate::select::shortage::summary;
use crate::{Blocker, Cause, Diagnoser, JobView, NodeView, Snapshot};
use crate::{Policy, plan_under};

/// Bound on the obstacle search; exceeds the number a job can have.
const OBSTACLES_MAX: usize = 24;
/// Budget of jobs and nodes visited over all suggestion trials.
const VISITS_MAX: usize = 100_000;
/// Maximum suggestion trials, regardless of cluster size.
const TRIALS_MAX: usize = 48;
/// Maximum number of preceding jobs listed by ID.
const NAMED_MAX: usize = 5;
/// Longest time limit that is tried for a job without one, minutes: a year.
const MINUTES_MAX: u32 = 365 * 24 * 60;

/// Something that has to change before the job can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// Slurm's pending reason.
    pub reason: Reason,
    /// Details, if the reason does not suffice.
    pub text: String,
}

/// A change that would start the job immediately without delaying preceding jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Suggestion {
    /// Reduce the time limit to this many minutes.
    TimeLimit(u32),
    /// Reduce the task count to this value.
    Tasks(u32),
    /// Use this partition.
    Partition(PartitionName),
    /// Drop the feature constraint.
    AnyFeatures,
    /// Drop the required and excluded node lists.
    AnyNodes,
    /// Drop the request for exclusive nodes.
    SharedNodes,
}

/// Diagnosis of a pending job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// All obstacles, in the order in which the scheduler checks them.
    pub obstacles: Vec<Obstacle>,
    /// Number of eligible jobs ahead of it in the queue.
    pub before: usize,
    /// IDs of the first few of those jobs.
    pub before_first: Vec<JobId>,
    /// Changes that would start it immediately.
    pub ways_out: Vec<Suggestion>,
}

/// Diagnoses a pending job; `None` if it is not pending. [`Diagnoser`] gives more detail.
pub fn findings(cluster: &Cluster, now: Time, job: JobId) -> Option<Findings> {
    find(Snapshot::of(cluster, now), Some(LimitUsage::new(cluster, now)), job)
}

/// Diagnoses a job in a snapshot.
fn find(whole: Snapshot, ledger: Option<LimitUsage<'_>>, job: JobId) -> Option<Findings> {
    let mut diagnoser = Diagnoser::of(whole, ledger);
    let blockers = diagnoser.blockers(job)?;
    let ahead = diagnoser.ahead(job);
    let ways_out = diagnoser.suggestions(job, &blockers);
    let mut obstacles: Vec<Obstacle> = Vec::new();
    for obstacle in blockers.into_iter().map(obstacle) {
        if !obstacles.contains(&obstacle) {
            obstacles.push(obstacle);
        }
    }
    Some(Findings { obstacles, before: ahead.count, before_first: ahead.first, ways_out })
}

fn obstacle(blocker: Blocker) -> Obstacle {
    let text = match blocker.cause {
        Cause::Shortfall(found) => {
            let text =
                summary(&found.shortages, &format!("partition {}", found.partition), found.supply);
            match found.out_of_service.len() {
                0 => text,
                count => format!("{text}; nodes DOWN, drained or not responding: {count}"),
            }
        }
        Cause::Text(text) => text,
        Cause::License { .. } | Cause::Limit(_) | Cause::SeparateNodes { .. } => String::new(),
    };
    Obstacle { reason: blocker.reason, text }
}

/// Whether a smaller request or another partition could resolve the reason.
fn is_resource_reason(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::Resources
            | Reason::Priority
            | Reason::PartitionTimeLimit
            | Reason::PartitionNodeLimit
            | Reason::PartitionConfig
            | Reason::PartitionDown
            | Reason::PartitionInactive
            | Reason::RequiredNodeNotAvailable
            | Reason::BadConstraints
            | Reason::Constraints
    )
}

/// Removes the cause of `reason`. Returns false if it cannot, in which case the job can never
/// start.
fn lift(alone: &mut Snapshot, limited: &mut bool, reason: Reason) -> bool {
    let now = alone.now;
    let Snapshot { pending, partitions, nodes, leaves, reservations, .. } = alone;
    let Some(job) = pending.first_mut() else { return false };
    if job.hold != Hold::None {
        job.elsewhere.iter_mut().for_each(|copy| copy.hold = Hold::None);
        job.hold = Hold::None;
        return true;
    }
    if job.depends.take().is_some() {
        return true;
    }
    if job.spec.begin.is_some_and(|begin| now < begin) {
        Arc::make_mut(&mut job.spec).begin = None;
        return true;
    }
    match reason {
        Reason::ArrayTaskLimit => {
            let more = job.tasks_startable < job.tasks;
            job.tasks_startable = job.tasks;
            more
        }
        Reason::PartitionDown | Reason::PartitionInactive => {
            change_partitions(partitions, |conf| conf.state = PartitionState::Up)
        }
        Reason::PartitionTimeLimit => {
            change_partitions(partitions, |conf| conf.time_max = Limit::Unlimited)
        }
        Reason::PartitionNodeLimit => change_partitions(partitions, |conf| {
            conf.nodes_max = Limit::Unlimited;
            conf.nodes_min = 0;
        }),
        Reason::Licenses => change_spec(job, |spec| spec.requests.licenses = None),
        Reason::Resources if nodes.iter().any(|node| node.jobs > 0) => {
            nodes.iter_mut().for_each(NodeView::vacate);
            leaves.clear();
            for partition in partitions {
                partition.taken.clear();
                partition.closed.clone_from(&partition.closed_when_idle);
            }
            true
        }
        Reason::Resources | Reason::RequiredNodeNotAvailable | Reason::Reservation => {
            let out = nodes.iter().any(|node| !node.usable) || !reservations.is_empty();
            nodes.iter_mut().for_each(|node| node.usable = true);
            reservations.clear();
            let requested = {
                job.elsewhere.clear();
                change_spec(job, |spec| spec.requests.reserve(None))
            };
            out || requested
        }
        // All association and QOS limits are lifted at once.
        _ => std::mem::replace(limited, false) && is_limit(reason),
    }
}

/// Whether the reason is an association or QOS limit.
fn is_limit(reason: Reason) -> bool {
    let text = reason.text();
    ["Assoc", "QOS", "Max"].iter().any(|start| text.starts_with(start))
}

fn change_spec(job: &mut JobView, change: impl FnOnce(&mut JobSpec)) -> bool {
    let before = Arc::clone(&job.spec);
    change(Arc::make_mut(&mut job.spec));
    *before != *job.spec
}

fn change_partitions(
    partitions: &mut [crate::PartitionView],
    change: impl Fn(&mut PartitionConf),
) -> bool {
    let mut changed = false;
    for partition in partitions {
        let before = Arc::clone(&partition.conf);
        change(Arc::make_mut(&mut partition.conf));
        changed |= *before != *partition.conf;
    }
    changed
}

/// Trial passes over the whole queue with one job modified.
struct Trials<'s> {
    whole: &'s Snapshot,
    at: usize,
    left: usize,
}

impl Trials<'_> {
    /// The number of trials that the size of the cluster allows.
    fn budget(whole: &Snapshot) -> usize {
        let size = whole.pending.len() + whole.nodes.len();
        (VISITS_MAX / size.max(1)).min(TRIALS_MAX)
    }

    /// Whether the modified job would start now. False once the trial budget is spent.
    fn starts(&mut self, change: impl FnOnce(&mut JobView)) -> bool {
        if self.left == 0 {
            return false;
        }
        let effort = Effort::begin();
        let mut changed = self.whole.clone();
        let job = &mut changed.pending[self.at];
        change(job);
        let id = job.id;
        let starts = plan_under(&changed, None, &Policy::for_queries()).starts;
        // A costly trial counts as several.
        self.left = self.left.saturating_sub(if effort.exceeds(1) { TRIALS_MAX / 4 } else { 1 });
        starts.iter().any(|start| start.job == id)
    }

    fn suggestions(&mut self) -> Vec<Suggestion> {
        let whole = self.whole;
        let job = &whole.pending[self.at];
        let spec = &job.spec;
        let mut ways = Vec::new();
        let partitions: Vec<_> = whole.partitions.iter().map(|view| &view.conf).collect();
        for conf in partitions.into_iter().filter(|conf| is_unrestricted(conf)) {
            let name = &conf.name;
            let other = !job.partitions.contains(name);
            if other && self.starts(|job| job.partitions = vec![name.clone()]) {
                ways.push(Suggestion::Partition(name.clone()));
            }
        }
        let plain = [
            (spec.features.is_some(), Suggestion::AnyFeatures),
            (
                !spec.nodes_required.is_empty() || !spec.nodes_excluded.is_empty(),
                Suggestion::AnyNodes,
            ),
            (spec.sharing.is_some(), Suggestion::SharedNodes),
        ];
        for (_, way) in plain.into_iter().filter(|(requested, _)| *requested) {
            if self.starts(|job| way.apply(Arc::make_mut(&mut job.spec))) {
                ways.push(way);
            }
        }
        let backfills = whole.planned_max > 0;
        let longest = job.time_limit.or(MINUTES_MAX).min(MINUTES_MAX);
        if backfills {
            let shorter = |job: &mut JobView, minutes| job.time_limit = Limit::Max(minutes);
            ways.extend(self.most(longest.saturating_sub(1), shorter).map(Suggestion::TimeLimit));
        }
        let tasks = spec.size.tasks_or_default().max(spec.size.cpus_min);
        ways.extend(self.most(tasks.saturating_sub(1), shrink).map(Suggestion::Tasks));
        ways
    }

    /// Finds the largest value in `1..=most` with which the job would start.
    fn most(&mut self, most: u32, change: impl Fn(&mut JobView, u32)) -> Option<u32> {
        if most == 0 || !self.starts(|job| change(job, 1)) {
            return None;
        }
        let (mut low, mut high) = (1, most);
        while low < high && self.left > 0 {
            let middle = low + (high - low).div_ceil(2);
            if self.starts(|job| change(job, middle)) { low = middle } else { high = middle - 1 }
        }
        Some(low)
    }
}

/// Reduces the job to `tasks` tasks, lowering its CPU and node minimums to match.
fn shrink(job: &mut JobView, tasks: u32) {
    let size = &mut Arc::make_mut(&mut job.spec).size;
    let each = size.cpus_per_task_or_default();
    size.tasks = Some(tasks);
    size.cpus_min = size.cpus_min.min(tasks.saturating_mul(each));
    size.nodes_min = size.nodes_min.min(tasks);
}

/// Whether a partition accepts all users; only such partitions are suggested.
fn is_unrestricted(conf: &PartitionConf) -> bool {
    let lists = [
        &conf.allow_groups,
        &conf.allow_accounts,
        &conf.allow_qos,
        &conf.deny_accounts,
        &conf.deny_qos,
    ];
    let open = lists.into_iter().all(Vec::is_empty);
    open && !conf.root_only && !conf.hidden && conf.state == PartitionState::Up
}

impl Suggestion {
    /// Applies a suggestion that drops a requirement.
    fn apply(&self, spec: &mut JobSpec) {
        match self {
            Self::AnyFeatures => spec.features = None,
            Self::AnyNodes => {
                spec.nodes_required.clear();
                spec.nodes_excluded.clear();
            }
            Self::SharedNodes => spec.sharing = None,
            Self::TimeLimit(_) | Self::Tasks(_) | Self::Partition(_) => {}
        }
    }
}
