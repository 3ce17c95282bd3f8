//! All nodes over time: what runs until its limit, and what is planned ahead.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use flurm_base::{Span, Time};
use flurm_model::{Limit, Placement};

use crate::backfill::profile::{Counts, Profile, Use};
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::reservations::Gate;
use crate::{NodeView, Snapshot};

/// As long as a job without a limit is taken to run: past every plan.
const UNLIMITED: Span = Span::secs(100 * 365 * 24 * 3600);

/// Parts of nodes, each with its node's position.
pub(crate) type Placed = Vec<(usize, Placement)>;

/// How long a job is taken to run.
pub(crate) fn length(limit: Limit, over: Limit) -> Span {
    match (limit, over) {
        (Limit::Max(minutes), Limit::Max(over)) => {
            Span::secs((u64::from(minutes) + u64::from(over)) * 60)
        }
        (Limit::Unlimited, _) | (_, Limit::Unlimited) => UNLIMITED,
    }
}

/// A job's user, and whether the job keeps others off.
pub(crate) type User = (u64, bool);

/// A part of the future that belongs to a job.
#[derive(Clone, Debug)]
pub(crate) struct Booking {
    pub(crate) from: Time,
    until: Time,
    pub(crate) placed: Placed,
}

/// What is taken when.
#[derive(Clone)]
pub(crate) struct Timeline {
    now: Time,
    profiles: Vec<Profile>,
    /// When something changes, and where.
    changes: BTreeMap<Time, Vec<usize>>,
    /// Bookings of each node that do not begin now: only there less may be free later than now.
    booked: Vec<u32>,
    /// Until when each node has no CPU left. Beside the nodes themselves it is small enough to be at hand.
    full_until: Vec<Time>,
    /// The nodes as they are now; where something is planned for later, what that leaves while a place is
    /// looked for.
    present: Vec<NodeView>,
    /// The nodes as they were during the window that was looked at last.
    window: Vec<NodeView>,
}

fn part_of(node: &NodeView, placement: &Placement) -> Use {
    let counts = Counts {
        cpus: placement.cpus,
        apart: if placement.shared { 0 } else { placement.cpus },
        memory_mb: placement.memory_mb,
        jobs: 1,
        alone: u32::from(placement.whole_node),
    };
    Use { counts, gres: node.gres_counts(&placement.gres) }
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
    // Of the future only numbers are known.
    node.room = None;
}

impl Timeline {
    /// What runs and leaves, before anything is planned.
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        let now = snapshot.now;
        let nodes = &snapshot.nodes;
        let mut profiles: Vec<Profile> =
            nodes.iter().map(|node| Profile::new(now, now_on(node))).collect();
        let mut changes: BTreeMap<Time, Vec<usize>> = BTreeMap::new();
        for leave in &snapshot.leaves {
            let counts = Counts {
                cpus: leave.cpus,
                apart: if leave.shared { 0 } else { leave.cpus },
                memory_mb: leave.memory_mb,
                jobs: 1,
                alone: u32::from(leave.whole_node),
            };
            let part = Use { counts, gres: leave.gres.clone() };
            profiles[leave.node].leave(leave.at, &part);
            changes.entry(leave.at).or_default().push(leave.node);
        }
        // Where reservations end there is something to be had.
        for reservation in &snapshot.reservations {
            for time in [reservation.start, reservation.end] {
                changes.entry(time.max(now)).or_default();
            }
        }
        let booked = vec![0; nodes.len()];
        let (present, window) = (nodes.clone(), nodes.clone());
        let full_until = vec![now; nodes.len()];
        let mut timeline = Self { now, profiles, changes, booked, full_until, present, window };
        (0..nodes.len()).for_each(|at| timeline.note_full(at));
        timeline
    }

    fn note_full(&mut self, node: usize) {
        self.full_until[node] = self.profiles[node].full_until(self.present[node].cpus);
    }

    /// Takes parts of nodes for a job, from a time on.
    pub(crate) fn book(&mut self, from: Time, length: Span, placed: Placed, user: User) -> Booking {
        let until = from + length;
        for (at, placement) in &placed {
            let part = part_of(&self.present[*at], placement);
            self.profiles[*at].take(from, until, &part);
            self.note_full(*at);
            self.booked[*at] += u32::from(from > self.now);
            if from <= self.now {
                let tenants = self.present[*at].tenants.with(user.0, user.1);
                self.present[*at].tenants = tenants;
                self.window[*at].tenants = tenants;
                self.look_at_now(&[*at]);
            }
        }
        let places = || placed.iter().map(|(at, _)| *at);
        for time in [from, until] {
            self.changes.entry(time).or_default().extend(places());
        }
        Booking { from, until, placed }
    }

    /// Gives a booking back. Who was to come keeps counting as a tenant where it began now.
    pub(crate) fn unbook(&mut self, booking: &Booking) {
        for (at, placement) in &booking.placed {
            let part = part_of(&self.present[*at], placement);
            self.profiles[*at].give(booking.from, booking.until, &part);
            self.note_full(*at);
            if booking.from > self.now {
                self.booked[*at] -= 1;
            } else {
                self.look_at_now(&[*at]);
            }
        }
    }

    /// Whether something on a node is planned for later.
    pub(crate) fn is_booked(&self, node: usize) -> bool {
        self.booked[node] > 0
    }

    /// A place for a job that begins now and takes so long, beside everything that is planned.
    /// `candidates` are nodes in service, lightest first; `nodes` are they as they are now.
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
        for at in &planned {
            show(&mut self.present[*at], self.profiles[*at].over(self.now, until));
        }
        for at in candidates.iter().filter(|at| nodes[**at].room.is_some()) {
            self.present[*at].room.clone_from(&nodes[*at].room);
        }
        let placed = place(demand, &self.present, candidates);
        self.look_at_now(&planned);
        placed
    }

    fn look_at_now(&mut self, nodes: &[usize]) {
        for at in nodes {
            show(&mut self.present[*at], self.profiles[*at].over(self.now, self.now));
        }
    }

    /// When something changes next.
    pub(crate) fn change_after(&self, at: Time) -> Option<Time> {
        self.changes.range((Excluded(at), Unbounded)).next().map(|(time, _)| *time)
    }

    /// The earliest time, not before `from`, at which a job that takes so long has room from its
    /// start to its end, and where. `None` when there is none, ever.
    pub(crate) fn earliest(
        &mut self,
        demand: &Demand,
        members: &[usize],
        length: Span,
        from: Time,
        gate: &Gate<'_>,
    ) -> Option<(Time, Placed)> {
        let suits = |at: &&usize| demand.suits(&self.present[**at]);
        let suiting: Cow<'_, [usize]> = match demand.is_choosy() {
            true => members.iter().filter(suits).copied().collect(),
            false => Cow::Borrowed(members),
        };
        let mut rooms = Rooms::new(self.profiles.len());
        let (profiles, full_until) = (&self.profiles, &self.full_until);
        let mut look = Look { demand, length, profiles, full_until, window: &mut self.window };
        for at in suiting.iter() {
            rooms.is_member[*at] = true;
            look.measure(*at, from, &mut rooms);
        }
        // Steps that leave the window at its front, and those that come into it at its end.
        let mut gone = self.changes.range((Excluded(from), Unbounded));
        let mut coming = self.changes.range((Included(from + length), Unbounded)).peekable();
        let mut at = from;
        loop {
            let is_new = std::mem::take(&mut rooms.grew) || gate.opens_at(at);
            if is_new
                && rooms.may_suffice(demand)
                && let Some(placed) = look.place(&suiting, &rooms, gate, at)
            {
                return Some((at, placed));
            }
            let (next, left) = gone.next()?;
            if *next >= self.now + UNLIMITED {
                return None;
            }
            at = *next;
            look.measure_all(left, at, &mut rooms);
            while let Some((_, come)) = coming.next_if(|(time, _)| **time < at + length) {
                look.measure_all(come, at, &mut rooms);
            }
        }
    }
}

/// A search for room for one job.
struct Look<'t> {
    demand: &'t Demand,
    length: Span,
    profiles: &'t [Profile],
    full_until: &'t [Time],
    window: &'t mut [NodeView],
}

impl Look<'_> {
    /// A place on the nodes as they were measured, if the job may begin at that time.
    fn place(&self, suiting: &[usize], rooms: &Rooms, gate: &Gate<'_>, at: Time) -> Option<Placed> {
        let bounds = gate.bounds(at).ok()?;
        let allows = |node: &usize| bounds.is_open() || bounds.allow(&self.window[*node].name);
        let open = suiting.iter().copied().filter(|node| rooms.units[*node] > 0);
        let open: Vec<usize> = open.filter(allows).collect();
        match bounds.has_parts() {
            true => {
                place(&self.demand.fenced(&gate.fences(&bounds, at).into()), self.window, &open)
            }
            false => place(self.demand, self.window, &open),
        }
    }

    fn measure_all(&mut self, nodes: &[usize], from: Time, rooms: &mut Rooms) {
        for node in nodes {
            if rooms.is_member[*node] {
                self.measure(*node, from, rooms);
            }
        }
    }

    /// Looks at one node from a time on, for as long as the job takes.
    fn measure(&mut self, node: usize, from: Time, rooms: &mut Rooms) {
        // Most nodes of a busy cluster are full at first, or at some time of the window: no need to look
        // further.
        let alone = self.demand.rows < 2;
        if alone && from < self.full_until[node] {
            return rooms.put(node, 0);
        }
        let (profile, view) = (&self.profiles[node], &mut self.window[node]);
        let until = from + self.length;
        let full = if alone { view.cpus } else { u32::MAX };
        let Some(taken) = profile.counts_over(from, until, full) else {
            return rooms.put(node, 0);
        };
        show_counts(view, taken);
        if view.gres.is_some() {
            view.gres_used = profile.gres_over(from, until);
        }
        rooms.put(node, self.demand.units_on(view));
    }
}

/// How much the nodes could give: enough to tell when a closer look is worth it.
struct Rooms {
    is_member: Vec<bool>,
    units: Vec<u32>,
    total: u64,
    open: u32,
    /// Some node can give more than when a place was last looked for.
    grew: bool,
}

impl Rooms {
    fn new(nodes: usize) -> Self {
        let (is_member, units) = (vec![false; nodes], vec![0; nodes]);
        Self { is_member, units, total: 0, open: 0, grew: false }
    }

    fn put(&mut self, node: usize, units: u32) {
        let before = std::mem::replace(&mut self.units[node], units);
        self.total = self.total - u64::from(before) + u64::from(units);
        self.open = self.open - u32::from(before > 0) + u32::from(units > 0);
        self.grew |= units > before;
    }

    fn may_suffice(&self, demand: &Demand) -> bool {
        self.open >= demand.nodes_min && self.total >= u64::from(demand.units)
    }
}
