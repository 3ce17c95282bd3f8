//! Slurm's backfill, which books whole nodes and checks limits for each start within its window.

use std::collections::BTreeSet;

use flurm_base::{Span, Time};
use flurm_model::Limit;

use super::Evaluator;
use super::queue::Entry;
use super::selection::{Failure, count, cpus};
use crate::NodeView;
use crate::backfill::timeline::{Placed, length};
use crate::pass::limits::BACKFILL_WINDOW;
use crate::pass::placement::VACANT;
use crate::select::place::place;
use crate::select::reservations::ReservationFilter;

/// Maximum number of start times that are tried for a job, and of future states of the nodes.
const TIMES_MAX: usize = 8;
/// Maximum number of bookings for one array.
const TASKS_MAX: u32 = 4;

#[derive(Default)]
struct Bookings {
    /// The start, end and nodes of each.
    list: Vec<(Time, Time, Vec<usize>)>,
    /// The nodes after the running jobs that end by each time.
    futures: Vec<(Time, Vec<NodeView>)>,
}

/// The first of `times`, and the last.
fn first_and_last(mut times: BTreeSet<Time>) -> impl Iterator<Item = Time> {
    let last = times.pop_last();
    times.into_iter().take(TIMES_MAX - 1).chain(last)
}

impl Evaluator<'_, '_> {
    pub(super) fn run_backfill(&mut self) {
        let (mut bookings, mut rejected) = (None, None::<&Entry<'_>>);
        for entry in self.build_queue(true) {
            self.enter(entry);
            let is_tried = self.access_error(entry, true).is_none()
                && self.meets_job_limits(entry, self.own_time_limit(entry))
                && !rejected.is_some_and(|first| {
                    self.are_siblings(first, entry) && first.view.spec.qos == entry.view.spec.qos
                });
            for _ in 0..if is_tried { entry.view.tasks_startable.min(TASKS_MAX) } else { 0 } {
                rejected = self.jobs[entry.job].array().map(|_| entry).or(rejected);
                if !self.book(entry, bookings.get_or_insert_with(|| self.without_bookings())) {
                    break;
                }
                rejected = None;
            }
            self.share_reason(entry, rejected);
        }
    }

    fn without_bookings(&self) -> Bookings {
        let snapshot = self.pass.snapshot;
        let ends = snapshot
            .leaves
            .iter()
            .map(|it| it.at)
            .filter(|at| *at <= snapshot.now + BACKFILL_WINDOW);
        let future = |at: Time| {
            let mut nodes = self.pass.nodes.clone();
            for release in snapshot.leaves.iter().filter(|it| it.at <= at) {
                let node = &mut nodes[release.node];
                node.give_back_cpus(release.cpus, release.shared);
                node.memory_used_mb = node.memory_used_mb.saturating_sub(release.memory_mb);
                node.gres_used
                    .iter_mut()
                    .zip(&release.gres)
                    .for_each(|(used, less)| *used = used.saturating_sub(*less));
                node.jobs = node.jobs.saturating_sub(1);
                if node.jobs == 0 {
                    node.vacate();
                }
            }
            (at, nodes)
        };
        Bookings { list: Vec::new(), futures: first_and_last(ends.collect()).map(future).collect() }
    }

    /// Plans one start, and returns whether it holds.
    fn book(&mut self, entry: &Entry<'_>, bookings: &mut Bookings) -> bool {
        let (spec, now) = (&entry.view.spec, self.pass.snapshot.now);
        if self.pass.licenses.choose(spec).is_none() || !self.meets_node_limits(entry) {
            return false;
        }
        let reserves = self.cluster.may_reserve(spec, &entry.partition.conf.name, u32::MAX);
        let shortest = spec
            .time_min
            .filter(|_| spec.deadline.is_none())
            .map(Limit::Max)
            .or(self.own_time_limit(entry));
        let is_standby = !reserves && self.cluster.settings().preemption.mode.is_some();
        let time_limit = if is_standby { Some(Limit::Max(1)) } else { shortest };
        let run =
            length(entry.duration(time_limit).min(entry.partition.conf.time_max), Limit::Max(0));
        let Some((start, placed, available)) =
            self.earliest_start(entry, entry.duration(shortest), run, bookings)
        else {
            return false;
        };
        self.jobs[entry.job].cpus = Some(cpus(&placed));
        if start == VACANT
            || start == now
                && matches!(
                    self.select(entry, time_limit, &available),
                    Failure::Limit | Failure::Reservation
                )
        {
            return false;
        }
        if !self.meets_tres_limits(entry, time_limit, count(&placed), &[]) || !reserves {
            return false;
        }
        if !spec.requests.is_attracted() {
            bookings.list.push((start, start + run, placed.iter().map(|(at, _)| *at).collect()));
        }
        true
    }

    /// The start, which is [`VACANT`] beyond the window; the nodes; and those that had no booking.
    fn earliest_start(
        &self,
        entry: &Entry<'_>,
        duration: Limit,
        run: Span,
        bookings: &Bookings,
    ) -> Option<(Time, Placed, Vec<bool>)> {
        let (pass, snapshot) = (self.pass, self.pass.snapshot);
        let filter = ReservationFilter::new(snapshot, &entry.view.spec, duration);
        // A reservation that has not begun rules its jobs out.
        filter.bounds(snapshot.now).ok()?;
        let ends = bookings
            .list
            .iter()
            .map(|it| it.1)
            .chain(bookings.futures.iter().map(|it| it.0))
            .chain(snapshot.reservations.iter().map(|it| it.end));
        let later = ends.filter(|at| {
            entry.may_delay && snapshot.now < *at && *at <= snapshot.now + BACKFILL_WINDOW
        });
        let mut beyond = None;
        for start in first_and_last(later.chain([snapshot.now]).collect()) {
            let Ok(bounds) = filter.bounds(start) else { continue };
            let mut available = self.in_service();
            let overlapping = bookings
                .list
                .iter()
                .filter(|(from, until, _)| *until > start && *from <= start + run);
            overlapping.flat_map(|it| &it.2).for_each(|at| available[*at] = false);
            let allowed = Vec::from_iter(
                entry
                    .partition
                    .nodes
                    .iter()
                    .copied()
                    .filter(|at| available[*at] && bounds.allow(&pass.nodes[*at].name)),
            );
            let on = |at: Time, nodes: &[NodeView]| {
                place(
                    &pass.fenced(
                        std::slice::from_ref(&entry.demand),
                        entry.partition,
                        &bounds,
                        Some(at),
                    )[0],
                    nodes,
                    &allowed,
                )
            };
            let placed = match bookings.futures.iter().rfind(|(at, _)| *at <= start) {
                Some((_, nodes)) => on(start, nodes),
                None => self.place_now(entry, &bounds, &allowed),
            };
            if let Some(placed) = placed {
                return Some((start, placed, available));
            }
            if entry.may_delay && beyond.is_none() {
                beyond =
                    on(VACANT, pass.vacant.of(snapshot)).map(|placed| (VACANT, placed, available));
            }
        }
        beyond
    }
}
