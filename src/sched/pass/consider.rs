//! The decision for one queue entry: start it, shorten it, preempt for it or leave it pending.

use flurm_base::Span;
use flurm_model::{Amounts, Limit, NodeBounds, Reason};

use crate::backfill::timeline::{Placed, length};
use crate::pass::placement::within;
use crate::pass::plan::STARTS_MAX;
use crate::pass::state::Pass;
use crate::preempt::requests::{Answer, Wanting};
use crate::select::demand::Demand;
use crate::select::reservations::Gate;
use crate::{JobView, PartitionView};

/// A job without a time limit is shortened to so many minutes at most: a year.
const MINUTES_MAX: u32 = 365 * 24 * 60;

impl<'a> Pass<'a> {
    pub(super) fn consider(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        let started = self.started.get(&job.id).copied().unwrap_or(0);
        if started >= job.tasks {
            return;
        }
        if started >= job.tasks_startable {
            return self.explain(job, Reason::ArrayTaskLimit, String::new());
        }
        if let Some(reason) = self.waits_for(job, partition) {
            return self.explain(job, reason, String::new());
        }
        let first = self.blocked.get(partition.conf.name.as_str());
        if self.ahead.is_none() && first.is_some_and(|first| *first != job.id) {
            return self.explain(job, Reason::Priority, String::new());
        }
        if self.quotas.is_spent(partition) {
            return self.explain(job, Reason::Priority, String::new());
        }
        let bounds = match self.bounds(job, partition) {
            Ok(bounds) => bounds,
            Err(reason) => return self.explain(job, reason, String::new()),
        };
        let demands = self.demands(job, partition);
        if demands.is_empty() {
            let text = String::from("its constraint cannot be read");
            return self.explain(job, Reason::BadConstraints, text);
        }
        let length = length(job.time_limit, self.over(partition));
        for nth in started..job.tasks_startable {
            if self.starts.len() >= STARTS_MAX {
                self.is_cut = true;
                return;
            }
            let Some(licenses) = self.licenses.choose(&job.spec) else {
                self.explain(job, Reason::Licenses, String::new());
                return;
            };
            match self.place_now(partition, &demands, length, &bounds) {
                Some(placed) => {
                    let amounts = Amounts::placed(&job.spec, placed.iter().map(|(_, part)| part));
                    if let Some(reason) = self.limited(job, partition, amounts) {
                        return self.explain(job, reason, String::new());
                    }
                    self.licenses.take(&licenses);
                    self.start(job, partition, placed, length);
                }
                None if self.waits_for_quota(partition, &demands, length, &bounds) => {
                    let text = String::from("its partition has its CPUs of each node");
                    return self.explain(job, Reason::Resources, text);
                }
                None => {
                    if self.start_shortened(job, partition, &demands, &licenses) {
                        continue;
                    }
                    let asked = (nth, &licenses[..]);
                    if self.waits_for_switches(partition, &demands, length, &bounds) {
                        let text = String::from("it waits for nodes on fewer switches");
                        return self.explain(job, Reason::Resources, text);
                    }
                    let demands = crate::select::switches::anywhere(&demands);
                    return self.wait_for_room(job, partition, &demands, &bounds, asked);
                }
            }
        }
        if job.tasks_startable < job.tasks {
            self.explain(job, Reason::ArrayTaskLimit, String::new());
        }
    }

    /// Whether a job could start if its partition had no limit of CPUs.
    fn waits_for_quota(
        &mut self,
        partition: &'a PartitionView,
        demands: &[Demand],
        length: Span,
        bounds: &NodeBounds,
    ) -> bool {
        if !self.quotas.may_be_why(partition) {
            return false;
        }
        let quotas = std::mem::take(&mut self.quotas);
        let waits = self.place_now(partition, demands, length, bounds).is_some();
        self.quotas = quotas;
        if waits {
            self.quotas.spend(partition);
        }
        waits
    }

    /// Whether a job could start, but on more switches than it wants. It keeps nobody back.
    fn waits_for_switches(
        &mut self,
        partition: &'a PartitionView,
        demands: &[Demand],
        length: Span,
        bounds: &NodeBounds,
    ) -> bool {
        let limited = demands.iter().any(|demand| demand.switches_max.is_some());
        let anywhere = crate::select::switches::anywhere(demands);
        limited && self.place_now(partition, &anywhere, length, bounds).is_some()
    }

    /// A job, or a task of an array, that finds no room: jobs that run may have to make it.
    /// `nth` tasks of it have started.
    fn wait_for_room(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        bounds: &NodeBounds,
        (nth, licenses): (u32, &[(String, u32)]),
    ) {
        match self.ask_for_room(job, partition, demands, bounds, nth) {
            Answer::Told(preempt) => {
                self.preempt = Some(preempt);
                let text = String::from("jobs that come after it make room");
                return self.explain(job, Reason::Resources, text);
            }
            Answer::Starts(start) => {
                self.starts.push(start);
                self.stands_over = true;
                return;
            }
            // Nobody else may have what it needs beside the room.
            Answer::Promised => {
                self.awaited.insert(job.id);
                self.licenses.take(licenses);
            }
            Answer::Nobody => {}
        }
        let demand = demands.last().expect("the caller looked");
        match self.ahead.is_some() {
            true => self.plan_ahead(job, partition, demand, bounds, job.tasks_startable - nth),
            false => self.find_blocked(job, partition, demand, bounds),
        }
    }

    /// Whether jobs make room for one that finds none.
    fn ask_for_room(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        bounds: &NodeBounds,
        started: u32,
    ) -> Answer {
        if self.asking.is_idle() {
            return Answer::Nobody;
        }
        let usable = self.usable(partition);
        let open = |at: &usize| !self.reserved.contains(at);
        let allowed = within(&self.nodes, bounds, &usable);
        let allowed: Vec<usize> = allowed.iter().copied().filter(open).collect();
        let fenced = self.fenced(demands, partition, bounds, Some(self.snapshot.now));
        let demands = &self.quotas.beside(partition, fenced);
        let booked = |at: &usize| self.ahead.as_ref().is_some_and(|ahead| ahead.is_booked(*at));
        let unbooked: Vec<usize> = allowed.iter().copied().filter(|at| !booked(at)).collect();
        let wanting = Wanting {
            job,
            partition,
            demands,
            allowed: &allowed,
            unbooked: &unbooked,
            bounded: !bounds.is_open(),
            started,
        };
        self.asking.ask(&wanting, &self.nodes)
    }

    /// Starts a job with less time than its limit, if that helps and it takes that.
    fn start_shortened(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        licenses: &[(String, u32)],
    ) -> bool {
        if self.ahead.is_none() {
            return false;
        }
        let over = self.over(partition);
        let Some((placed, minutes)) = self.shorten(job, partition, demands, over) else {
            return false;
        };
        self.licenses.take(licenses);
        self.start(job, partition, placed, length(Limit::Max(minutes), over));
        let start = self.starts.last_mut().expect("it was just put there");
        start.time_limit = Some(minutes);
        true
    }

    /// A place for a job that would start now if it had less time than its limit, and the most
    /// minutes, not less than `--time-min`, that it can have there.
    fn shorten(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        over: Limit,
    ) -> Option<(Placed, u32)> {
        let least = job.spec.time_min?;
        let most = job.time_limit.min(partition.conf.time_max).or(MINUTES_MAX);
        if least >= most {
            return None;
        }
        let mut attempt = |minutes: u32| {
            let limit = Limit::Max(minutes);
            let gate = Gate::new(self.snapshot, &job.spec, limit);
            let bounds = gate.bounds(self.snapshot.now).ok()?;
            self.place_now(partition, demands, length(limit, over), &bounds)
        };
        let mut found = (attempt(least)?, least);
        let (mut low, mut high) = (least + 1, most - 1);
        while low <= high {
            let middle = low + (high - low) / 2;
            match attempt(middle) {
                Some(placed) => (found, low) = ((placed, middle), middle + 1),
                None => high = middle - 1,
            }
        }
        Some(found)
    }
}
