//! Partition, association and QOS limits in a pass.
//!
//! Limits on jobs and wall time apply before nodes are selected, and those on TRES to the selected
//! nodes. A job that waits for a limit blocks no other.

use std::sync::Arc;

use std::collections::BTreeSet;

use flurm_base::Span;
use flurm_model::NodeName;
use flurm_model::{JobLimits, Limit, Reason, Reservation};

use crate::backfill::timeline::Placed;
use crate::pass::blocking::Lack;
use crate::pass::placement::NodeRequest;
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::place::{place, units_at};
use crate::{JobView, PartitionView};

/// The default of `bf_window`. It affects only pending reasons.
pub(super) const BACKFILL_WINDOW: Span = Span::secs(24 * 3_600);

impl JobView {
    /// The time limit that association and QOS limits see; `None` if the partition will choose it.
    pub(crate) fn requested_time(&self) -> Option<Limit> {
        let is_known = self.spec.time_limit.is_some() || self.spec.deadline.is_some();
        is_known.then_some(self.time_limit)
    }

    /// The longest that the job would run in a partition, whose `MaxTime` shortens a job with
    /// `--time-min`.
    pub(super) fn time_limit_in(&self, partition: &PartitionView) -> Limit {
        match self.spec.time_min.is_some() && !self.time_limit_fixed {
            true => self.time_limit.min(self.exemptions.time_max(&partition.conf)),
            false => self.time_limit,
        }
    }
}

impl<'a> Pass<'a> {
    /// Records why a job waits regardless of free resources, and returns whether it does.
    pub(super) fn waits_by_policy(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
    ) -> bool {
        let own = job.spec.requests.reservation.as_ref();
        let before_reservation = || own.and_then(|_| self.bounds(job, partition).err());
        let reason = match self.ineligible(job) {
            // Slurm checks the QOS only when it tries the job, which a partition's limit prevents.
            found @ (None | Some(Reason::InvalidQos)) if job.reason != Reason::InvalidQos => {
                let is_tried = || {
                    self.policy.job(job.id).is_some_and(|record| record.partitions.len() > 1)
                        || self.exceeds_partition(job, partition).is_none()
                            && self.partition_limit(job, partition).is_none()
                };
                before_reservation().or(found.filter(|_| is_tried()))
            }
            // A job joins the queue, where access lists apply, once its reservation has begun.
            found @ Some(
                Reason::QosNotAllowed
                | Reason::AccountNotAllowed
                | Reason::PartitionTimeLimit
                | Reason::PartitionNodeLimit,
            ) => before_reservation().or(found),
            found => found.or_else(before_reservation),
        };
        if reason == Some(Reason::Reservation) && self.outlasts_reservation(job) {
            self.explain(job, job.reason, String::new());
        } else if let Some(reason) = reason {
            if reason == Reason::Reservation {
                self.withhold_magnetic(job, partition);
            }
            self.explain_ineligible(job, partition, reason);
        } else if let Some((reason, text)) = self.exceeds_partition(job, partition) {
            self.infeasible.insert((job.id, partition.conf.name.clone()), Arc::clone(&job.spec));
            let last = self.last_partition_reason(job).filter(|last| *last != reason);
            self.explain(job, last.unwrap_or(reason), last.map_or(text, |_| "").into());
        } else if let Some(reason) = self.partition_limit(job, partition) {
            self.explain(job, self.last_partition_reason(job).unwrap_or(reason), String::new());
        } else if let Some(reason) = self.limit_before_selection(job, partition) {
            // Slurm counts the remaining nodes before it applies a limit on the node count.
            let is_short = reason.follows_selection()
                && self.hints.is_none()
                && self.backfill.is_some()
                && !job.spec.requests.is_attracted()
                && !self.blocking.blocks(job, partition)
                && !self.is_tried(job, partition);
            match is_short {
                true => self.wait_for_nodes(job, partition, String::new()),
                false => self.explain_limit(job, reason),
            }
        } else if let Some(reason) = self.limit_on_any_nodes(job, partition) {
            self.wait_for_tres(job, partition, reason);
        } else {
            return false;
        }
        true
    }

    /// Whether a queued job's reservation has reached its `EndTime`. In Slurm it is active during
    /// that second, so the job keeps its reason until the reservation is deleted or advanced.
    pub(super) fn outlasts_reservation(&self, job: &JobView) -> bool {
        let has_ended = |own: &Reservation| own.floats.is_none() && own.end <= self.snapshot.now;
        self.reservation(job).is_some_and(has_ended)
            && !job.spec.requests.is_attracted()
            && job.spec.requests.reservations_any.is_empty()
            && (job.reason.is_limit() || matches!(job.reason, Reason::Resources | Reason::Priority))
    }

    /// Access lists are checked when a job is tried, after its limits on jobs and wall time.
    fn explain_ineligible(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        reason: Reason,
    ) {
        let is_behind = || self.blocking.blocks(job, partition);
        let limit = || {
            let limits =
                self.ledger.as_ref()?.of_job(&job.spec, &partition.conf.name, job.requested_time());
            limits.before_access_lists(job.time_limit_fixed).map(|violation| violation.reason)
        };
        let tried = match reason {
            Reason::QosNotAllowed => limit().filter(|_| !is_behind()).or(Some(reason)),
            Reason::AccountNotAllowed => limit().or((!is_behind()).then_some(reason)),
            Reason::PartitionConfig if self.is_paused(partition) => Some(job.reason),
            Reason::PartitionConfig => limit(),
            _ => None,
        };
        match tried {
            Some(reason) => self.explain_limit(job, reason),
            None => self.explain(job, reason, String::new()),
        }
        if matches!(tried, Some(Reason::QosNotAllowed | Reason::AccountNotAllowed)) {
            self.contend(job, partition);
        }
        // Such an attempt also withholds the nodes of `--nodelist`.
        if tried == Some(Reason::QosNotAllowed)
            && !job.spec.nodes_required.is_empty()
            && self.hints.is_none()
            && self.backfill.is_some()
            && self.is_tried(job, partition)
            && let demands @ [_, ..] = &self.demands(job, partition)[..]
            && let Ok(bounds) = &self.bounds(job, partition)
        {
            self.withhold_required(NodeRequest { job, partition, demands, bounds });
        }
    }

    /// Of the partitions and QOS in which a job is tried, the last gives the reason.
    pub(super) fn explain_limit(&mut self, job: &JobView, reason: Reason) {
        if !job.spec.requests.is_attracted() {
            self.set_reason(job, reason, String::new());
        }
    }

    /// The reason of a job with more CPUs or nodes than its partition has.
    fn exceeds_partition(
        &self,
        job: &JobView,
        partition: &PartitionView,
    ) -> Option<(Reason, &'static str)> {
        let (size, conf, nodes) = (&job.spec.size, &partition.conf, &partition.nodes);
        // The snapshot of a head pass omits full nodes.
        if nodes.len() < conf.nodes.len() || !conf.state.starts() {
            return None;
        }
        let mut sums = nodes.iter().map(|at| &self.nodes[*at]).scan(0, |sum, node| {
            *sum +=
                u64::from((node.cpus + node.cpus_kept).min(conf.cpus_per_node_max.or(u32::MAX)));
            Some(*sum)
        });
        let has_cpus = size.cpus_min as usize <= nodes.len() || size.overcommit;
        if !has_cpus && !sums.any(|sum| sum >= size.cpus_min.into()) {
            return Some((Reason::PartitionConfig, "the partition has too few CPUs"));
        }
        let reason = (Reason::PartitionNodeLimit, "the partition has too few nodes");
        (size.nodes_min as usize > nodes.len()).then_some(reason)
    }

    /// The limits on TRES. Backfill checks them with `--time-min`.
    fn tres_limits<'l>(
        &'l self,
        job: &'l JobView,
        partition: &'l PartitionView,
    ) -> Option<JobLimits<'l>> {
        let shortest =
            job.spec.time_min.filter(|_| self.backfill.is_some() && job.spec.deadline.is_none());
        let shortest = shortest.filter(|_| !self.policy.has_soft_time_min);
        let time_limit = shortest.map(Limit::Max).or(job.requested_time());
        Some(self.ledger.as_ref()?.of_job(&job.spec, &partition.conf.name, time_limit))
    }

    /// The violated limit on jobs, wall time or the node count.
    pub(crate) fn limit_before_selection(
        &self,
        job: &JobView,
        partition: &PartitionView,
    ) -> Option<Reason> {
        let ledger = self.ledger.as_ref()?;
        let limits = ledger.of_job(&job.spec, &partition.conf.name, job.requested_time());
        let found =
            limits.before_selection(job.time_limit_fixed).or_else(|| limits.on_node_count());
        found.map(|violation| violation.reason)
    }

    /// The TRES limit that the job violates on any nodes.
    pub(crate) fn limit_on_any_nodes(
        &self,
        job: &JobView,
        partition: &PartitionView,
    ) -> Option<Reason> {
        self.tres_limits(job, partition)?.on_any_nodes().map(|violation| violation.reason)
    }

    /// The limit that starting the job on `placed` would violate.
    pub(crate) fn limited(
        &self,
        job: &JobView,
        partition: &PartitionView,
        placed: &Placed,
    ) -> Option<Reason> {
        let parts = placed.iter().map(|(_, part)| &part.placement);
        self.exceeds_power_budget(placed).or_else(|| {
            self.tres_limits(job, partition)?.on_placements(parts).map(|violation| violation.reason)
        })
    }

    /// The reason of a job that would power up too many nodes, together with this pass's other starts.
    fn exceeds_power_budget(&self, placed: &Placed) -> Option<Reason> {
        let (budget, cluster) = (self.policy.power_budget?, self.policy.cluster()?);
        let is_off =
            |name: &&NodeName| cluster.node(name).is_some_and(|it| !cluster.is_powered(it));
        let own = placed.iter().map(|(_, part)| &part.placement.node).filter(is_off);
        let mut off = BTreeSet::from_iter(own);
        off.first()?;
        let started = self.starts.iter().flat_map(|start| &start.placements);
        off.extend(started.map(|part| &part.node).filter(is_off));
        let can_store = cluster.version() >= flurm_model::CLUSTER_VERSION_ACCESS;
        (off.len() > budget).then_some(if can_store {
            Reason::MaxPoweredNodes
        } else {
            Reason::Resources
        })
    }

    /// Handles a job that the limit `certain` keeps from starting on any nodes.
    ///
    /// Behind a job that waits for resources, Slurm notices such a limit only if backfill plans it. In
    /// a queue that is longer than backfill reaches, a recorded limit stays, so that a busy node
    /// does not rewrite the whole queue.
    fn wait_for_tres(&mut self, job: &'a JobView, partition: &'a PartitionView, certain: Reason) {
        let reach = self.snapshot.planned_max as usize;
        let is_reached = self.policy.cluster().is_some_and(|it| it.pending_count() <= reach);
        if self.hints.is_some()
            || job.spec.requests.is_attracted()
            || certain == job.reason && !is_reached
        {
            return self.explain_limit(job, certain);
        }
        if self.is_out_of_reach(job, partition) {
            return self.explain_behind(job);
        }
        let demands = self.demands(job, partition);
        let (Some(demand), Ok(bounds)) = (demands.last(), self.bounds(job, partition)) else {
            return self.explain_limit(job, certain);
        };
        let request = NodeRequest { job, partition, demands: &demands, bounds: &bounds };
        let is_behind = self.blocking.blocks(job, partition);
        if !is_behind && !self.is_tried(job, partition) {
            return self.leave_pending(request, Lack::FreeResources);
        }
        if is_behind && self.licenses.choose(&job.spec).is_none() {
            return self.explain_behind(job);
        }
        let shown = match self.place_job(request, self.full_length(job, partition)) {
            Some(placed) => self.limited(job, partition, &placed),
            None if is_behind && !self.is_within_window(job, partition) => Some(Reason::Priority),
            None => self.expected_limit(job, partition, demand),
        };
        self.explain_limit(job, shown.unwrap_or(certain));
        if !is_behind {
            self.withhold_required(request);
        }
    }

    /// Whether Slurm's backfill would plan a start for the job within its window.
    pub(super) fn is_within_window(&mut self, job: &JobView, partition: &'a PartitionView) -> bool {
        if self.ledger.is_none() || self.backfill.is_none() || !self.may_delay(job, partition) {
            return false;
        }
        let snapshot = self.snapshot;
        let released = self.released.entry(partition.conf.name.as_str()).or_insert_with(|| {
            let mut jobs: Vec<_> = snapshot.nodes.iter().map(|node| node.jobs).collect();
            for release in
                snapshot.leaves.iter().filter(|it| it.at <= snapshot.now + BACKFILL_WINDOW)
            {
                jobs[release.node] = jobs[release.node].saturating_sub(1);
            }
            partition
                .nodes
                .iter()
                .filter(|at| snapshot.nodes[**at].usable && jobs[**at] == 0)
                .count()
        });
        *released >= self.blocking.long_bookings + job.spec.size.nodes_min as usize
    }

    /// Whether Slurm's main scheduler would try to select nodes for the job.
    pub(super) fn is_tried(&mut self, job: &JobView, partition: &'a PartitionView) -> bool {
        !self.blocking.blocks(job, partition)
            && self.remaining(partition).len() >= job.spec.size.nodes_min as usize
    }

    /// The TRES limit that a job which does not fit now would violate on idle nodes.
    pub(crate) fn expected_limit(
        &self,
        job: &JobView,
        partition: &PartitionView,
        demand: &Demand,
    ) -> Option<Reason> {
        let mut placed = None;
        let estimate = || {
            placed = place(demand, self.vacant.of(self.snapshot), &partition.nodes);
            let cpus =
                placed.iter().flatten().map(|(_, part)| part.cpus).reduce(u32::saturating_add);
            let nodes = placed.as_ref().and_then(|placed| u32::try_from(placed.len()).ok());
            let node_mb = partition.nodes.iter().min().map_or(0, |at| self.nodes[*at].memory_mb);
            (cpus.unwrap_or(job.spec.size.cpus_min), nodes.unwrap_or(demand.nodes_min), node_mb)
        };
        let found = self.tres_limits(job, partition)?.on_estimate(estimate);
        // An exclusive job also gets the GRES that it has not requested.
        let whole =
            placed.filter(|all| all.iter().any(|(_, it)| it.whole_node && !it.gres.is_empty()));
        found.map(|violation| violation.reason).or_else(|| self.limited(job, partition, &whole?))
    }

    /// Like [`Self::place_now`], but prefers the nodes of a `FLEX` reservation, or else those that
    /// already count against the job's limits.
    pub(crate) fn place_job(
        &mut self,
        request: NodeRequest<'a, '_>,
        length: Span,
    ) -> Option<Placed> {
        let NodeRequest { job, partition, demands, .. } = request;
        let length = self.reserved_for(job).map_or(length, |left| length.min(left));
        let mut placed = self.place_on_remaining(request, length)?;
        if self.policy.packs_by_end_time {
            placed = self.pack_by_end_time(placed, request, length);
        }
        let counted = self.tres_limits(job, partition).map(|limits| limits.counted_nodes());
        let flexible =
            self.reservation(job).filter(|own| own.has(flurm_model::reservation_flags::FLEX));
        let counted =
            flexible.map(|own| own.nodes.iter().cloned().collect()).or(counted).unwrap_or_default();
        if counted.is_empty() || placed.iter().all(|(_, part)| counted.contains(&part.node)) {
            return Some(placed);
        }
        let mut preferred = Vec::new();
        for demand in demands {
            let has_room = |at: &&usize| {
                let node = &self.nodes[**at];
                counted.contains(&node.name)
                    && node.usable
                    && units_at(demand, &self.nodes, **at) > 0
            };
            let open = partition.nodes.iter().filter(has_room);
            let open: Vec<_> = open.map(|at| self.nodes[*at].name.clone()).collect();
            let mut demand = demand.clone();
            match open.len() {
                0 => {}
                count if count < placed.len() => demand.required.extend(open),
                _ => demand.candidates = open.into_iter().collect(),
            }
            preferred.push(demand);
        }
        self.place_now(NodeRequest { demands: &preferred, ..request }, length).or(Some(placed))
    }
}
