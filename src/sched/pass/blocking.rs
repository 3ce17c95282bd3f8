//! How a job that cannot start affects those behind it, and the pending reasons that follow.
//!
//! These are the rules of Slurm's main scheduler (`_schedule`, `_pick_best_nodes`): a job that waits
//! for resources blocks its partition or reservation, and withholds the partition's nodes from the
//! others. With backfill they decide only the reasons; without it, also which jobs start.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flurm_base::JobId;
use flurm_model::Reason;
use flurm_model::reservation_flags::{ANY_NODES, FLEX};

use crate::pass::placement::{NodeRequest, VACANT, within};
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::{JobView, NodeView, PartitionView};

/// The cause for which a job does not start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lack {
    Licenses,
    /// It would fit if the nodes that it may use were idle.
    FreeResources,
    /// It needs nodes that are out of service or reserved, as the text says.
    Nodes(&'static str),
}

/// The effects of the waiting jobs so far.
#[derive(Default)]
pub(super) struct Blocking<'a> {
    partitions: BTreeSet<&'a str>,
    reservations: BTreeSet<&'a str>,
    pub(super) withheld: BTreeSet<usize>,
    /// The `MAGNETIC` reservations whose nodes are among those.
    magnetic: BTreeSet<&'a str>,
    /// The partitions and reservations in which a job waits for resources or licenses.
    contended: BTreeSet<(&'a str, Option<&'a str>)>,
    /// The arrays of the jobs that block. Their other tasks share the reason (`fill_array_reasons`).
    arrays: BTreeSet<JobId>,
    /// Nodes that are booked beyond Slurm's backfill window.
    pub(super) long_bookings: usize,
    /// Cache of each partition's nodes that are in service and not withheld.
    remaining: BTreeMap<&'a str, Rc<Vec<usize>>>,
    /// Jobs for which fewer nodes remain than they ask for.
    pub(super) short_of_nodes: BTreeSet<JobId>,
    /// See [`crate::FullPass::without_topology_unit`].
    pub(super) without_topology_unit: Vec<JobId>,
}

impl Blocking<'_> {
    /// Whether an earlier job blocks the job's reservation, or without one, its partition.
    pub(super) fn blocks(&self, job: &JobView, partition: &PartitionView) -> bool {
        match job.spec.requests.reservation.as_deref() {
            Some(name) => self.reservations.contains(name),
            None => self.partitions.contains(partition.conf.name.as_str()),
        }
    }

    /// Grows with every effect.
    pub(super) fn count(&self) -> usize {
        self.partitions.len()
            + self.reservations.len()
            + self.withheld.len()
            + self.arrays.len()
            + self.contended.len()
    }
}

impl<'a> Pass<'a> {
    /// Records the reason of a job that does not start, and blocks what it waits for.
    pub(super) fn leave_pending(&mut self, request: NodeRequest<'a, '_>, lack: Lack) {
        let NodeRequest { job, partition, bounds, .. } = request;
        let demand = request.last_demand();
        if self.hints.is_some() || job.spec.requests.is_attracted() {
            return;
        }
        if self.backfill.is_some()
            && !job.time_limit_fixed
            && job.time_limit > job.exemptions.time_max(&partition.conf)
        {
            // Only backfill considers `--time-min`.
            return self.explain(job, Reason::PartitionTimeLimit, String::new());
        }
        let text = || match lack {
            Lack::Nodes(text) => String::from(text),
            Lack::Licenses | Lack::FreeResources => String::new(),
        };
        let was_unavailable = self.was_unavailable(request, lack);
        // The main scheduler stops at a hetjob, which therefore keeps the result of that test.
        if job.het.is_some() && self.backfill.is_some() && matches!(lack, Lack::Nodes(_)) {
            let reason =
                if was_unavailable { Reason::RequiredNodeNotAvailable } else { Reason::Resources };
            self.set_reason(job, reason, text());
            return self.block(job, partition);
        }
        if self.blocking.blocks(job, partition) {
            if was_unavailable {
                self.set_reason(job, Reason::RequiredNodeNotAvailable, text());
            }
            return self.explain_behind(job);
        }
        let remaining = self.remaining(partition);
        if was_unavailable && self.required(demand, &remaining).len() < demand.required.len() {
            return self.set_reason(job, Reason::RequiredNodeNotAvailable, text());
        }
        let nodes_min = demand.required.len().max(job.spec.size.nodes_min as usize);
        if remaining.len() < nodes_min && job.het.is_none() {
            return self.wait_for_nodes(job, partition, text());
        }
        let allowed = within(&self.nodes, bounds, &remaining);
        let is_unavailable = match lack {
            Lack::Licenses => self.required(demand, &allowed).len() < demand.required.len(),
            Lack::FreeResources if job.het.is_some() => false,
            Lack::FreeResources if remaining.len() == self.usable(partition).len() => false,
            Lack::FreeResources | Lack::Nodes(_) => self.lacks_nodes(request, &allowed),
        };
        let (reason, text) = match lack {
            _ if is_unavailable => (Reason::RequiredNodeNotAvailable, text()),
            Lack::Licenses => (Reason::Licenses, text()),
            Lack::Nodes(_) => (Reason::Resources, text()),
            Lack::FreeResources => (Reason::Resources, self.shortage(demand, partition, &allowed)),
        };
        self.set_reason(job, reason, text);
        if !is_unavailable {
            self.contend(job, partition);
        }
        // A job that is larger than its reservation waits for nothing that others could take.
        let is_too_large = self
            .reservation(job)
            .is_some_and(|own| !own.has(FLEX | ANY_NODES) && own.nodes.len() < nodes_min);
        if !self.withhold_required(request) && reason == Reason::Resources && !is_too_large {
            self.block(job, partition);
        }
    }

    /// Makes later `--immediate` jobs give way to a waiting job.
    pub(super) fn contend(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        if !job.spec.immediate {
            let reservation = job.spec.requests.reservation.as_deref();
            self.blocking.contended.insert((partition.conf.name.as_str(), reservation));
        }
    }

    /// Withholds the nodes of a `MAGNETIC` reservation that attracts a job before it has begun.
    pub(super) fn withhold_magnetic(&mut self, job: &JobView, partition: &PartitionView) {
        let applies = job.spec.requests.is_attracted() && self.backfill.is_some();
        let Some(own) =
            self.reservation(job).filter(|own| applies && own.start > self.snapshot.now)
        else {
            return;
        };
        if self.blocking.magnetic.insert(own.name.as_str()) {
            let names = BTreeSet::from_iter(&own.nodes);
            let nodes = partition.nodes.iter().filter(|at| names.contains(&self.nodes[**at].name));
            self.withhold(&nodes.copied().collect::<Vec<_>>());
        }
    }

    /// Whether an earlier test has found too few nodes in service. Slurm tests a job at its
    /// submission, regardless of the queue.
    fn was_unavailable(&mut self, request: NodeRequest<'a, '_>, lack: Lack) -> bool {
        let NodeRequest { job, partition, bounds, .. } = request;
        match self.reason_so_far(job) {
            Reason::None
                if matches!(lack, Lack::Nodes(_))
                    && self.policy.job(job.id).is_none_or(|it| it.last_sched.is_none()) =>
            {
                let usable = self.usable(partition);
                self.lacks_nodes(request, &within(&self.nodes, bounds, &usable))
            }
            reason => reason == Reason::RequiredNodeNotAvailable,
        }
    }

    /// Withholds the nodes of a job that names all of them, and returns whether it does.
    pub(super) fn withhold_required(&mut self, request: NodeRequest<'a, '_>) -> bool {
        let (job, demand) = (request.job, request.last_demand());
        let names_all = demand.required.len() >= job.spec.size.nodes_min.max(1) as usize;
        if names_all {
            let remaining = self.remaining(request.partition);
            self.withhold(&self.required(demand, &remaining));
        }
        names_all
    }

    /// Whether an earlier job waits for some of the partition's nodes (`_top_priority`).
    pub(super) fn is_contended(&self, job: &JobView, partition: &PartitionView) -> bool {
        let own = job.spec.requests.reservation.as_deref();
        let nodes = std::cell::LazyCell::new(|| BTreeSet::from_iter(&partition.nodes));
        let names = self.blocking.contended.iter().filter(|(_, reservation)| *reservation == own);
        names
            .filter_map(|(name, _)| self.snapshot.partition(name))
            .any(|other| other.nodes.iter().any(|at| nodes.contains(at)))
    }

    /// Records that an earlier job goes first. As in Slurm, a more specific reason stays.
    pub(super) fn explain_behind(&mut self, job: &JobView) {
        let reason = match self.reason_so_far(job) {
            _ if job.spec.requests.is_attracted() => return,
            _ if job.het.is_some() => Reason::Resources,
            _ if self.array_of(job).is_some_and(|array| self.blocking.arrays.contains(&array)) => {
                Reason::Resources
            }
            _ if job.spec.requests.reservation.is_some() => Reason::Priority,
            kept @ (Reason::Licenses | Reason::RequiredNodeNotAvailable) => {
                return self.explain(job, kept, String::new());
            }
            Reason::Resources | Reason::Priority if self.reasons.contains_key(&job.id) => {
                Reason::Priority
            }
            _ => self.last_partition_reason(job).unwrap_or(Reason::Priority),
        };
        self.set_reason(job, reason, String::new());
    }

    pub(super) fn last_partition_reason(&self, job: &JobView) -> Option<Reason> {
        self.policy.cluster()?.last_partition_reason(self.policy.job(job.id)?)
    }

    fn array_of(&self, job: &JobView) -> Option<JobId> {
        let record = self.policy.job(job.id).filter(|_| job.partitions.len() == 1)?;
        Some(record.array.as_ref()?.job)
    }

    /// Blocks the partition for a job that asks for more nodes than it has left.
    pub(super) fn wait_for_nodes(
        &mut self,
        job: &JobView,
        partition: &'a PartitionView,
        text: String,
    ) {
        self.set_reason(job, Reason::Resources, text);
        self.blocking.short_of_nodes.insert(job.id);
        self.blocking.arrays.extend(self.array_of(job));
        self.block_partition(partition, &partition.nodes);
    }

    fn reason_so_far(&self, job: &JobView) -> Reason {
        self.reasons.get(&job.id).map_or(job.reason, |(reason, _)| *reason)
    }

    /// Of the partitions in which a job competes for resources, the last gives the reason.
    pub(super) fn set_reason(&mut self, job: &JobView, reason: Reason, text: String) {
        self.blocking.short_of_nodes.remove(&job.id);
        self.reasons.insert(job.id, (reason, text));
    }

    /// The nodes of `--nodelist` among `nodes`.
    fn required(&self, demand: &Demand, nodes: &[usize]) -> Vec<usize> {
        let named = nodes.iter().filter(|at| demand.required.contains(&self.nodes[**at].name));
        named.take(demand.required.len()).copied().collect()
    }

    /// Whether the job is `ReqNodeNotAvail` on `allowed`. An exclusive allocation on one of those
    /// nodes makes Slurm report busy nodes instead, as does a reservation that is too small.
    pub(super) fn lacks_nodes(&self, request: NodeRequest<'a, '_>, allowed: &[usize]) -> bool {
        let NodeRequest { job, partition, bounds, .. } = request;
        let demand = request.last_demand();
        if self.required(demand, allowed).len() < demand.required.len() {
            return true;
        }
        let is_busy = |node: &NodeView| {
            (node.whole_node_taken || demand.needs.whole_node && node.jobs > 0)
                && demand.suits(node)
        };
        let has_busy_node =
            self.snapshot.room.ranks.is_off() && allowed.iter().any(|at| is_busy(&self.nodes[*at]));
        let has_whole_reservation =
            self.reservation(job).is_some_and(|own| own.nodes.len() == allowed.len());
        // A partly reserved node is unavailable only to an exclusive job.
        let fenced = (demand.needs.whole_node)
            .then(|| self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT)));
        let demand = fenced.as_ref().map_or(demand, |fenced| &fenced[0]);
        !has_busy_node
            && !has_whole_reservation
            && place(demand, self.vacant.of(self.snapshot), allowed).is_none()
    }

    pub(super) fn reservation(&self, job: &JobView) -> Option<&'a flurm_model::Reservation> {
        let name = job.spec.requests.reservation.as_ref()?;
        self.snapshot.reservations.iter().find(|one| one.name == *name)
    }

    pub(super) fn remaining(&mut self, partition: &'a PartitionView) -> Rc<Vec<usize>> {
        let usable = self.usable(partition);
        let Blocking { remaining, withheld, .. } = &mut self.blocking;
        let list = || Rc::new(usable.iter().copied().filter(|at| !withheld.contains(at)).collect());
        Rc::clone(remaining.entry(partition.conf.name.as_str()).or_insert_with(list))
    }

    fn block(&mut self, job: &JobView, partition: &'a PartitionView) {
        self.blocking.arrays.extend(self.array_of(job));
        let own = self.reservation(job);
        self.blocking.reservations.extend(own.map(|own| own.name.as_str()));
        if own.is_some_and(|own| !own.has(FLEX | ANY_NODES)) || !self.may_delay(job, partition) {
            return;
        }
        // Jobs of other reservations may still follow.
        let spared = self.snapshot.reservations.iter().filter(|_| own.is_some());
        let spared: BTreeSet<_> = spared.flat_map(|one| &one.nodes).collect();
        let nodes = partition.nodes.iter().filter(|at| !spared.contains(&self.nodes[**at].name));
        self.block_partition(partition, &nodes.copied().collect::<Vec<_>>());
    }

    fn block_partition(&mut self, partition: &'a PartitionView, nodes: &[usize]) {
        self.blocking.partitions.insert(partition.conf.name.as_str());
        self.withhold(nodes);
    }

    fn withhold(&mut self, nodes: &[usize]) {
        if nodes.is_empty() {
            return;
        }
        match self.blocking.withheld.is_empty() {
            // A set is built much faster at once.
            true => self.blocking.withheld = nodes.iter().copied().collect(),
            false => self.blocking.withheld.extend(nodes),
        }
        self.blocking.remaining.clear();
        if self.backfill.is_none() {
            self.reserved.extend(nodes);
            self.candidates.clear();
        }
    }
}
