//! When backfill books a waiting job.
//!
//! Slurm's main scheduler passes over a job whose nodes are reserved for others, so such a job delays
//! only the jobs that backfill starts. Its booking is deferred until another job needs one.

use std::borrow::Cow;
use std::sync::Arc;

use flurm_base::{Span, Time};

use crate::backfill::plan::{Backfill, BackfillRequest};
use crate::pass::limits::BACKFILL_WINDOW;
use crate::pass::placement::{NodeRequest, within};
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::{JobView, PartitionView};

/// Maximum number of bookings that one pass defers. Each enlarges the sample of the queue.
const DEFERRED_MAX: usize = 64;

/// A booking for `tasks` of the `waiting` tasks of a job.
pub(super) struct Booking<'a> {
    pub(super) job: &'a JobView,
    pub(super) partition: &'a PartitionView,
    pub(super) tasks: u32,
    pub(super) waiting: u32,
    pub(super) is_first: bool,
}

#[derive(Default)]
pub(super) struct Deferred<'a> {
    open: Vec<(Booking<'a>, Demand)>,
    /// None of those that lie beyond the horizon of the pass begins before this time.
    from: Option<Time>,
    /// Includes those that have been made since.
    pub(super) count: usize,
}

impl<'a> Pass<'a> {
    /// Makes or defers a booking, and returns whether the job now has one.
    pub(super) fn book_or_defer(
        &mut self,
        booking: Booking<'a>,
        request: NodeRequest<'a, '_>,
    ) -> bool {
        if self.deferred.count < DEFERRED_MAX && self.is_passed_over(request, booking.is_first) {
            self.deferred.open.push((booking, request.last_demand().clone()));
            self.deferred.count += 1;
            return false;
        }
        let Booking { job, partition, .. } = booking;
        let (demand, length) = (request.last_demand(), self.planned_length(job, partition));
        if let Some(bound) = self.start_bound(&booking, demand, length) {
            if Some(bound) >= self.horizon {
                self.deferred.open.push((booking, demand.clone()));
                self.deferred.from = Some(self.deferred.from.map_or(bound, |it| it.min(bound)));
                return true;
            }
            // Bookings that do not overlap can be made in any order.
            if Some(bound + length) <= self.deferred.from && self.book(&booking, demand) {
                let backfill = self.backfill.as_mut().expect("backfill has made a booking");
                if backfill.start_of(job.id).map(|start| start + length) <= self.deferred.from {
                    return true;
                }
                backfill.give_back(job.id);
            }
        }
        self.book_deferred();
        self.book(&booking, demand)
    }

    /// A time before which a booking cannot begin; `None` unless the pass may reorder it.
    fn start_bound(
        &mut self,
        booking: &Booking<'a>,
        demand: &Demand,
        length: Span,
    ) -> Option<Time> {
        let rules = &self.policy.booking;
        let is_movable = self.horizon.is_some()
            && booking.tasks == 1
            && !(rules.prefers_busy_nodes || rules.includes_licenses || self.is_closed)
            && self.only_books(booking.job, booking.partition);
        let backfill = self.backfill.as_mut().filter(|_| is_movable)?;
        (backfill.bookings_left() > self.deferred.open.len())
            .then(|| backfill.timeline().first_gap(demand.needs.cpus, length))
    }

    pub(super) fn book_deferred(&mut self) {
        self.deferred.from = None;
        for (booking, demand) in std::mem::take(&mut self.deferred.open) {
            // It may have started in another partition.
            if self.started.get(&booking.job.id).is_none_or(|tasks| *tasks < booking.job.tasks) {
                self.book(&booking, &demand);
            }
        }
    }

    fn is_passed_over(&mut self, request: NodeRequest<'a, '_>, is_first: bool) -> bool {
        let NodeRequest { job, partition, bounds, .. } = request;
        let demand = request.last_demand();
        let is_plain =
            is_first && job.het.is_none() && demand.required.iter().all(|name| !bounds.allow(name));
        if bounds.is_open() || self.hints.is_some() || !is_plain || !self.is_tried(job, partition) {
            return false;
        }
        let usable = self.usable(partition);
        let allowed = within(&self.nodes, bounds, &usable);
        !allowed.is_empty() && self.lacks_nodes(request, &allowed)
    }

    fn book(&mut self, booking: &Booking<'a>, demand: &Demand) -> bool {
        if flurm_base::planted::is("sched_ignores_bookings") {
            return true;
        }
        let Booking { job, partition, tasks, waiting, is_first } = *booking;
        if is_first && self.is_overdue(job, partition) {
            self.backfill.iter_mut().for_each(Backfill::use_time_limits);
        }
        let closed = Some(&partition.closed).filter(|closed| !closed.is_empty());
        let fenced = closed.map(|closed| demand.fenced(&Arc::new(closed.clone())));
        let usable = self.usable(partition);
        let (open, filter) = (self.beside(Cow::Borrowed(&usable)), self.gate(job, partition));
        let request = BackfillRequest {
            job: job.id,
            spec: &job.spec,
            is_first,
            partition: partition.conf.name.as_str(),
            demand: fenced.as_ref().unwrap_or(demand),
            length: self.planned_length(job, partition),
            gate: &filter,
            usable: &open,
            tasks,
            is_single: waiting == 1,
            from: self.planned_from,
            alone: self.apart.is_empty(),
        };
        let is_planned = self.backfill.as_mut().is_some_and(|backfill| backfill.plan(&request));
        if is_planned && request.length >= BACKFILL_WINDOW {
            self.blocking.long_bookings += demand.nodes_min as usize;
        }
        is_planned
    }
}
