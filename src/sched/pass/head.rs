//! The rules of a head pass, which sees only some jobs and some nodes.
//!
//! Whatever it cannot judge halts a partition: no later job starts on that partition's nodes. So it
//! never delays a job that a full pass would have booked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::JobId;
use flurm_model::{Cluster, Job, JobSpec, LimitUsage, NodeName, PartitionName, Start};

use crate::backlog::capacity::Capacity;
use crate::pass::budget::Cursors;
use crate::pass::placement::NodeRequest;
use crate::pass::state::Pass;
use crate::{JobView, PartitionView, Plan, Policy, Snapshot};

/// Requests that do not fit in a partition even if all its usable nodes are idle.
pub(crate) type Infeasible = BTreeMap<(JobId, PartitionName), Arc<JobSpec>>;

/// The last full pass's results for the jobs that did not fit. An entry applies only while
/// the job has the same request.
#[derive(Debug, Default)]
pub struct HeadHints {
    /// The first jobs with a booking.
    booked: BTreeMap<JobId, Arc<JobSpec>>,
    /// The nodes of those bookings, each once.
    booked_nodes: Vec<NodeName>,
    infeasible: Infeasible,
    /// The basis of `infeasible`, unless that is empty.
    capacity: Option<Capacity>,
    /// Where the next full pass goes on.
    pub(crate) cursors: Cursors,
}

impl HeadHints {
    pub(crate) fn new(
        cluster: &Cluster,
        snapshot: &Snapshot,
        plan: &Plan,
        first: &[JobId],
        (mut infeasible, cursors): (Infeasible, Cursors),
    ) -> Self {
        infeasible.retain(|(job, _), _| !plan.planned.contains_key(job));
        // A job that does not fit may preempt others instead of waiting for its booking.
        let first: BTreeSet<&JobId> =
            first.iter().filter(|_| snapshot.room.ranks.is_off()).collect();
        let is_booked = |id: &JobId| first.contains(id) && plan.planned.contains_key(id);
        let jobs = snapshot.pending.iter().filter(|job| is_booked(&job.id));
        let booked = BTreeMap::from_iter(jobs.map(|job| (job.id, Arc::clone(&job.spec))));
        let nodes = BTreeSet::from_iter(booked.keys().flat_map(|job| &plan.planned[job].nodes));
        let capacity = (!infeasible.is_empty()).then(|| Capacity::of(cluster));
        let booked_nodes = nodes.into_iter().cloned().collect();
        Self { booked, booked_nodes, infeasible, capacity, cursors }
    }

    /// Whether a job that was infeasible may fit by now, as after nodes have returned to service.
    pub(crate) fn are_outdated(&self, cluster: &Cluster) -> bool {
        self.capacity.as_ref().is_some_and(|capacity| !capacity.is_current(cluster))
    }

    /// The booked nodes, while any of their jobs is pending: it may move to the nodes of another.
    pub(crate) fn booked_nodes(&self, cluster: &Cluster) -> &[NodeName] {
        let waits = self.booked.keys().any(|job| cluster.job(*job).is_some_and(Job::is_startable));
        if waits { &self.booked_nodes } else { &[] }
    }

    fn is_booked(&self, job: &JobView) -> bool {
        self.booked.get(&job.id).is_some_and(|spec| *spec == job.spec)
    }

    fn is_infeasible(&self, job: &JobView, partition: &PartitionView) -> bool {
        let spec = self.infeasible.get(&(job.id, partition.conf.name.clone()));
        spec.is_some_and(|spec| *spec == job.spec)
    }
}

/// Result of [`crate::Backlog::plan_head`].
#[derive(Debug, Default)]
pub struct HeadPass {
    /// Jobs to start, in order.
    pub starts: Vec<Start>,
    /// How many of them start ahead of a job that waits for resources.
    pub backfilled: usize,
    /// The cores and devices of the first starts, for [`crate::schedule_command`].
    pub selected: Vec<Vec<flurm_model::Chosen>>,
}

/// The boundary of the jobs in a snapshot.
pub(crate) struct Horizon<'h> {
    /// Whether a job stands for further ones with the same request.
    pub(crate) is_last: &'h dyn Fn(JobId) -> bool,
    /// Whether a job only marks the place from which the jobs of its partitions are unknown.
    pub(crate) is_unread: &'h dyn Fn(JobId) -> bool,
}

/// Runs a head pass. Also returns the last jobs that had an effect, which make the result invalid,
/// and the unread jobs that halted a partition.
pub(crate) fn plan_head(
    snapshot: &Snapshot,
    ledger: Option<LimitUsage<'_>>,
    policy: &Policy,
    hints: &HeadHints,
    horizon: &Horizon<'_>,
) -> (HeadPass, Vec<JobId>, BTreeSet<JobId>) {
    let mut pass = Pass::new(snapshot, ledger, policy);
    pass.hints = Some(hints);
    let (mut open, mut reached, mut is_over) = (Vec::new(), BTreeSet::new(), false);
    let tracks_licenses = policy.booking.includes_licenses || policy.preemption.reclaims_licenses;
    pass.walk(|pass, job, partition| {
        // The other components of a hetjob may be anywhere in the queue.
        is_over |= job.het.is_some();
        if is_over || pass.is_halted(partition) {
            return;
        }
        if (horizon.is_unread)(job.id) {
            reached.insert(job.id);
            pass.halt(partition);
        } else if job.spec.contiguous {
            // Nodes that are adjacent in the snapshot need not be contiguous.
            pass.halt(partition);
        } else if tracks_licenses && job.spec.requests.licenses.is_some() {
            // Its licenses may be booked for a job that was not read, or held by its victims.
            pass.halt(partition);
        } else if pass.has_effect(job, partition)
            && (horizon.is_last)(job.id)
            && !pass.is_halted(partition)
        {
            open.push(job.id);
        }
    });
    let backfilled = pass.depth.starts() as usize;
    (HeadPass { starts: pass.starts, selected: pass.selected, backfilled }, open, reached)
}

impl<'a> Pass<'a> {
    /// Handles a job that does not fit in a head pass. `nth` of its array tasks have started.
    pub(super) fn wait_in_head(
        &mut self,
        hints: &HeadHints,
        request: NodeRequest<'a, '_>,
        nth: u32,
        licenses: &[(String, u32)],
    ) {
        let NodeRequest { job, partition, .. } = request;
        if hints.is_infeasible(job, partition) {
            return;
        }
        if !self.snapshot.room.ranks.is_off() {
            // Victims may be releasing nodes for it.
            self.licenses.take(licenses);
        } else if self.backfill.is_some() && !self.may_delay(job, partition) {
            return;
        } else if self.backfill.is_some() && hints.is_booked(job) {
            let tasks = job.tasks_startable - nth;
            let booked = self.depth.book(job, partition, tasks);
            self.plan_backfill(request, booked, tasks);
            // On the nodes of a halted partition, an earlier job may need the same time.
            let is_safe = self.backfill.as_ref().is_some_and(|it| {
                it.start_of(job.id).is_some()
                    && !it.places_of(job.id).any(|at| self.reserved.contains(&at))
            });
            // The hints name the nodes of an array's first task only.
            if booked <= 1 && is_safe {
                return;
            }
        }
        self.halt(partition);
    }

    /// Handles a job that lacks licenses. If `wait_in_head` has only set them aside, a full pass may
    /// book its nodes.
    pub(super) fn halt_if_licenses_are_withheld(
        &mut self,
        job: &JobView,
        partition: &'a PartitionView,
    ) {
        let may_be_withheld =
            self.hints.is_some() && !self.halted.is_empty() && !self.snapshot.room.ranks.is_off();
        if may_be_withheld && self.snapshot.licenses.choose(&job.spec).is_some() {
            self.halt(partition);
        }
    }

    pub(super) fn halt(&mut self, partition: &'a PartitionView) {
        if self.halted.insert(partition.conf.name.as_str()) {
            self.reserved.extend(&partition.nodes);
            self.candidates.clear();
        }
    }

    fn is_halted(&self, partition: &PartitionView) -> bool {
        self.halted.contains(partition.conf.name.as_str())
    }
}
