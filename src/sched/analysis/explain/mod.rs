//! Why one job waits: everything that keeps it back, not only what Slurm's one word says, and what
//! its user could change so that it starts at once.
//!
//! The planner itself answers. It is asked about the job as if nobody else waited; what it names is
//! taken away, and it is asked again, until the job starts: those are the obstacles. Then it is asked
//! about the whole queue with the job a little changed: those are the ways out.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_model::{
    Cluster, Hold, JobSpec, Limit, LimitUsage, PartitionConf, PartitionName, PartitionState, Reason,
};

use crate::pass::queue::queue;
use crate::plan;
use crate::{JobView, NodeView, Snapshot, plan_within};

/// Obstacles that are looked for: more than a job can have.
const OBSTACLES_MAX: usize = 24;
/// Jobs and nodes that the search for ways out may look at, over all its trials.
const LOOKS_MAX: usize = 100_000;
/// Trials, however small the cluster.
const TRIALS_MAX: usize = 48;
/// Jobs that come first and are named.
const NAMED_MAX: usize = 5;
/// Longest time limit that is tried for a job without one, minutes: a year.
const MINUTES_MAX: u32 = 365 * 24 * 60;

/// Something that has to change before the job can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// Slurm's word for it.
    pub reason: Reason,
    /// What is missing, where the word does not say it.
    pub text: String,
}

/// A change with which the job would start at once, and nobody else later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Suggestion {
    /// A time limit of so many minutes, or less.
    TimeLimit(u32),
    /// So many tasks, or fewer.
    Tasks(u32),
    /// Another partition.
    Partition(PartitionName),
    /// No constraint on features.
    AnyFeatures,
    /// No list of nodes to take or to leave out.
    AnyNodes,
    /// Nodes that others use too.
    SharedNodes,
}

/// What there is to say about a waiting job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// All that keeps it back, in the order in which the planner meets it.
    pub obstacles: Vec<Obstacle>,
    /// How many jobs that could start as well come before it.
    pub before: usize,
    /// The first of them.
    pub before_first: Vec<JobId>,
    /// What would let it start at once.
    pub ways_out: Vec<Suggestion>,
}

/// Looks into why a job waits; `None` for one that does not.
pub fn findings(cluster: &Cluster, now: Time, job: JobId) -> Option<Findings> {
    let whole = Snapshot::of(cluster, now);
    find(&whole, || Some(LimitUsage::new(cluster, now)), job)
}

/// `ledger` makes a fresh ledger of what accounts use.
pub(crate) fn find<'a>(
    whole: &Snapshot,
    ledger: impl Fn() -> Option<LimitUsage<'a>>,
    job: JobId,
) -> Option<Findings> {
    let at = whole.pending.iter().position(|view| view.id == job)?;
    let before = before(whole, job);
    let mut alone = Snapshot { pending: vec![whole.pending[at].clone()], ..whole.clone() };
    let mut found = Findings {
        obstacles: obstacles(&mut alone, ledger),
        before: before.len(),
        before_first: before.into_iter().take(NAMED_MAX).collect(),
        ways_out: Vec::new(),
    };
    let by_room = |obstacle: &Obstacle| is_about_room(obstacle.reason);
    if found.obstacles.iter().all(by_room) {
        let mut trials = Trials::new(whole, at);
        if !trials.starts(|_| {}) {
            found.ways_out = trials.ways_out();
        }
    }
    Some(found)
}

/// Whether a job could help itself by asking for less, or elsewhere.
fn is_about_room(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::Resources
            | Reason::Priority
            | Reason::PartitionTimeLimit
            | Reason::PartitionNodeLimit
            | Reason::PartitionDown
            | Reason::PartitionInactive
            | Reason::RequiredNodeNotAvailable
            | Reason::BadConstraints
            | Reason::Constraints
    )
}

/// Jobs that the planner looks at before this one, in its partitions, and that only wait for room.
fn before(whole: &Snapshot, job: JobId) -> Vec<JobId> {
    let mut first = Vec::new();
    for (view, _) in queue(whole).into_iter().take_while(|(view, _)| view.id != job) {
        let ready = view.hold == Hold::None && view.depends.is_none() && view.tasks_startable > 0;
        let begins = view.spec.begin.is_none_or(|begin| begin <= whole.now);
        if ready && begins && !first.contains(&view.id) {
            first.push(view.id);
        }
    }
    first
}

/// What the planner names, one after the other, while what it named is taken away. `alone` has the one
/// job.
fn obstacles<'a>(
    alone: &mut Snapshot,
    ledger: impl Fn() -> Option<LimitUsage<'a>>,
) -> Vec<Obstacle> {
    let mut found: Vec<Obstacle> = Vec::new();
    let mut limited = true;
    while found.len() < OBSTACLES_MAX {
        let plan = plan_within(alone, limited.then(&ledger).flatten());
        if !plan.starts.is_empty() {
            break;
        }
        let Some(why) = plan.waiting.into_iter().next() else { break };
        let lifted = lift(alone, &mut limited, why.reason);
        let known = found.iter().any(|one| one.reason == why.reason && one.text == why.text);
        if !known {
            found.push(Obstacle { reason: why.reason, text: why.text });
        }
        if !lifted {
            break;
        }
    }
    found
}

/// Takes away what the planner named. False where nothing could: the job can never start then.
fn lift(alone: &mut Snapshot, limited: &mut bool, reason: Reason) -> bool {
    let now = alone.now;
    let Snapshot { pending, partitions, nodes, leaves, reservations, .. } = alone;
    let Some(job) = pending.first_mut() else { return false };
    if job.hold != Hold::None {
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
            true
        }
        Reason::Resources | Reason::RequiredNodeNotAvailable | Reason::Reservation => {
            let out = nodes.iter().any(|node| !node.usable) || !reservations.is_empty();
            nodes.iter_mut().for_each(|node| node.usable = true);
            reservations.clear();
            let asked = {
                job.elsewhere.clear();
                change_spec(job, |spec| spec.requests.reserve(None))
            };
            out || asked
        }
        // Limits of accounts and services are many, and taken away together.
        _ => std::mem::replace(limited, false) && is_limit(reason),
    }
}

/// Whether a reason is that of a limit of an account or a quality of service.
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

/// Asks the planner about the whole queue with one job changed.
struct Trials<'s> {
    whole: &'s Snapshot,
    at: usize,
    left: usize,
}

impl<'s> Trials<'s> {
    fn new(whole: &'s Snapshot, at: usize) -> Self {
        let size = whole.pending.len() + whole.nodes.len();
        Self { whole, at, left: (LOOKS_MAX / size.max(1)).min(TRIALS_MAX) }
    }

    /// Whether the job would start now if it were changed so. False when enough was tried.
    fn starts(&mut self, change: impl FnOnce(&mut JobView)) -> bool {
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        let mut changed = self.whole.clone();
        let job = &mut changed.pending[self.at];
        change(job);
        let id = job.id;
        plan(&changed).starts.iter().any(|start| start.job == id)
    }

    fn ways_out(&mut self) -> Vec<Suggestion> {
        let whole = self.whole;
        let job = &whole.pending[self.at];
        let spec = &job.spec;
        let mut ways = Vec::new();
        let partitions: Vec<_> = whole.partitions.iter().map(|view| &view.conf).collect();
        for conf in partitions.into_iter().filter(|conf| is_for_everybody(conf)) {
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
        for (_, way) in plain.into_iter().filter(|(asked, _)| *asked) {
            if self.starts(|job| way.apply(Arc::make_mut(&mut job.spec))) {
                ways.push(way);
            }
        }
        let backfills = whole.planned_max > 0;
        let longest = job.time_limit.or(MINUTES_MAX).min(MINUTES_MAX);
        if backfills {
            let shorter = |job: &mut JobView, minutes| job.time_limit = Limit::Max(minutes);
            ways.extend(self.most(longest - 1, shorter).map(Suggestion::TimeLimit));
        }
        let tasks = spec.size.tasks_or_default().max(spec.size.cpus_min);
        ways.extend(self.most(tasks.saturating_sub(1), shrink).map(Suggestion::Tasks));
        ways
    }

    /// The largest number up to `most` with which the job would start, if there is one above 0.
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

/// Makes a job smaller: so many tasks, on no more nodes than that.
fn shrink(job: &mut JobView, tasks: u32) {
    let size = &mut Arc::make_mut(&mut job.spec).size;
    let each = size.cpus_per_task_or_default();
    size.tasks = Some(tasks);
    size.cpus_min = size.cpus_min.min(tasks.saturating_mul(each));
    size.nodes_min = size.nodes_min.min(tasks);
}

/// Whether a partition takes jobs of everybody: nobody is sent to one that may refuse them.
fn is_for_everybody(conf: &PartitionConf) -> bool {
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
    /// Leaves out what the job asks for, where that is the way.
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
