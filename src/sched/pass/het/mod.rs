//! Heterogeneous jobs: all components start in one pass or are booked for a common start time.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_model::{Reason, Start};

use crate::backfill::plan::Backfill;
use crate::pass::placement::NodeRequest;
use crate::pass::state::Pass;
use crate::{JobView, NodeView, PartitionView};

/// Maximum attempts to align the components' bookings; after that they stay unaligned.
const ROUNDS_MAX: u32 = 4;

/// Checkpoint restored if a hetjob component does not fit.
struct Checkpoint<'a> {
    nodes: Vec<NodeView>,
    licenses: crate::Licenses,
    ledger: Option<flurm_model::LimitUsage<'a>>,
    backfill: Option<Backfill<'a>>,
    started: BTreeMap<JobId, u32>,
    filled: usize,
    starts: Vec<Start>,
}

impl<'a> Pass<'a> {
    /// Schedules all components of the hetjob that `job` belongs to, once per pass.
    pub(crate) fn consider_hetjob(&mut self, job: &'a JobView) {
        let Some(het) = &job.het else { return };
        if !self.together.insert(het.leader) {
            return;
        }
        let pending = &self.snapshot.pending;
        let find = |id: &JobId| pending.iter().find(|view| view.id == *id);
        let members: Vec<&'a JobView> = het.members.iter().filter_map(find).collect();
        if members.len() < het.members.len() {
            // An earlier attempt of another component is still being cleaned up.
            return members.iter().for_each(|one| self.explain(one, Reason::None, String::new()));
        }
        if let Some(reason) = members.iter().find_map(|one| self.blocking_reason(one)) {
            return members.iter().for_each(|one| {
                let own = self.blocking_reason(one).unwrap_or(reason);
                self.explain(one, own, String::new());
            });
        }
        if members.iter().any(|one| self.partitions_of(one).iter().all(|it| self.is_paused(it))) {
            return members.iter().for_each(|one| self.explain_pause(one));
        }
        if self.backfill.is_some() && !self.count_components(&members) {
            return members
                .iter()
                .for_each(|one| self.explain(one, Reason::Priority, String::new()));
        }
        self.book_deferred();
        flurm_base::work::count(2 * self.nodes.len() + pending.len() / 32 * members.len());
        let before = self.checkpoint();
        let start = members.iter().all(|one| self.start_anywhere(one));
        self.apart.clear();
        if start {
            flurm_base::sometimes!("the components of a heterogeneous job start together");
            return;
        }
        self.roll_back(before);
        self.wait_together(&members);
    }

    /// Counts each component as tried by backfill, which alone starts hetjobs in Slurm. Returns
    /// false if one is beyond a limit in all of its partitions.
    fn count_components(&mut self, members: &[&'a JobView]) -> bool {
        let within = |one: &&'a JobView| {
            let mut partitions = self.partitions_of(one).into_iter();
            Some((*one, partitions.find(|partition| !self.is_out_of_reach(one, partition))?))
        };
        let Some(all) = members.iter().map(within).collect::<Option<Vec<_>>>() else {
            return false;
        };
        for (one, partition) in all {
            self.depth.book(one, partition, 1);
        }
        true
    }

    fn partitions_of(&self, job: &JobView) -> Vec<&'a PartitionView> {
        let snapshot = self.snapshot;
        job.partitions.iter().filter_map(|name| snapshot.partition(name.as_str())).collect()
    }

    /// Returns a reason other than busy resources if one applies in all of the component's
    /// partitions.
    fn blocking_reason(&self, job: &'a JobView) -> Option<Reason> {
        let mut first = None;
        for partition in self.partitions_of(job) {
            let why = self.waits_for(job, partition).or(self.bounds(job, partition).err());
            first.get_or_insert(why?);
        }
        first.or(Some(Reason::PartitionConfig))
    }

    fn start_anywhere(&mut self, job: &'a JobView) -> bool {
        self.partitions_of(job).into_iter().any(|partition| self.start_in(job, partition))
    }

    fn start_in(&mut self, job: &'a JobView, partition: &'a PartitionView) -> bool {
        let blocked = self.blocking.blocks(job, partition);
        let waits = self.waits_for(job, partition).is_some() || self.is_paused(partition);
        if waits || (self.backfill.is_none() && blocked) || self.lacks_imex_channels(job, partition)
        {
            return false;
        }
        let Ok(bounds) = self.bounds(job, partition) else { return false };
        let demands = self.demands(job, partition);
        let length = self.full_length(job, partition);
        let Some(licenses) = self.choose_licenses(job, length) else { return false };
        let request = NodeRequest { job, partition, demands: &demands, bounds: &bounds };
        let Some(placed) = self.place_now(request, length) else {
            return false;
        };
        if self.limited(job, partition, &placed).is_some() {
            return false;
        }
        self.take_licenses(job, &licenses, length);
        self.apart.extend(placed.iter().map(|(at, _)| *at));
        self.start(job, partition, placed, length);
        true
    }

    /// Books all components for the time at which the last one fits.
    fn wait_together(&mut self, members: &[&'a JobView]) {
        for _ in 0..ROUNDS_MAX {
            for one in members {
                self.wait_alone(one);
                if self.is_infeasible(one) {
                    return self.wait_without_booking(members, one);
                }
                let planned = self.backfill.iter().flat_map(|backfill| backfill.places_of(one.id));
                self.apart.extend(planned);
            }
            self.apart.clear();
            let starts = || {
                let backfill = self.backfill.as_ref()?;
                let all = members.iter().map(|one| backfill.start_of(one.id));
                all.collect::<Option<Vec<Time>>>()
            };
            let Some(starts) = starts() else { break };
            let latest = starts.iter().max().copied().unwrap_or(self.snapshot.now);
            if starts.iter().all(|start| *start == latest) {
                break;
            }
            let Some(backfill) = &mut self.backfill else { break };
            members.iter().for_each(|one| backfill.give_back(one.id));
            self.planned_from = latest;
        }
        self.planned_from = self.snapshot.now;
    }

    /// Whether the pass has found that a component would not fit even on idle nodes.
    fn is_infeasible(&self, job: &JobView) -> bool {
        job.partitions.iter().all(|name| self.infeasible.contains_key(&(job.id, name.clone())))
    }

    /// Keeps no nodes for the components of a job whose start cannot be planned.
    fn wait_without_booking(&mut self, members: &[&'a JobView], infeasible: &JobView) {
        self.apart.clear();
        self.planned_from = self.snapshot.now;
        for one in members.iter().filter(|one| one.id != infeasible.id) {
            self.backfill.iter_mut().for_each(|backfill| backfill.give_back(one.id));
            self.blocked.retain(|_, first| *first != one.id);
            let mut partitions = self.partitions_of(one).into_iter();
            let nodes_min = one.spec.size.nodes_min as usize;
            let reason = match partitions.all(|it| self.usable(it).len() < nodes_min) {
                true if one.reason != Reason::Resources => Reason::RequiredNodeNotAvailable,
                true | false => Reason::Resources,
            };
            self.set_reason(one, reason, String::new());
        }
    }

    fn wait_alone(&mut self, job: &'a JobView) {
        for partition in self.partitions_of(job) {
            let Ok(bounds) = self.bounds(job, partition) else { continue };
            let demands = self.demands(job, partition);
            if demands.is_empty() {
                return self.explain(job, Reason::BadConstraints, String::new());
            }
            let is_booked = self.policy.booking.includes_licenses && self.backfill.is_some();
            if !is_booked && self.licenses.choose(&job.spec).is_none() {
                return self.explain(job, Reason::Licenses, String::new());
            }
            let request = NodeRequest { job, partition, demands: &demands, bounds: &bounds };
            match self.backfill.is_some() {
                true => self.plan_backfill(request, 1, 1),
                false => self.find_blocked(request),
            }
        }
    }

    fn checkpoint(&self) -> Checkpoint<'a> {
        Checkpoint {
            nodes: self.nodes.clone(),
            licenses: self.licenses.clone(),
            ledger: self.ledger.clone(),
            backfill: self.backfill.clone(),
            started: self.started.clone(),
            filled: self.filled,
            starts: self.starts.clone(),
        }
    }

    fn roll_back(&mut self, before: Checkpoint<'a>) {
        self.nodes = before.nodes;
        self.licenses = before.licenses;
        self.ledger = before.ledger;
        self.backfill = before.backfill;
        self.started = before.started;
        self.filled = before.filled;
        self.selected.truncate(before.starts.len());
        self.starts = before.starts;
        self.candidates.clear();
    }
}
