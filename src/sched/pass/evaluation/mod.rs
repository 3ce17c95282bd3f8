//! The pending reasons and estimates that Slurm gives to the head of the queue.
//!
//! In Slurm they are side effects: the main scheduler and backfill take turns, each stops at its
//! own point for a job, and a value stays until one of them overwrites it. A single pass can only
//! approximate that. So once a pass has decided its starts, the first jobs go through both again:
//!
//! ```text
//! recorded reason -> main scheduler -> backfill -> main scheduler -> reason, node and CPU count
//! ```
//!
//! An evaluation starts and delays no job. Jobs beyond its depth keep the reasons of the pass.

mod backfill;
mod main_scheduler;
mod queue;
mod selection;

use flurm_base::JobId;
use flurm_base::panics::contain;
use flurm_model::{Cluster, Evaluation, Job, Reason};

use crate::pass::state::Pass;
use queue::Entry;

/// Maximum product of queue entries and nodes, which bounds the cost.
const WORK_MAX: usize = 16_384;

/// What the schedulers have left in a job so far.
struct Traces<'a> {
    job: &'a Job,
    reason: Reason,
    /// Whether the reason has the description of [`crate::FullPass::short_of_nodes`].
    is_short_of_nodes: bool,
    /// Whether only its topology keeps it from the free nodes.
    lacks_topology_unit: bool,
    /// Whether Slurm would have held it for `BadConstraints`.
    is_held: bool,
    priority: u32,
    /// The index of the entry that was tried last.
    entry: usize,
    nodes: Option<u32>,
    cpus: Option<u32>,
}

impl Traces<'_> {
    fn set(&mut self, reason: Reason) {
        (self.reason, self.is_short_of_nodes, self.lacks_topology_unit) = (reason, false, false);
    }

    /// Replaces an earlier association or QOS limit, and returns whether there is none now.
    fn passes(&mut self, limit: Option<Reason>) -> bool {
        if limit.is_some() || self.reason.is_limit() {
            self.set(limit.unwrap_or(Reason::None));
        }
        limit.is_none()
    }

    fn array(&self) -> Option<JobId> {
        self.job.array.as_ref().map(|array| array.job)
    }
}

struct Evaluator<'p, 'a> {
    pass: &'p Pass<'a>,
    cluster: &'a Cluster,
    entries: &'p [Entry<'a>],
    jobs: Vec<Traces<'a>>,
}

impl Evaluator<'_, '_> {
    /// Moves a job into an entry's partition and QOS.
    fn enter(&mut self, entry: &Entry<'_>) {
        let traces = &mut self.jobs[entry.job];
        (traces.entry, traces.priority) = (entry.index, entry.view.priority);
    }

    /// Whether two entries are tasks of one array in the same partition and reservation.
    fn are_siblings(&self, one: &Entry<'_>, other: &Entry<'_>) -> bool {
        self.jobs[one.job].array() == self.jobs[other.job].array()
            && one.partition.conf.name == other.partition.conf.name
            && one.view.spec.requests.reservation == other.view.spec.requests.reservation
    }

    /// A task has the reason of the last array task that could not start (`fill_array_reasons`).
    fn share_reason(&mut self, entry: &Entry<'_>, rejected: Option<&Entry<'_>>) {
        let Some(first) = rejected.map(|it| &self.jobs[it.job]) else { return };
        let (array, reason, is_short) = (first.array(), first.reason, first.is_short_of_nodes);
        let own = &mut self.jobs[entry.job];
        if own.array() == array && !own.is_held {
            // Until it is requeued, a task has the description of the record from which both come.
            let inherits = is_short && own.job.restarts == 0;
            own.is_short_of_nodes = own.reason == reason && (own.is_short_of_nodes || inherits);
            own.reason = reason;
        }
    }

    fn run(&mut self) {
        self.keep_holds();
        self.run_main_scheduler();
        if self.pass.backfill.is_some() {
            self.run_backfill();
            self.run_main_scheduler();
        }
        self.try_immediate_jobs();
    }
}

impl Pass<'_> {
    /// Revises the reasons of the first jobs, and returns their estimates that have changed.
    /// `is_last` tells the jobs behind which the queue is incomplete.
    pub(super) fn evaluate(&mut self, is_last: &dyn Fn(JobId) -> bool) -> Vec<Evaluation> {
        let policy = self.policy;
        let depth = policy.evaluation_depth.min(WORK_MAX / self.nodes.len().max(1));
        let applies = depth > 0
            && !self.is_cut
            && policy.paused.is_empty()
            && !policy.booking.includes_licenses;
        let Some(cluster) = policy.cluster().filter(|_| applies) else { return Vec::new() };
        // A fault here must not cost the pass its starts.
        let evaluated = contain(|| {
            let (jobs, entries) = self.queue_head(cluster, depth, is_last);
            let mut evaluator = Evaluator { pass: self, cluster, entries: &entries, jobs };
            evaluator.run();
            (evaluator.jobs, entries)
        });
        let (jobs, entries) = evaluated.unwrap_or_default();
        let mut changed = Vec::new();
        for Traces {
            job,
            reason,
            is_short_of_nodes,
            lacks_topology_unit,
            entry,
            nodes,
            cpus,
            ..
        } in jobs
        {
            // A client that waits for an allocation needs a reason.
            if reason != Reason::None || job.is_batch() {
                let same = self.reasons.remove(&job.id).filter(|(own, _)| *own == reason);
                self.set_reason(&entries[entry].view, reason, same.unwrap_or_default().1);
                self.blocking.short_of_nodes.extend(is_short_of_nodes.then_some(job.id));
                let lacks_unit = lacks_topology_unit && reason == Reason::Resources;
                self.blocking.without_topology_unit.extend(lacks_unit.then_some(job.id));
            }
            let target = entries[entry].view.target(&entries[entry].partition.conf.name);
            changed.extend(Evaluation::if_changed(job, target, nodes, cpus));
        }
        changed
    }
}
