//! Placement and backfill by exhaustive search: a job may start only if it delays the expected start
//! of no job ahead of it (Slurm's "Scheduling Configuration Guide").

use super::job_state::SUSPENDED;
use super::{Entry, Holder, MINUTE, NEVER, Queue, Truth, node_state};
use crate::site::Amount;
use crate::world::{Nanos, SECOND};

/// Start times this close count as equal: Slurm keeps times in seconds.
const TOLERANCE: Nanos = 2 * SECOND;
/// Starts later than this need not be planned (`bf_window`), but may be.
const WINDOW: Nanos = 24 * 60 * MINUTE;

#[derive(Clone, Copy)]
struct Booking {
    node: usize,
    from: Nanos,
    to: Nanos,
    amount: Amount,
}

/// The use of the nodes over time.
#[derive(Clone)]
pub(crate) struct Plan<'q> {
    queue: &'q Queue<'q>,
    bookings: Vec<Booking>,
}

/// All ways to choose the nodes of `entry` among `nodes`.
fn selections<'a>(
    entry: &'a Entry<'_>,
    nodes: &'a [usize],
) -> impl Iterator<Item = Vec<usize>> + 'a {
    let request = entry.request;
    (0_u32..1 << nodes.len())
        .filter(|mask| mask.count_ones() as usize == request.nodes)
        .map(|mask| {
            (0..nodes.len()).filter(|bit| mask >> bit & 1 == 1).map(|bit| nodes[bit]).collect()
        })
        .filter(|chosen: &Vec<usize>| request.required.iter().all(|node| chosen.contains(node)))
}

impl<'q> Plan<'q> {
    /// The plan with those holders for which `stays` is true.
    pub(crate) fn new(queue: &'q Queue<'q>, stays: impl Fn(&Holder<'_>) -> bool) -> Self {
        let empty = Self { queue, bookings: Vec::new() };
        queue.holders.iter().filter(|holder| stays(holder)).fold(empty, Self::with)
    }

    fn with(mut self, holder: &Holder<'_>) -> Self {
        for share in holder.status.shares.iter().filter(|share| !share.is_freed) {
            let cpus = if holder.status.base() == SUSPENDED { 0 } else { share.cpus };
            let amount = [cpus, share.memory_mib, share.gpus];
            self.bookings.push(Booking { node: share.node, from: 0, to: holder.until, amount });
        }
        self
    }

    pub(crate) fn has_room(&self, node: usize, amount: Amount, from: Nanos, to: Nanos) -> bool {
        let here = || self.bookings.iter().filter(|it| it.node == node);
        let size = self.queue.model.site.nodes[node].size;
        let mut peaks = here().map(|it| it.from).filter(|at| from < *at && *at < to).chain([from]);
        peaks.all(|at| {
            let live = || here().filter(|it| it.from <= at && at < it.to);
            (0..3).all(|tres| {
                live().map(|it| it.amount[tres]).sum::<u64>() + amount[tres] <= size[tres]
            })
        })
    }

    /// The nodes on which `entry` could run from `from`, for `length`.
    fn candidates(&self, entry: &Entry<'_>, from: Nanos, length: Nanos) -> Vec<usize> {
        let (queue, request, to) = (self.queue, entry.request, from + length);
        let fits = |node: &usize| {
            let is_allowed =
                queue.reservations.iter().all(|it| match it.name == request.reservation() {
                    true => it.overlaps(*node, from, from + 1),
                    false => !it.overlaps(*node, from, to),
                });
            let amount = request.allocated_on(&queue.model.site.nodes[*node]);
            // Orphans are expected to end at any moment.
            let ignored = if queue.now < from { node_state::HAS_ORPHANS } else { 0 };
            is_allowed
                && node_state::is_in_service(queue.nodes[*node] & !ignored)
                && request.suitable.contains(node)
                && self.has_room(*node, amount, from, to)
        };
        entry.partition.nodes.iter().copied().filter(fits).collect()
    }

    /// All sets of nodes on which `entry` could start at `from`.
    pub(crate) fn placements(&self, entry: &Entry<'_>, from: Nanos) -> Vec<Vec<usize>> {
        selections(entry, &self.candidates(entry, from, entry.length)).collect()
    }

    /// The times at which something becomes free, in order.
    fn times(&self) -> Vec<Nanos> {
        let now = self.queue.now;
        let reserved = self.queue.reservations.iter().flat_map(|it| [it.start, it.end]);
        let mut times: Vec<Nanos> = self.bookings.iter().map(|it| it.to).chain(reserved).collect();
        times.retain(|at| now < *at && *at < NEVER);
        times.push(now);
        if self.queue.nodes.iter().any(|state| state & node_state::HAS_ORPHANS != 0) {
            times.push(now + SECOND);
        }
        times.sort_unstable();
        times.dedup();
        times
    }

    fn earliest(&self, entry: &Entry<'_>, length: Nanos) -> Option<Nanos> {
        let fits =
            |at: &Nanos| selections(entry, &self.candidates(entry, *at, length)).next().is_some();
        self.times().into_iter().take_while(|at| *at < self.queue.now + WINDOW).find(fits)
    }

    /// Whether the jobs `ahead` can be booked in turn, each at its earliest time, so that `started`
    /// is in the way of none. A booking may take whole nodes, as Slurm's do.
    pub(crate) fn admits(&self, started: &Holder<'_>, ahead: &[&Entry<'_>]) -> bool {
        let Some((first, rest)) = ahead.split_first() else { return true };
        let latest = self.earliest(first, first.length + TOLERANCE);
        if (latest.is_none() || !self.queue.must_be_booked(first)) && self.admits(started, rest) {
            return true;
        }
        // A job with several partitions needs only one booking.
        let others: Vec<&Entry<'_>> = rest
            .iter()
            .copied()
            .filter(|it| (it.job, it.task) != (first.job, first.task))
            .collect();
        let beside = self.clone().with(started);
        let times =
            beside.times().into_iter().filter(|at| *at <= latest.unwrap_or(NEVER) + TOLERANCE);
        let length = first.length - TOLERANCE.min(first.length);
        times.into_iter().any(|from| {
            selections(first, &beside.candidates(first, from, length)).any(|nodes| {
                [false, true].into_iter().any(|is_whole| {
                    let mut plan = self.clone();
                    plan.bookings.extend(nodes.iter().map(|&node| {
                        let facts = &self.queue.model.site.nodes[node];
                        let amount =
                            if is_whole { facts.size } else { first.request.allocated_on(facts) };
                        Booking { node, from, to: from + first.length, amount }
                    }));
                    plan.admits(started, rest)
                        || others.len() < rest.len() && plan.admits(started, &others)
                })
            })
        })
    }
}

impl Queue<'_> {
    /// Whether a license or a limit stops `entry`. Jobs that start or complete may or may not count.
    pub(crate) fn is_limited(&self, entry: &Entry<'_>) -> Truth {
        let exceeds = |counts: &dyn Fn(&&Holder<'_>) -> bool| {
            let holders: Vec<_> = self.holders.iter().filter(counts).collect();
            self.model.exceeded_limit(entry, &holders).is_some()
        };
        Truth::of(
            exceeds(&|_| true) || self.may_lose_licenses(entry),
            exceeds(&|it| it.status.is_active() && !self.just_started.contains(&it.job)),
        )
    }

    /// Whether a job ahead of `entry` may keep licenses while preempted jobs release its nodes.
    fn may_lose_licenses(&self, entry: &Entry<'_>) -> bool {
        let is_rival = |it: &Entry<'_>| {
            (it.job, it.task) != (entry.job, entry.task)
                && !it.request.licenses.is_empty()
                && !entry.is_certainly_ahead_of(it)
        };
        !entry.request.licenses.is_empty()
            && !self.model.site.options.text("PreemptType").is_empty()
            && self.has_leaving_job()
            && self.entries.iter().any(is_rival)
    }

    fn has_leaving_job(&self) -> bool {
        self.holders.iter().any(|it| it.status.grace_end.is_some() || !it.status.is_active())
    }

    /// Whether `entry` waits for nothing but busy nodes, so that later jobs must give way.
    pub(crate) fn must_be_booked(&self, entry: &Entry<'_>) -> bool {
        let request = entry.request;
        let is_first_task = entry.task == entry.status.tasks.first().copied();
        entry.eligible == Truth::Yes
            && self.is_limited(entry) == Truth::No
            && request.deadline.is_none()
            && (is_first_task || request.throttle.is_none())
            && !Plan::new(self, |_| false).placements(entry, self.now).is_empty()
    }

    /// The nodes on which `entry` could start now, if need be by preemption, however the jobs ahead
    /// of it are booked.
    pub(crate) fn open_placement(&self, entry: &Entry<'_>) -> Option<Vec<usize>> {
        let (model, length) = (self.model, entry.length + TOLERANCE);
        (entry.eligible == Truth::Yes && self.is_limited(entry) == Truth::No).then_some(())?;
        let is_victim = |of: &Entry<'_>, it: &Holder<'_>| model.may_preempt(of, it);
        let is_leaving = self.has_leaving_job();
        let mut free = Plan::new(self, |_| true).candidates(entry, self.now, length);
        let mut freeable = Plan::new(self, |it| is_leaving || !is_victim(entry, it))
            .candidates(entry, self.now, length);
        for other in self.entries.iter().filter(|other| !entry.is_certainly_ahead_of(other)) {
            if free.len().max(freeable.len()) < entry.request.nodes {
                return None;
            }
            // Only node selection finds that an exclusive job exceeds a limit.
            let is_stopped = self.is_limited(other) == Truth::Yes && !other.request.is_exclusive();
            if std::ptr::eq(other, entry) || is_stopped && model.site.backfills() {
                continue;
            }
            let shortest =
                other.request.time_min().map_or(other.length, |minutes| minutes * MINUTE);
            let start = Plan::new(self, |it| !is_victim(other, it))
                .earliest(other, shortest.saturating_sub(TOLERANCE));
            let can_run = || Plan::new(self, |_| false).earliest(other, MINUTE).is_some();
            let is_in_time = start.map_or_else(|| !can_run(), |start| self.now + length <= start);
            if !is_in_time || !model.site.backfills() {
                free.retain(|node| !other.partition.nodes.contains(node));
            }
            freeable.retain(|node| !other.partition.nodes.contains(node));
        }
        let is_clean = |nodes: &Vec<usize>| {
            nodes.iter().all(|it| self.nodes[*it] & node_state::COMPLETING == 0)
        };
        selections(entry, &free).chain(selections(entry, &freeable)).find(is_clean)
    }
}
