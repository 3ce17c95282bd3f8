//! Restricts a job to the nodes it may use in this pass and runs node selection on them.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use flurm_base::panics::{Place, fault_point};
use flurm_base::{Span, Time};
use flurm_model::{Limit, Node, NodeBounds, Reason};

use crate::backfill::timeline::Placed;
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::overlap::OverlappingJobs;
use crate::select::place::place;
use crate::select::reservations::ReservationFilter;
use crate::{JobView, NodeView, PartitionView};

/// Filters `some` to the nodes that reservations allow.
pub(super) fn within<'n>(
    nodes: &[NodeView],
    bounds: &NodeBounds,
    some: &'n [usize],
) -> Cow<'n, [usize]> {
    if bounds.is_open() {
        return Cow::Borrowed(some);
    }
    let allowed = |at: &&usize| bounds.allow(&nodes[**at].name);
    Cow::Owned(some.iter().filter(allowed).copied().collect())
}

/// A partition's candidate list is rebuilt when one in this many of its nodes may have filled up.
const CANDIDATES_REFRESH: usize = 16;

/// Cached nodes with free CPUs; valid until `lasts` more nodes have filled up.
pub(crate) struct Candidates {
    nodes: Vec<usize>,
    overlapping: Option<OverlappingJobs>,
    made_at: usize,
    lasts: usize,
}

/// A job's request for nodes in one partition.
#[derive(Clone, Copy)]
pub(crate) struct NodeRequest<'a, 'r> {
    pub(super) job: &'a JobView,
    pub(super) partition: &'a PartitionView,
    /// The alternatives, most preferred first.
    pub(super) demands: &'r [Demand],
    pub(super) bounds: &'r NodeBounds,
}

impl<'r> NodeRequest<'_, 'r> {
    /// The alternative for which the job waits if none fits.
    pub(super) fn last_demand(self) -> &'r Demand {
        self.demands.last().expect("the caller checked that there is a demand")
    }
}

/// A time at which all running jobs have ended.
pub(super) const VACANT: Time = Time::MAX;

impl<'a> Pass<'a> {
    /// Returns the job's alternative demands, most preferred first.
    pub(crate) fn demands(&self, job: &JobView, partition: &PartitionView) -> Vec<Demand> {
        fault_point(Place::Placement, &job.spec.name);
        let mut conf = Cow::Borrowed(&*partition.conf);
        if job.exemptions.nodes_min || job.exemptions.nodes_max {
            let own = conf.to_mut();
            (own.nodes_min, own.nodes_max) =
                (job.exemptions.nodes_min(own), job.exemptions.nodes_max(own));
        }
        let mut demands = self.snapshot.demands(&job.spec, &conf, Some(job.submit));
        // A job with a range of nodes takes no more than its limits allow.
        for demand in demands.iter_mut().filter(|it| it.spreads || it.nodes_max > it.nodes_min) {
            let most =
                self.ledger.as_ref().and_then(|ledger| ledger.nodes_max(&job.spec, &conf.name));
            let most = most.and_then(|most| u32::try_from(most).ok()).unwrap_or(u32::MAX);
            demand.spread_limit = demand.spread_limit.min(most);
            demand.nodes_wanted = demand.nodes_wanted.min(most).max(demand.nodes_min);
            // Otherwise the job is placed, and shows the limit as its reason.
            if job.spec.node_estimate().max(demand.nodes_min) <= most {
                demand.nodes_max = demand.nodes_max.min(most);
            }
        }
        if self.policy.packs_serial_at_end {
            demands.iter_mut().for_each(Demand::pack_serial_at_end);
        }
        match self.is_closed {
            true => demands.into_iter().map(|demand| demand.of_user(job.spec.tenant())).collect(),
            false => demands,
        }
    }

    /// Effective `OverTimeLimit` of the partition, in minutes.
    pub(crate) fn over(&self, partition: &PartitionView) -> Limit {
        partition.conf.over_time_limit.unwrap_or(self.snapshot.over_time_limit)
    }

    /// Returns the nodes that reservations allow a job starting now.
    pub(crate) fn bounds(
        &self,
        job: &'a JobView,
        partition: &PartitionView,
    ) -> Result<NodeBounds, Reason> {
        self.gate(job, partition).bounds(self.snapshot.now)
    }

    pub(super) fn gate(
        &self,
        job: &'a JobView,
        partition: &PartitionView,
    ) -> ReservationFilter<'a> {
        let limit = match job.time_limit_fixed {
            true => job.time_limit,
            false => job.time_limit.min(job.exemptions.time_max(&partition.conf)),
        };
        let mut filter = ReservationFilter::new(self.snapshot, &job.spec, limit);
        filter.enters_magnetic = job.het.is_some();
        filter
    }

    /// Restricts `demands` by partial-node reservations and `MaxCPUsPerSocket`, now or at `at`.
    pub(super) fn fenced<'d>(
        &self,
        demands: &'d [Demand],
        partition: &PartitionView,
        bounds: &NodeBounds,
        at: Option<Time>,
    ) -> Cow<'d, [Demand]> {
        let closed = match at {
            Some(VACANT) => &partition.closed_when_idle,
            _ => &partition.closed,
        };
        if !bounds.has_parts() && closed.is_empty() {
            return Cow::Borrowed(demands);
        }
        let mut fences = bounds.availability(&self.snapshot.parts, at);
        flurm_model::merge_exclusions(&mut fences, closed);
        let fences = Arc::new(fences);
        Cow::Owned(demands.iter().map(|demand| demand.fenced(&fences)).collect())
    }

    /// Whether the job could start at `at` if the nodes that are in service were idle.
    pub(crate) fn fits_when_idle(
        &self,
        job: &'a JobView,
        partition: &PartitionView,
        at: Time,
    ) -> bool {
        let Ok(bounds) = self.gate(job, partition).bounds(at) else { return false };
        let mut allowed = within(&self.nodes, &bounds, &partition.nodes).into_owned();
        allowed.retain(|node| self.nodes[*node].usable);
        let demands = self.demands(job, partition);
        let demands = crate::select::switches::anywhere(&demands);
        let fits = |demand| place(demand, self.vacant.of(self.snapshot), &allowed).is_some();
        self.partition_limit(job, partition).is_none()
            && self.fenced(&demands, partition, &bounds, Some(VACANT)).iter().any(fits)
    }

    /// Whether the layers of its hierarchical resources have no room for a job that fits otherwise,
    /// even on idle nodes.
    pub(super) fn lacks_layers(&self, request: NodeRequest<'a, '_>) -> bool {
        let Some(limits) = self.licenses.layers().limits(&request.job.spec) else { return false };
        let fits = |it: &Demand| {
            place(it, self.vacant.of(self.snapshot), &request.partition.nodes).is_some()
        };
        let mut limited = request.last_demand().clone();
        limited.limit_by_layers(&limits);
        !fits(&limited) && fits(request.last_demand())
    }

    /// Removes the nodes used by other components of the current hetjob.
    pub(super) fn beside<'n>(&self, some: Cow<'n, [usize]>) -> Cow<'n, [usize]> {
        if self.apart.is_empty() {
            return some;
        }
        Cow::Owned(some.iter().filter(|at| !self.apart.contains(at)).copied().collect())
    }

    /// Finds an immediate placement for the first demand that fits.
    pub(crate) fn place_now(
        &mut self,
        request: NodeRequest<'a, '_>,
        length: Span,
    ) -> Option<Placed> {
        self.place_on(None, request, length)
    }

    /// Like [`Self::place_now`], confined to the node `only` if that is given.
    pub(super) fn place_on(
        &mut self,
        only: Option<usize>,
        request: NodeRequest<'a, '_>,
        length: Span,
    ) -> Option<Placed> {
        let NodeRequest { job, partition, demands, bounds } = request;
        let candidates = self.candidates(partition);
        let name = partition.conf.name.as_str();
        let mut demands =
            self.quotas.beside(partition, self.fenced(demands, partition, bounds, None));
        self.add_overlapping(partition, &mut demands);
        if let Some(limits) = self.licenses.layers().limits(&job.spec) {
            demands.to_mut().iter_mut().for_each(|demand| demand.limit_by_layers(&limits));
        }
        let own = only.filter(|at| candidates.nodes.contains(at));
        let among = if only.is_some() { own.as_slice() } else { &candidates.nodes };
        let allowed = self.beside(within(&self.nodes, bounds, among));
        let known = bounds.is_open()
            && self.apart.is_empty()
            && candidates.overlapping.is_none()
            && only.is_none();
        let placed = demands.iter().find_map(|demand| match &mut self.backfill {
            Some(backfill) if known => {
                backfill.place_known(name, demand, &self.nodes, &allowed, length)
            }
            Some(backfill) => backfill.place_now(demand, &self.nodes, &allowed, length),
            None => place(demand, &self.nodes, &allowed),
        });
        self.candidates.insert(name, candidates);
        placed
    }

    /// Like [`Self::place_now`], but avoids the nodes that earlier jobs wait for if Slurm's main
    /// scheduler would start the job without them.
    pub(super) fn place_on_remaining(
        &mut self,
        request: NodeRequest<'a, '_>,
        length: Span,
    ) -> Option<Placed> {
        let placed = self.place_now(request, length)?;
        if !placed.iter().any(|(at, _)| self.blocking.withheld.contains(at))
            || !self.is_tried(request.job, request.partition)
        {
            return Some(placed);
        }
        std::mem::swap(&mut self.apart, &mut self.blocking.withheld);
        let elsewhere = self.place_now(request, length);
        std::mem::swap(&mut self.apart, &mut self.blocking.withheld);
        elsewhere.or(Some(placed))
    }

    /// The nodes of a partition that a job can wait for. Like a completing node, one that is
    /// terminating orphans can be booked, but starts nothing yet.
    pub(super) fn usable(&mut self, partition: &'a PartitionView) -> Rc<Vec<usize>> {
        let (nodes, cluster) = (&self.nodes, self.policy.cluster());
        let is_bookable = |view: &NodeView| {
            view.usable
                || cluster.and_then(|it| it.node(&view.name)).is_some_and(Node::is_ending_orphans)
        };
        let known = self.usable.entry(partition.conf.name.as_str()).or_insert_with(|| {
            let members = partition.nodes.iter();
            Rc::new(members.filter(|at| is_bookable(&nodes[**at])).copied().collect())
        });
        Rc::clone(known)
    }

    /// Returns the partition's nodes that may have free CPUs.
    fn candidates(&mut self, partition: &'a PartitionView) -> Candidates {
        let known = self.candidates.remove(partition.conf.name.as_str());
        if let Some(known) = known.filter(|known| known.made_at + known.lasts > self.filled) {
            return known;
        }
        let rows = partition.conf.rows_max();
        let overlapping = self
            .policy
            .cluster()
            .and_then(|cluster| OverlappingJobs::of(cluster, &partition.conf, &self.starts));
        let open = |at: &&usize| {
            let node = &self.nodes[**at];
            node.usable
                && (overlapping.is_some() || !node.is_full(rows))
                && !self.reserved.contains(*at)
        };
        let nodes: Vec<usize> = partition.nodes.iter().filter(open).copied().collect();
        let lasts = nodes.len() / CANDIDATES_REFRESH + 1;
        Candidates { nodes, overlapping, made_at: self.filled, lasts }
    }

    /// Sets [`Demand::overlapping`] in each of `demands`.
    pub(super) fn add_overlapping(
        &mut self,
        partition: &'a PartitionView,
        demands: &mut Cow<'_, [Demand]>,
    ) {
        if partition.conf.rows_max() > 1
            && let Some(jobs) = &self.candidates(partition).overlapping
        {
            demands.to_mut().iter_mut().for_each(|demand| demand.overlapping = Some(jobs.clone()));
        }
    }
}
