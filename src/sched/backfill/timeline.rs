//! Usage of all nodes over time: running jobs until their limits, plus backfill bookings.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use flurm_base::{Span, Time, work};
use flurm_model::Limit;
use flurm_model::shape::allocation::MemoryNeed;

use crate::backfill::profile::{Counts, Profile, Use};
use crate::pass::budget::Effort;
use crate::select::demand::Demand;
use crate::select::place::{Share, place};
use crate::select::reservations::ReservationFilter;
use crate::{ExpectedRelease, NodeView, Snapshot};

/// Assumed duration of an unlimited job; beyond every booking.
pub(super) const UNLIMITED: Span = Span::secs(100 * 365 * 24 * 3600);

/// Nodes that a scan of the timeline's arrays visits in the time of one operation.
const SCANNED_PER_OPERATION: usize = 32;

/// Per-node placements with their node indices.
pub(crate) type Placed = Vec<(usize, Share)>;

/// Assumed duration of a job: its time limit plus a finite `OverTimeLimit`.
pub(crate) fn length(limit: Limit, over: Limit) -> Span {
    match limit {
        Limit::Max(minutes) => Span::secs((u64::from(minutes) + u64::from(over.or(0))) * 60),
        Limit::Unlimited => UNLIMITED,
    }
}

/// A job's user, and whether the job excludes other users.
pub(crate) type User = (u64, bool);

/// Resources set aside for a job during an interval.
#[derive(Clone, Debug)]
pub(crate) struct Booking {
    pub(crate) from: Time,
    until: Time,
    pub(crate) placed: Placed,
}

/// Usage profiles of all nodes.
#[derive(Clone, Default)]
pub(crate) struct Timeline {
    now: Time,
    profiles: Vec<Profile>,
    /// The free CPUs of all nodes now, and by how many they change at each time.
    total: BTreeMap<Time, i64>,
    /// Nodes whose usage changes at each time.
    changes: BTreeMap<Time, Vec<usize>>,
    /// Future bookings per node. Only on such nodes can usage exceed its current value.
    booked: Vec<u32>,
    /// Time until which each node has no free CPU. A separate array for cache locality.
    full_until: Vec<Time>,
    /// See [`Self::open_until`].
    open_until: Vec<Time>,
    /// The interval in which each node was last found full, which spares reading its profile.
    full_spans: Vec<(Time, Time)>,
    /// Current node state. During `place_now`, booked nodes temporarily show their peak usage.
    present: Vec<NodeView>,
    /// Scratch node state for the window last examined.
    window: Vec<NodeView>,
}

fn part_of(node: &NodeView, placement: &Share) -> Use {
    let cpus = node.cpus_blocked(placement.cpus, placement.cores);
    let counts = Counts {
        cpus,
        apart: if placement.shared { 0 } else { cpus },
        memory_mb: placement.memory_mb,
        jobs: 1,
        alone: u32::from(placement.whole_node),
    };
    Use { counts, gres: node.gres_counts(&placement.gres) }
}

/// The usage that a placement adds to each node, including those that it closes.
fn parts_of(nodes: &[NodeView], placed: &Placed) -> Vec<(usize, Use)> {
    let closing =
        Use { counts: Counts { jobs: 1, alone: 1, ..Counts::default() }, gres: Vec::new() };
    let closed =
        placed.iter().flat_map(|(_, share)| &share.closes).map(|at| (*at, closing.clone()));
    placed.iter().map(|(at, share)| (*at, part_of(&nodes[*at], share))).chain(closed).collect()
}

fn released_by(leave: &ExpectedRelease) -> Use {
    let counts = Counts {
        cpus: leave.cpus,
        apart: if leave.shared { 0 } else { leave.cpus },
        memory_mb: leave.memory_mb,
        jobs: 1,
        alone: u32::from(leave.whole_node),
    };
    Use { counts, gres: leave.gres.clone() }
}

fn now_on(node: &NodeView) -> Use {
    let counts = Counts {
        cpus: node.cpus_used,
        apart: node.cpus_alone,
        memory_mb: node.memory_used_mb,
        jobs: node.jobs,
        alone: u32::from(node.whole_node_taken),
    };
    Use { counts, gres: node.gres_used.clone() }
}

fn show(node: &mut NodeView, taken: Use) {
    show_counts(node, taken.counts);
    node.gres_used = taken.gres;
}

fn show_counts(node: &mut NodeView, taken: Counts) {
    node.cpus_used = taken.cpus;
    node.cpus_alone = taken.apart;
    node.memory_used_mb = taken.memory_mb;
    node.jobs = taken.jobs;
    node.whole_node_taken = taken.alone > 0;
}

impl Timeline {
    /// Makes this the timeline of the running jobs. `ends` has the time of each of the snapshot's
    /// releases. Unless it is new, it must have had the same nodes, whose memory it then reuses.
    pub(crate) fn reset(&mut self, snapshot: &Snapshot, ends: &[Time]) {
        let (now, nodes) = (snapshot.now, &snapshot.nodes);
        if self.present.is_empty() {
            // Future usage is tracked by count only.
            self.window =
                nodes.iter().map(|node| NodeView { room: None, ..node.clone() }).collect();
            self.present = nodes.clone();
            self.profiles = vec![Profile::default(); nodes.len()];
        }
        for (at, node) in nodes.iter().enumerate() {
            self.profiles[at].reset(now, now_on(node));
            for copy in [&mut self.present[at], &mut self.window[at]] {
                show(copy, now_on(node));
                (copy.tenants, copy.usable, copy.weight) = (node.tenants, node.usable, node.weight);
            }
        }
        // In the order of time, each release appends a step to its profile.
        let mut leaves = Vec::from_iter(ends.iter().copied().zip(&snapshot.leaves));
        leaves.sort_by_key(|(end, _)| *end);
        for (end, leave) in &leaves {
            self.profiles[leave.node].leave(*end, &released_by(leave));
        }
        let together = leaves.chunk_by(|one, other| one.0 == other.0);
        let freed = |all: &[(Time, &ExpectedRelease)]| {
            (all[0].0, all.iter().map(|(_, leave)| i64::from(leave.cpus)).sum())
        };
        self.total = together.clone().map(freed).collect();
        let free =
            |node: &NodeView| i64::from(node.cpus + node.cpus_kept) - i64::from(node.cpus_used);
        *self.total.entry(now).or_default() += nodes.iter().map(free).sum::<i64>();
        self.changes =
            together.map(|all| (all[0].0, all.iter().map(|it| it.1.node).collect())).collect();
        // Reservation boundaries are candidate start times.
        for reservation in &snapshot.reservations {
            for time in [reservation.start, reservation.end] {
                self.changes.entry(time.max(now)).or_default();
            }
        }
        self.now = now;
        self.booked = vec![0; nodes.len()];
        self.full_spans = vec![(now, now); nodes.len()];
        self.full_until.resize(nodes.len(), now);
        self.open_until.resize(nodes.len(), now);
        (0..nodes.len()).for_each(|at| self.note_full(at));
    }

    /// Keeps the resources of a release that was expected at `end` until its own time.
    pub(crate) fn postpone(&mut self, leave: &ExpectedRelease, end: Time) {
        self.profiles[leave.node].take(end, leave.at, &released_by(leave));
        self.note_full(leave.node);
        self.changes.entry(leave.at).or_default().push(leave.node);
    }

    fn note_full(&mut self, node: usize) {
        self.full_until[node] = self.profiles[node].full_until(self.present[node].cpus);
        self.open_until[node] = self.profiles[node].first_taken(self.present[node].cpus);
    }

    /// Books `placed` for `length`, starting at `from`.
    pub(crate) fn book(&mut self, from: Time, length: Span, placed: Placed, user: User) -> Booking {
        let until = from + length;
        let parts = parts_of(&self.present, &placed);
        work::count(2 * parts.len());
        for (at, part) in &parts {
            self.profiles[*at].take(from, until, part);
            self.note_full(*at);
            self.booked[*at] += u32::from(from > self.now);
            if from <= self.now {
                let tenants = self.present[*at].tenants.with(user.0, user.1);
                self.present[*at].tenants = tenants;
                self.window[*at].tenants = tenants;
                self.scan_present(&[*at]);
            }
        }
        self.count_total(from, until, &parts, -1);
        let places = || parts.iter().map(|(at, _)| *at);
        for time in [from, until] {
            self.changes.entry(time).or_default().extend(places());
        }
        Booking { from, until, placed }
    }

    /// Cancels a booking. If it started now, its user still counts as a tenant of the nodes.
    pub(crate) fn unbook(&mut self, booking: &Booking) {
        let parts = parts_of(&self.present, &booking.placed);
        self.count_total(booking.from, booking.until, &parts, 1);
        for (at, part) in &parts {
            self.profiles[*at].give(booking.from, booking.until, part);
            self.full_spans[*at] = (self.now, self.now);
            self.note_full(*at);
            if booking.from > self.now {
                self.booked[*at] -= 1;
            } else {
                self.scan_present(&[*at]);
            }
        }
    }

    fn count_total(&mut self, from: Time, until: Time, parts: &[(usize, Use)], sign: i64) {
        let cpus = sign * parts.iter().map(|(_, part)| i64::from(part.counts.cpus)).sum::<i64>();
        *self.total.entry(from).or_default() += cpus;
        *self.total.entry(until).or_default() -= cpus;
    }

    /// A lower bound on the time from which all nodes together have `cpus` free for `length`.
    pub(crate) fn first_gap(&self, cpus: u64, length: Span) -> Time {
        let (mut free, mut gap) = (0, None);
        for (time, change) in &self.total {
            if gap.is_some_and(|start| start + length <= *time) {
                break;
            }
            free += change;
            gap = u64::try_from(free).is_ok_and(|free| free >= cpus).then(|| gap.unwrap_or(*time));
        }
        gap.unwrap_or(self.now)
    }

    /// Whether the node has a future booking.
    pub(crate) fn is_booked(&self, node: usize) -> bool {
        self.booked[node] > 0
    }

    /// When bookings first leave a node no CPU.
    pub(crate) fn open_until(&self, node: usize) -> Time {
        self.open_until[node]
    }

    /// Finds an immediate placement for `length` that disturbs no booking. `candidates` are usable
    /// nodes by ascending weight; `nodes` is the current state.
    pub(crate) fn place_now(
        &mut self,
        demand: &Demand,
        nodes: &[NodeView],
        candidates: &[usize],
        length: Span,
    ) -> Option<Placed> {
        let until = self.now + length;
        let planned: Vec<usize> =
            candidates.iter().filter(|at| self.booked[**at] > 0).copied().collect();
        work::count(planned.len() + candidates.len() / SCANNED_PER_OPERATION);
        for at in &planned {
            show(&mut self.present[*at], self.profiles[*at].over(self.now, until));
        }
        for at in candidates {
            let (shown, room) = (&mut self.present[*at].room, &nodes[*at].room);
            if shown.as_ref().map(Arc::as_ptr) != room.as_ref().map(Arc::as_ptr) {
                shown.clone_from(room);
            }
        }
        let placed = place(demand, &self.present, candidates);
        self.scan_present(&planned);
        placed
    }

    fn scan_present(&mut self, nodes: &[usize]) {
        for at in nodes {
            show(&mut self.present[*at], self.profiles[*at].over(self.now, self.now));
        }
    }

    /// Finds a placement at `from` that takes, among equal weights, nodes that are in use now.
    pub(crate) fn place_on_busy_nodes(
        &mut self,
        demand: &Demand,
        members: &[usize],
        length: Span,
        from: Time,
        gate: &ReservationFilter<'_>,
    ) -> Option<Placed> {
        let preference = |at: &usize| (self.present[*at].weight, self.present[*at].jobs == 0);
        let mut ordered = members.to_vec();
        ordered.sort_by_key(preference);
        for (weight, equal) in (0..).zip(ordered.chunk_by(|a, b| preference(a) == preference(b))) {
            equal.iter().for_each(|at| self.window[*at].weight = weight);
        }
        let found = self.earliest(demand, &ordered, length, from, gate);
        members.iter().for_each(|at| self.window[*at].weight = self.present[*at].weight);
        found.filter(|(start, _)| *start == from).map(|(_, placed)| placed)
    }

    /// Number of nodes in `placed` that have no job now.
    pub(crate) fn idle_count(&self, placed: &Placed) -> usize {
        placed.iter().filter(|(at, _)| self.present[*at].jobs == 0).count()
    }

    /// When something changes next.
    pub(crate) fn change_after(&self, at: Time) -> Option<Time> {
        self.changes.range((Excluded(at), Unbounded)).next().map(|(time, _)| *time)
    }

    /// Finds the earliest start at or after `from`, and its placement, such that the job fits for
    /// all of `length`. Returns `None` if it never fits.
    pub(crate) fn earliest(
        &mut self,
        demand: &Demand,
        members: &[usize],
        length: Span,
        from: Time,
        gate: &ReservationFilter<'_>,
    ) -> Option<(Time, Placed)> {
        let suits = |at: &&usize| demand.suits(&self.present[**at]);
        let eligible: Cow<'_, [usize]> = match demand.filters_nodes() {
            true => members.iter().filter(suits).copied().collect(),
            false => Cow::Borrowed(members),
        };
        let effort = Effort::begin();
        work::count(members.len() / if demand.filters_nodes() { 4 } else { SCANNED_PER_OPERATION });
        let mut rooms = Capacities::new(self.profiles.len(), demand);
        let (profiles, full_until) = (&self.profiles, &self.full_until);
        let mut search = WindowSearch {
            demand,
            length,
            profiles,
            full_until,
            full_spans: &mut self.full_spans,
            window: &mut self.window,
        };
        for at in eligible.iter() {
            rooms.is_member[*at] = true;
            search.measure(*at, from, &mut rooms);
        }
        // Steps that leave the window at its front, and those that come into it at its end.
        let mut gone = self.changes.range((Excluded(from), Unbounded));
        let mut coming = self.changes.range((Included(from + length), Unbounded)).peekable();
        // A costly search tries ever fewer times, and always the last.
        let (mut at, mut stride, mut untried) = (from, 1, 0);
        loop {
            work::tick();
            let next = gone.next().filter(|(next, _)| **next < self.now + UNLIMITED);
            let is_new = std::mem::take(&mut rooms.grew) || gate.opens_at(at);
            untried += usize::from(is_new && rooms.may_suffice(demand));
            if untried >= stride || untried > 0 && next.is_none() {
                if let Some(placed) = search.place(&eligible, &rooms, gate, at) {
                    return Some((at, placed));
                }
                (untried, stride) = (0, if effort.exceeds(1) { 4 * stride } else { 1 });
            }
            let (next, left) = next?;
            at = *next;
            search.measure_all(left, at, &mut rooms);
            while let Some((_, come)) = coming.next_if(|(time, _)| **time < at + length) {
                search.measure_all(come, at, &mut rooms);
            }
        }
    }
}

/// Sliding-window search for one job.
struct WindowSearch<'t> {
    demand: &'t Demand,
    length: Span,
    profiles: &'t [Profile],
    full_until: &'t [Time],
    full_spans: &'t mut [(Time, Time)],
    window: &'t mut [NodeView],
}

impl WindowSearch<'_> {
    /// Tries a placement in the current window, if reservations allow a start at `at`.
    fn place(
        &self,
        eligible: &[usize],
        rooms: &Capacities,
        gate: &ReservationFilter<'_>,
        at: Time,
    ) -> Option<Placed> {
        work::count(eligible.len() / SCANNED_PER_OPERATION);
        let bounds = gate.bounds(at).ok()?;
        let allows = |node: &usize| bounds.is_open() || bounds.allow(&self.window[*node].name);
        let open = eligible.iter().copied().filter(|node| rooms.cpus[*node] > 0);
        let open: Vec<usize> = open.filter(allows).collect();
        match bounds.has_parts() {
            true => place(
                &self.demand.fenced(&gate.availability(&bounds, at).into()),
                self.window,
                &open,
            ),
            false => place(self.demand, self.window, &open),
        }
    }

    fn measure_all(&mut self, nodes: &[usize], from: Time, rooms: &mut Capacities) {
        work::count(nodes.len() / SCANNED_PER_OPERATION);
        for node in nodes {
            if rooms.is_member[*node] {
                self.measure(*node, from, rooms);
            }
        }
    }

    /// Computes a node's capacity for the window that starts at `from`.
    #[inline(always)]
    fn measure(&mut self, node: usize, from: Time, rooms: &mut Capacities) {
        // Fast path: most nodes of a busy cluster are full at some point of the window.
        let overlaps = |(begin, end): (Time, Time)| from < end && begin < from + self.length;
        if self.demand.rows > 1
            || !(from < self.full_until[node] || overlaps(self.full_spans[node]))
        {
            self.measure_profile(node, from, rooms);
        } else if rooms.cpus[node] > 0 {
            rooms.put(node, 0, 0);
        }
    }

    #[inline(never)]
    fn measure_profile(&mut self, node: usize, from: Time, rooms: &mut Capacities) {
        work::tick();
        let alone = self.demand.rows < 2;
        let (profile, view) = (&self.profiles[node], &mut self.window[node]);
        let until = from + self.length;
        let full = if alone { view.cpus } else { u32::MAX };
        let Some(taken) = profile.counts_over(from, until, full) else {
            self.full_spans[node] = profile.full_span(from, full);
            return rooms.put(node, 0, 0);
        };
        show_counts(view, taken);
        if view.gres.is_some() {
            view.gres_used = profile.gres_over(from, until);
        }
        let (demand, cpus) = (self.demand, self.demand.cpus_on(view));
        let offered = demand.needs.gres.iter().map(|request| demand.gres_offered(view, request));
        rooms.put(node, cpus, if cpus > 0 { offered.fold(0, u64::saturating_add) } else { 0 });
        // Free memory decides how many devices are usable, which the counts do not show.
        rooms.grew |=
            cpus > 0 && (demand.is_particular || demand.needs.memory == MemoryNeed::PerDevice);
    }
}

/// Capacity per node in the current window; a cheap filter before node selection.
struct Capacities {
    is_member: Vec<bool>,
    cpus: Vec<u32>,
    total: u64,
    /// Free units of all requested GRES; empty for a job without any.
    gres: Vec<u64>,
    gres_total: u128,
    open: u32,
    /// A node's capacity grew since the last placement attempt.
    grew: bool,
}

impl Capacities {
    fn new(nodes: usize, demand: &Demand) -> Self {
        let (is_member, cpus) = (vec![false; nodes], vec![0; nodes]);
        let gres = vec![0; if demand.needs.gres.is_empty() { 0 } else { nodes }];
        Self { is_member, cpus, total: 0, gres, gres_total: 0, open: 0, grew: false }
    }

    #[inline]
    fn put(&mut self, node: usize, cpus: u32, gres: u64) {
        let before = std::mem::replace(&mut self.cpus[node], cpus);
        self.total = self.total - u64::from(before) + u64::from(cpus);
        self.open = self.open - u32::from(before > 0) + u32::from(cpus > 0);
        self.grew |= cpus > before;
        if let Some(known) = self.gres.get_mut(node) {
            self.gres_total = self.gres_total - u128::from(*known) + u128::from(gres);
            self.grew |= gres > std::mem::replace(known, gres);
        }
    }

    fn may_suffice(&self, demand: &Demand) -> bool {
        let gres = demand.needs.gres.iter().map(|request| u128::from(request.per_job));
        self.open >= demand.nodes_min
            && self.total >= demand.needs.cpus
            && self.gres_total >= gres.sum()
    }
}
