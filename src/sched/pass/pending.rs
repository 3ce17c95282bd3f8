//! Jobs that cannot start: their pending reasons and the resources set aside for them.

use std::borrow::Cow;
use std::sync::Arc;

use flurm_model::{Amounts, Hold, Limit, NodeBounds, PartitionState, Reason};

use crate::backfill::plan::BackfillRequest;
use crate::backfill::timeline::length;
use crate::pass::placement::{VACANT, within};
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::shortage::{Supply, summary};
use crate::{JobView, PartitionView};

impl<'a> Pass<'a> {
    /// Returns a pending reason unrelated to free resources, if one applies.
    pub(crate) fn waits_for(&self, job: &JobView, partition: &PartitionView) -> Option<Reason> {
        let conf = &partition.conf;
        match job.hold {
            Hold::None => {}
            // The reason recorded with the hold is the most specific.
            Hold::User | Hold::Admin => return Some(job.reason),
        }
        if job.depends.is_some() {
            return job.depends;
        }
        if job.spec.begin.is_some_and(|begin| begin > self.snapshot.now) {
            return Some(Reason::BeginTime);
        }
        match conf.state {
            PartitionState::Up | PartitionState::Drain => {}
            PartitionState::Down => return Some(Reason::PartitionDown),
            PartitionState::Inactive => return Some(Reason::PartitionInactive),
        }
        let shortest = job.spec.time_min.map_or(job.time_limit, Limit::Max);
        if !job.time_limit_fixed && !job.exemptions.time_max(conf).allows(shortest) {
            return Some(Reason::PartitionTimeLimit);
        }
        // The whole range of node counts must be within `MaxNodes`.
        let range_end = job.spec.size.nodes_max.filter(|_| !self.snapshot.rules().is_legacy);
        let asked = Limit::Max(range_end.unwrap_or(job.spec.size.nodes_min));
        let most = job.spec.size.nodes_max.unwrap_or(u32::MAX);
        if !job.exemptions.nodes_max(conf).allows(asked) || most < job.exemptions.nodes_min(conf) {
            return Some(Reason::PartitionNodeLimit);
        }
        self.limited(job, partition, Amounts::asked(&job.spec))
    }

    /// Returns the association or QOS limit that `amounts` would exceed.
    pub(crate) fn limited(
        &self,
        job: &JobView,
        partition: &PartitionView,
        amounts: Amounts,
    ) -> Option<Reason> {
        let ledger = self.ledger.as_ref()?;
        ledger.refuses(&job.spec, &partition.conf.name, amounts, job.time_limit)
    }

    /// Whether an earlier job of the partition waits for resources.
    fn is_behind(&self, job: &JobView, partition: &PartitionView) -> bool {
        self.blocked.get(partition.conf.name.as_str()).is_some_and(|first| *first != job.id)
    }

    /// Whether only backfill could start the job, and it is off or has reached a limit.
    pub(crate) fn is_out_of_reach(&self, job: &'a JobView, partition: &'a PartitionView) -> bool {
        self.is_behind(job, partition)
            && (self.backfill.is_none() || self.depth.left(job, partition) == 0)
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

    /// Records that `CompleteWait` delays a job. One that already waits its turn keeps its reason,
    /// so that the end of a job does not rewrite the whole queue.
    pub(crate) fn explain_pause(&mut self, job: &JobView) {
        let reason = match job.reason {
            Reason::Priority
            | Reason::RequiredNodeNotAvailable
            | Reason::BadConstraints
            | Reason::Licenses => job.reason,
            _ => Reason::Resources,
        };
        self.explain(job, reason, String::from("waiting for completing jobs (CompleteWait)"));
    }

    /// Books the earliest intervals for `tasks` of the job's `waiting` tasks, and records its
    /// pending reason.
    pub(crate) fn plan_backfill(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demand: &Demand,
        bounds: &NodeBounds,
        (tasks, waiting): (u32, u32),
    ) {
        let name = partition.conf.name.as_str();
        let length = length(job.time_limit, self.over(partition));
        let usable = self.usable(partition);
        let open = self.beside(Cow::Borrowed(&usable));
        let from = self.planned_from;
        let alone = self.apart.is_empty();
        let within_limit = demand.fenced(&Arc::new(partition.closed.clone()));
        let wish = BackfillRequest {
            job: job.id,
            partition: name,
            demand: &within_limit,
            length,
            tasks,
            is_single: waiting == 1,
            from,
            alone,
        };
        let gate = self.gate(job, partition);
        let backfill = self.backfill.as_mut().expect("backfill is enabled");
        let planned = job.may_reserve && backfill.plan(&wish, &gate, &open);
        let allowed = within(&self.nodes, bounds, &usable);
        let fenced = self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT));
        let look = || place(&fenced[0], self.vacant.of(self.snapshot), &allowed).is_some();
        let backfill = self.backfill.as_mut().expect("backfill is enabled");
        let waits_for_others = match bounds.is_open() {
            true => planned || backfill.is_feasible_cached(name, demand, look),
            false => look(),
        };
        if !waits_for_others {
            return self.explain_shortfall(job, partition, demand, bounds);
        }
        if *self.blocked.entry(name).or_insert(job.id) == job.id {
            let text = self.shortage(demand, partition, &allowed);
            self.explain(job, Reason::Resources, text);
        } else {
            self.explain(job, Reason::Priority, String::new());
        }
    }

    /// Without backfill: blocks the partition and reserves suitable nodes, unless the job needs
    /// unavailable nodes.
    pub(crate) fn find_blocked(
        &mut self,
        job: &JobView,
        partition: &'a PartitionView,
        demand: &Demand,
        bounds: &NodeBounds,
    ) {
        let allowed = within(&self.nodes, bounds, &partition.nodes);
        let usable: Vec<usize> =
            allowed.iter().filter(|at| self.nodes[**at].usable).copied().collect();
        let fenced = self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT));
        if place(&fenced[0], self.vacant.of(self.snapshot), &usable).is_some() {
            // If it fits on the free resources, only a higher-priority job blocks it.
            let behind = place(&fenced[0], &self.nodes, &usable).is_some();
            let name = partition.conf.name.as_str();
            self.blocked.entry(name).or_insert(job.id);
            let suits = usable.iter().filter(|at| demand.suits(&self.nodes[**at]));
            let reserved: Vec<usize> = suits.copied().collect();
            self.reserved.extend(reserved);
            self.candidates.clear();
            let (reason, text) = match behind {
                true => (Reason::Priority, String::new()),
                false => (Reason::Resources, self.shortage(demand, partition, &usable)),
            };
            self.explain(job, reason, text);
            return;
        }
        self.explain_shortfall(job, partition, demand, bounds);
    }

    /// Records why a job would not fit even if all usable nodes were idle.
    fn explain_shortfall(
        &mut self,
        job: &JobView,
        partition: &PartitionView,
        demand: &Demand,
        bounds: &NodeBounds,
    ) {
        self.infeasible.insert((job.id, partition.conf.name.clone()), Arc::clone(&job.spec));
        let allowed = within(&self.nodes, bounds, &partition.nodes);
        let required = demand.required.iter().any(|name| {
            let node = self.nodes.iter().find(|node| node.name == *name);
            node.is_none_or(|node| !node.usable)
        });
        let reserved = allowed.len() < partition.nodes.len() || bounds.has_parts();
        if reserved && place(demand, self.vacant.of(self.snapshot), &partition.nodes).is_some() {
            let text = String::from("required nodes are reserved");
            self.explain(job, Reason::RequiredNodeNotAvailable, text);
        } else if required {
            let text = String::from("a required node is out of service");
            self.explain(job, Reason::RequiredNodeNotAvailable, text);
        } else if place(demand, self.vacant.of(self.snapshot), &partition.nodes).is_some() {
            let text = String::from("required nodes are DOWN, drained or not responding");
            self.explain(job, Reason::Resources, text);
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
            let text = String::from("no nodes in the partition can ever satisfy the request");
            self.explain(job, Reason::BadConstraints, text);
        }
    }

    /// Describes what the job lacks. Every user can read the text, so it names no other nodes.
    fn shortage(&self, demand: &Demand, partition: &PartitionView, usable: &[usize]) -> String {
        let shortages = demand.shortages(&self.nodes, usable);
        if shortages.is_empty() {
            return String::from("the free resources are reserved, or planned for other jobs");
        }
        summary(&shortages, &format!("partition {}", partition.conf.name), Supply::Free)
    }
}
