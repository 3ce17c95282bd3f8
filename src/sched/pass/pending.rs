//! Jobs that cannot start: their pending reasons and the resources set aside for them.

use std::sync::Arc;

use flurm_model::{Hold, Limit, PartitionState, Reason};

use crate::pass::blocking::Lack;
use crate::pass::booking::Booking;
use crate::pass::placement::{NodeRequest, VACANT, within};
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::shortage::{Supply, summary};
use crate::{JobView, PartitionView};

/// Most jobs per pass whose shortage is described; each costs a search of its partition.
const DESCRIBED_MAX: usize = 200;

impl<'a> Pass<'a> {
    /// Returns a pending reason unrelated to free resources, if one applies.
    pub(crate) fn waits_for(&self, job: &JobView, partition: &PartitionView) -> Option<Reason> {
        self.ineligible(job)
            .or_else(|| self.partition_limit(job, partition))
            .or_else(|| self.limit_before_selection(job, partition))
            .or_else(|| self.limit_on_any_nodes(job, partition))
    }

    /// The hold, dependency, begin time or access rule that keeps a job out of all its partitions.
    pub(super) fn ineligible(&self, job: &JobView) -> Option<Reason> {
        let is_early = job.spec.begin.is_some_and(|begin| begin > self.snapshot.now);
        match (job.hold, job.depends) {
            // The reason recorded with the hold is the most specific.
            (Hold::User | Hold::Admin, _) => Some(job.reason),
            (
                _,
                Some(
                    Reason::Dependency | Reason::DependencyNeverSatisfied | Reason::InvalidAccount,
                ),
            ) => job.depends,
            _ if is_early => Some(Reason::BeginTime),
            _ => job.depends,
        }
    }

    /// The state or limit of a partition that keeps a job from starting there.
    pub(super) fn partition_limit(
        &self,
        job: &JobView,
        partition: &PartitionView,
    ) -> Option<Reason> {
        let (conf, size) = (&partition.conf, &job.spec.size);
        match conf.state {
            PartitionState::Up | PartitionState::Drain => {}
            PartitionState::Down => return Some(Reason::PartitionDown),
            PartitionState::Inactive => return Some(Reason::PartitionInactive),
        }
        // The whole range of node counts must be within the limits.
        let (least, most) = (size.nodes_min.max(1), size.nodes_max.unwrap_or(size.nodes_min));
        if least < job.exemptions.nodes_min(conf)
            || Limit::Max(most) > job.exemptions.nodes_max(conf)
        {
            return Some(Reason::PartitionNodeLimit);
        }
        let shortest = job.spec.time_min.map_or(job.time_limit, Limit::Max);
        let is_too_long = !job.time_limit_fixed && shortest > job.exemptions.time_max(conf);
        is_too_long.then_some(Reason::PartitionTimeLimit)
    }

    /// Whether an earlier job of the partition waits for resources.
    pub(super) fn is_behind(&self, job: &JobView, partition: &PartitionView) -> bool {
        self.blocked.get(partition.conf.name.as_str()).is_some_and(|first| *first != job.id)
    }

    /// Whether only backfill could start the job, and it is off or has reached a limit.
    pub(crate) fn is_out_of_reach(&self, job: &'a JobView, partition: &'a PartitionView) -> bool {
        match self.backfill {
            Some(_) => self.is_behind(job, partition) && self.depth.left(job, partition) == 0,
            None => self.blocking.blocks(job, partition),
        }
    }

    /// Counts a start against the limits of backfill, if it is one by backfill.
    pub(crate) fn count_start(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        if self.is_behind(job, partition) {
            self.depth.start(job, partition);
        }
    }

    /// Whether `CompleteWait` keeps the partition from starting jobs.
    pub(crate) fn is_paused(&self, partition: &PartitionView) -> bool {
        self.policy.paused.contains_key(&partition.conf.name)
    }

    /// Whether a pause leaves an eligible job its reason. Slurm's scheduler does not run then, so it
    /// finds no new limit.
    pub(super) fn keeps_reason(&self, job: &JobView, partition: &PartitionView) -> bool {
        job.reason != Reason::None && self.is_paused(partition) && self.ineligible(job).is_none()
    }

    /// Records that `CompleteWait` delays a job. One that has a reason keeps it, as in Slurm,
    /// so that the end of a job does not rewrite the whole queue.
    pub(crate) fn explain_pause(&mut self, job: &JobView) {
        let reason = if job.reason == Reason::None { Reason::Resources } else { job.reason };
        self.explain(job, reason, String::from("waiting for completing jobs (CompleteWait)"));
    }

    /// Books the earliest intervals for `tasks` of the job's `waiting` tasks, and records its
    /// pending reason.
    pub(crate) fn plan_backfill(&mut self, request: NodeRequest<'a, '_>, tasks: u32, waiting: u32) {
        let NodeRequest { job, partition, bounds, .. } = request;
        let demand = request.last_demand();
        let name = partition.conf.name.as_str();
        let length = self.full_length(job, partition);
        let usable = self.usable(partition);
        let may_reserve = job.may_reserve && self.may_delay(job, partition);
        let is_first = job.spec.requests.reservation.is_none() && !self.is_behind(job, partition);
        let booking = Booking { job, partition, tasks, waiting, is_first };
        let planned = may_reserve && self.book_or_defer(booking, request);
        let allowed = within(&self.nodes, bounds, &usable);
        let fenced = self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT));
        let fits = || place(&fenced[0], self.vacant.of(self.snapshot), &allowed).is_some();
        let backfill = self.backfill.as_mut().expect("backfill is enabled");
        let waits_for_others = match bounds.is_open() {
            true => planned || backfill.is_feasible_cached(name, demand, fits),
            false => fits(),
        };
        if !waits_for_others {
            return self.explain_shortfall(request);
        }
        let lacks_licenses = self.policy.booking.includes_licenses
            && !self.awaited.contains(&job.id)
            && self.choose_licenses(job, length).is_none();
        if is_first && may_reserve && (planned || !lacks_licenses) {
            self.blocked.insert(name, job.id);
            if !planned {
                self.keep_freed_nodes(job, &fenced[0], &allowed);
            }
        }
        match lacks_licenses {
            true => self.set_reason(job, Reason::Licenses, String::new()),
            false => self.leave_pending(request, Lack::FreeResources),
        }
    }

    /// Without backfill: handles a job that does not fit.
    pub(crate) fn find_blocked(&mut self, request: NodeRequest<'a, '_>) {
        let NodeRequest { partition, bounds, .. } = request;
        let demand = request.last_demand();
        let usable = self.usable(partition);
        let allowed = within(&self.nodes, bounds, &usable);
        let fenced = self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT));
        match place(&fenced[0], self.vacant.of(self.snapshot), &allowed) {
            Some(_) => self.leave_pending(request, Lack::FreeResources),
            None => self.explain_shortfall(request),
        }
    }

    /// Records why a job would not fit even if all usable nodes were idle.
    fn explain_shortfall(&mut self, request: NodeRequest<'a, '_>) {
        let NodeRequest { job, partition, bounds, .. } = request;
        let demand = request.last_demand();
        let effects = self.reserved.len();
        let allowed = within(&self.nodes, bounds, &partition.nodes);
        let required = demand.required.iter().any(|name| {
            let node = self.nodes.iter().find(|node| node.name == *name);
            node.is_none_or(|node| !node.usable)
                || job.spec.requests.reservation.is_none() && !bounds.allow(name)
        });
        if required || place(demand, self.vacant.of(self.snapshot), &partition.nodes).is_some() {
            let text = if required && demand.required.iter().all(|name| bounds.allow(name)) {
                "a required node is out of service"
            } else if allowed.len() < partition.nodes.len() || bounds.has_parts() {
                "required nodes are reserved"
            } else {
                "required nodes are DOWN, drained or not responding"
            };
            self.leave_pending(request, Lack::Nodes(text));
        } else if u64::from(job.spec.size.cpus_min)
            > partition
                .nodes
                .iter()
                .map(|at| {
                    u64::from(
                        self.nodes[*at].cpus.min(partition.conf.cpus_per_node_max.or(u32::MAX)),
                    )
                })
                .sum()
        {
            self.explain(
                job,
                Reason::PartitionConfig,
                String::from("the partition has too few CPUs"),
            );
        } else if job.spec.size.nodes_min as usize > partition.nodes.len() {
            let text = String::from("the partition has too few nodes");
            self.explain(job, Reason::PartitionNodeLimit, text);
        } else if place(&demand.as_test(), self.vacant.of(self.snapshot), &partition.nodes)
            .is_some()
        {
            // Slurm reports `Resources` for any job that passes the test of admission.
            let text = "its tasks, memory or GRES cannot be divided even among idle nodes";
            self.explain(job, Reason::Resources, text.into());
        } else {
            self.explain_unsatisfiable(request);
        }
        // Head passes may skip a job that keeps no nodes from the others.
        if self.reserved.len() == effects {
            self.infeasible.insert((job.id, partition.conf.name.clone()), Arc::clone(&job.spec));
        }
    }

    /// Handles a job that never fits in the partition. Slurm notices that only when it tries the
    /// job, and gives it up only if it has no other partition and no reservation.
    fn explain_unsatisfiable(&mut self, request: NodeRequest<'a, '_>) {
        let NodeRequest { job, partition, .. } = request;
        let demand = request.last_demand();
        let text = String::from("no nodes in the partition can ever satisfy the request");
        let has_others = self.policy.job(job.id).is_some_and(|record| record.partitions.len() > 1);
        let has_suitable_node = || partition.nodes.iter().any(|at| demand.suits(&self.nodes[*at]));
        let waits = (has_others || job.spec.requests.reservation.is_some()) && has_suitable_node();
        if job.reason != Reason::BadConstraints && !self.is_tried(job, partition) {
            self.leave_pending(request, Lack::FreeResources);
        } else {
            self.set_reason(
                job,
                if waits { Reason::Resources } else { Reason::BadConstraints },
                text,
            );
            if has_others && self.hints.is_none() {
                self.withhold_required(request);
            }
        }
    }

    /// Makes [`Self::shortage`] return nothing.
    pub(super) fn omit_descriptions(&mut self) {
        self.described = DESCRIBED_MAX;
    }

    /// Describes what the job lacks. Every user can read the text, so it names no other nodes.
    pub(super) fn shortage(
        &mut self,
        demand: &Demand,
        partition: &PartitionView,
        usable: &[usize],
    ) -> String {
        self.described += 1;
        if self.described > DESCRIBED_MAX {
            return String::new();
        }
        let shortages = demand.shortages(&self.nodes, usable);
        if shortages.is_empty() {
            return String::from("the free resources are reserved, or planned for other jobs");
        }
        summary(&shortages, &format!("partition {}", partition.conf.name), Supply::Free)
    }
}
