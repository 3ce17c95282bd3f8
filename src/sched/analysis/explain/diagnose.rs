//! Diagnoses pending jobs on a copy of the state, so that no lock is held meanwhile.

use std::collections::BTreeSet;

use flurm_base::{JobId, Time};
use flurm_model::reservation_flags::{ANY_NODES, FLEX};
use flurm_model::{Amounts, Cluster, Hold, LimitUsage, LimitViolation, PartitionName, Reason};

use super::{NAMED_MAX, OBSTACLES_MAX, Suggestion, Trials, is_limit, is_resource_reason, lift};
use crate::analysis::forecast::{Forecast, Occupants, forecast_in, occupants};
use crate::pass::queue::queue;
use crate::pass::shortfall::{Shortfall, shortfall};
use crate::{JobView, Snapshot, plan_within};

/// Maximum partitions of one job that are examined.
const PARTITIONS_MAX: usize = 8;

/// Something that has to change before a job can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// Slurm's pending reason.
    pub reason: Reason,
    /// The partition in which it applies.
    pub partition: PartitionName,
    /// The details.
    pub cause: Cause,
}

/// The details of a [`Blocker`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Resources of nodes.
    Shortfall(Shortfall),
    /// A license.
    License {
        /// Its name.
        name: String,
        /// The count requested.
        needed: u32,
        /// The count that is neither allocated nor reserved for others.
        available: u32,
    },
    /// An association or QOS limit.
    Limit(LimitViolation),
    /// Each component of a hetjob fits alone, but they may not share nodes.
    SeparateNodes {
        /// The least number of nodes for all components.
        needed: usize,
        /// The nodes of their partitions that have a free CPU.
        available: usize,
    },
    /// The scheduler's own text; empty if the reason suffices.
    Text(String),
}

/// The eligible jobs that compete with a job and precede it in the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobsAhead {
    /// The number of their records.
    pub count: usize,
    /// The first few.
    pub first: Vec<JobId>,
    /// The priority of the job itself.
    pub priority: u32,
}

/// A copy of the scheduler's input, for diagnosing its pending jobs.
pub struct Diagnoser<'a> {
    whole: Snapshot,
    /// `whole` without pending jobs.
    without_pending: Snapshot,
    ledger: Option<LimitUsage<'a>>,
    occupants: Occupants,
    /// Suggestion trials that remain for all jobs.
    trials: usize,
}

impl Diagnoser<'static> {
    /// Copies what a diagnosis needs.
    pub fn new(cluster: &Cluster, now: Time) -> Self {
        let whole = Snapshot::of(cluster, now);
        let occupants = occupants(cluster, &whole);
        Self { occupants, ..Diagnoser::of(whole, LimitUsage::apart(cluster, now)) }
    }
}

impl<'a> Diagnoser<'a> {
    pub(crate) fn of(mut whole: Snapshot, ledger: Option<LimitUsage<'a>>) -> Self {
        let pending = std::mem::take(&mut whole.pending);
        let without_pending = whole.clone();
        whole.pending = pending;
        let trials = Trials::budget(&whole);
        Self { whole, without_pending, ledger, occupants: Occupants::new(), trials }
    }

    fn view(&self, job: JobId) -> Option<&JobView> {
        self.whole.pending.iter().find(|view| view.id == job)
    }

    fn with(&self, pending: Vec<JobView>) -> Snapshot {
        Snapshot { pending, ..self.without_pending.clone() }
    }

    /// Returns what would block the job if no other were pending, partition by partition. A hetjob
    /// component is examined by itself. `None` if the scheduler does not consider the job.
    pub fn blockers(&self, job: JobId) -> Option<Vec<Blocker>> {
        let view = self.view(job)?;
        let mut found = Vec::new();
        for partition in view.partitions.iter().take(PARTITIONS_MAX) {
            let mut own = JobView { het: None, ..view.clone() };
            confine(&mut own, partition);
            self.blockers_in(&mut self.with(vec![own]), partition, &mut found);
        }
        Some(found)
    }

    /// Removes one cause at a time until the only pending job of `alone` starts.
    fn blockers_in(&self, alone: &mut Snapshot, partition: &PartitionName, all: &mut Vec<Blocker>) {
        let (mut limited, mut is_measured) = (true, false);
        for _ in 0..OBSTACLES_MAX {
            let plan = plan_within(alone, self.ledger.clone().filter(|_| limited));
            let waits = plan.waiting.into_iter().next().filter(|_| plan.starts.is_empty());
            let Some(why) = waits else { break };
            let is_shortfall = is_resource_reason(why.reason) && !why.text.is_empty();
            let mut causes = match why.reason {
                Reason::Licenses => licenses(alone),
                reason if is_limit(reason) => self.limit(alone, partition).into_iter().collect(),
                _ if is_shortfall && !is_measured => {
                    shortfall(alone).map(Cause::Shortfall).into_iter().collect()
                }
                _ => Vec::new(),
            };
            is_measured |= is_shortfall && !causes.is_empty();
            if plan.preempt.is_some() || causes.is_empty() && !(is_shortfall && is_measured) {
                causes.push(Cause::Text(why.text));
            }
            for cause in causes {
                let blocker = Blocker { reason: why.reason, partition: partition.clone(), cause };
                if !all.contains(&blocker) {
                    all.push(blocker);
                }
            }
            if !lift(alone, &mut limited, why.reason) {
                break;
            }
        }
    }

    /// The limit that the job's request violates, or else its allocation.
    fn limit(&self, alone: &Snapshot, partition: &PartitionName) -> Option<Cause> {
        let (ledger, job) = (self.ledger.as_ref()?, alone.pending.first()?);
        let limits = ledger.of_job(&job.spec, partition, job.requested_time());
        let allocated = || {
            let mut idle = alone.clone();
            idle.nodes.iter_mut().for_each(crate::NodeView::vacate);
            idle.leaves.clear();
            let start = |snapshot| plan_within(snapshot, None).starts.into_iter().next();
            limits.on_placements(&start(alone).or_else(|| start(&idle))?.placements)
        };
        let found = job.depends.is_none().then(|| {
            let before = limits.before_selection(job.time_limit_fixed);
            before
                .or_else(|| limits.on_node_count())
                .or_else(|| limits.on_any_nodes())
                .or_else(allocated)
        });
        found.flatten().map(Cause::Limit)
    }

    /// Returns what keeps the components of a hetjob from starting together, given that each could
    /// start alone.
    pub fn joint_blocker(&self, components: &[JobId]) -> Option<Blocker> {
        let views = components.iter().map(|id| self.view(*id).cloned());
        let together = self.with(views.collect::<Option<_>>()?);
        if !plan_within(&together, self.ledger.clone()).starts.is_empty() {
            return None;
        }
        let (mut ledger, mut licenses) = (self.ledger.clone(), together.licenses.clone());
        for job in &together.pending {
            let partition = job.partitions.first()?.clone();
            let Some(taken) = licenses.choose(&job.spec) else {
                let cause = license_causes(&licenses, job).into_iter().next()?;
                return Some(Blocker { reason: Reason::Licenses, partition, cause });
            };
            licenses.take(&taken);
            let Some(ledger) = &mut ledger else { continue };
            let requested = Amounts::asked(&job.spec);
            if let Some(found) =
                ledger.violation(&job.spec, &partition, requested.clone(), job.time_limit)
            {
                return Some(Blocker {
                    reason: found.reason,
                    partition,
                    cause: Cause::Limit(found),
                });
            }
            ledger.start(&job.spec, &partition, requested, job.time_limit);
        }
        let jobs = &together.pending;
        let mut nodes = self.nodes_of(jobs.iter());
        nodes.retain(|at| together.nodes[*at].usable && !together.nodes[*at].is_full(1));
        let needed = jobs.iter().map(|job| job.spec.size.nodes_min.max(1) as usize).sum();
        Some(Blocker {
            reason: Reason::Resources,
            partition: jobs.first()?.partitions.first()?.clone(),
            cause: Cause::SeparateNodes { needed, available: nodes.len() },
        })
    }

    /// The nodes of the partitions of `jobs`.
    fn nodes_of<'j>(&self, jobs: impl Iterator<Item = &'j JobView>) -> BTreeSet<usize> {
        let names = jobs.flat_map(|job| &job.partitions);
        let partitions = names.filter_map(|name| self.whole.partition(name.as_str()));
        partitions.flat_map(|partition| partition.nodes.iter().copied()).collect()
    }

    /// Returns the eligible jobs ahead of `job` in partitions that share nodes with its own, except
    /// those that are confined to another reservation.
    pub fn ahead(&self, job: JobId) -> JobsAhead {
        let Some(own) = self.view(job) else { return JobsAhead::default() };
        let nodes = self.nodes_of(std::iter::once(own));
        let partitions = self.whole.partitions.iter();
        let rivals = partitions.filter(|other| other.nodes.iter().any(|at| nodes.contains(at)));
        let rivals: BTreeSet<&PartitionName> = rivals.map(|other| &other.conf.name).collect();
        let is_own = |id: JobId| id == job || own.het.iter().any(|het| het.members.contains(&id));
        let is_confined = |view: &JobView| {
            let name = view.spec.requests.reservation.as_ref();
            let mut reservations =
                self.whole.reservations.iter().filter(|it| Some(&it.name) == name);
            name != own.spec.requests.reservation.as_ref()
                && reservations.any(|it| !it.has(FLEX | ANY_NODES))
        };
        let (mut first, mut seen) = (Vec::new(), BTreeSet::new());
        for (view, partition) in queue(&self.whole).into_iter().take_while(|it| !is_own(it.0.id)) {
            let ready =
                view.hold == Hold::None && view.depends.is_none() && view.tasks_startable > 0;
            let begins = view.spec.begin.is_none_or(|begin| begin <= self.whole.now);
            let competes =
                ready && begins && !is_confined(view) && rivals.contains(&partition.conf.name);
            if competes && seen.insert(view.id) && first.len() < NAMED_MAX {
                first.push(view.id);
            }
        }
        JobsAhead { count: seen.len(), first, priority: own.priority }
    }

    /// Returns changes with which the job would start now, if it only lacks resources.
    pub fn suggestions(&mut self, job: JobId, blockers: &[Blocker]) -> Vec<Suggestion> {
        let at = self.whole.pending.iter().position(|view| view.id == job);
        let Some(at) = at.filter(|_| blockers.iter().all(|one| is_resource_reason(one.reason)))
        else {
            return Vec::new();
        };
        let mut trials = Trials { whole: &self.whole, at, left: self.trials };
        let found = if trials.starts(|_| {}) { Vec::new() } else { trials.suggestions() };
        self.trials = trials.left;
        found
    }

    /// Estimates the job's start, like [`crate::forecast`].
    pub fn forecast(self, job: JobId) -> Option<Forecast> {
        forecast_in(self.whole, self.occupants, job)
    }
}

/// Restricts a job and its copies for other reservations to one partition.
fn confine(job: &mut JobView, partition: &PartitionName) {
    job.partitions.retain(|name| name == partition);
    job.priorities.clear();
    job.elsewhere.iter_mut().for_each(|copy| confine(copy, partition));
}

fn licenses(alone: &Snapshot) -> Vec<Cause> {
    alone.pending.first().map(|job| license_causes(&alone.licenses, job)).unwrap_or_default()
}

fn license_causes(licenses: &crate::Licenses, job: &JobView) -> Vec<Cause> {
    let cause = |(name, needed, available)| Cause::License { name, needed, available };
    licenses.short_for(&job.spec).into_iter().map(cause).collect()
}
