//! Backfill bookings of one pass, with caches that avoid repeating searches.

use std::collections::BTreeMap;

use flurm_base::{JobId, Span, Time};
use flurm_model::JobSpec;

use crate::backfill::licenses::{LicenseCounts, LicenseTimeline};
use crate::backfill::start_bounds::StartBounds;
use crate::backfill::timeline::{Booking, Placed, Timeline, User};
use crate::pass::budget::Effort;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::reservations::ReservationFilter;
use crate::snapshot::build::ENDING;
use crate::{NodeView, PlannedStart, Policy, Snapshot};

/// With `bf_busy_nodes`, jobs that end within the same interval of this length end together.
const BUSY_RESOLUTION: Span = Span::secs(60);

/// Placeholder user for future bookings, which do not affect current node ownership.
const NOBODY: User = (u64::MAX, false);

/// Cached results for a demand in a partition. They stay valid because free resources only shrink
/// during a pass, unless a booking is cancelled.
#[derive(Clone, Default)]
struct DemandCache {
    /// Jobs of at least this duration cannot start now.
    blocked_from: Option<Span>,
    /// Whether the demand fits on the usable nodes when they are idle.
    possible: Option<bool>,
}

/// A request for a backfill booking.
#[derive(Clone, Copy)]
pub(crate) struct BackfillRequest<'a, 'd> {
    pub(crate) job: JobId,
    pub(crate) spec: &'d JobSpec,
    pub(crate) partition: &'a str,
    pub(crate) demand: &'d Demand,
    pub(crate) length: Span,
    pub(crate) gate: &'d ReservationFilter<'d>,
    pub(crate) usable: &'d [usize],
    /// Tasks of an array to book; 1 for a job.
    pub(crate) tasks: u32,
    /// Whether only one task waits, whose booking may then move to another partition.
    pub(crate) is_single: bool,
    /// Earliest allowed start; aligns hetjob components.
    pub(crate) from: Time,
    /// No nodes are excluded for other hetjob components.
    pub(crate) alone: bool,
    /// The first waiting job of its partition, which is booked even beyond `bf_max_job_test`.
    pub(crate) is_first: bool,
}

/// When a job can start, and with what.
struct Slot {
    from: Time,
    placed: Placed,
    licenses: LicenseCounts,
}

/// Backfill state of one pass.
#[derive(Clone)]
pub(crate) struct Backfill<'a> {
    snapshot: &'a Snapshot,
    policy: &'a Policy,
    /// Built for the first job with licenses, under `bf_licenses`.
    licenses: Option<LicenseTimeline<'a>>,
    /// The licenses and length of each entry of `bookings`, for jobs that have licenses.
    booked_licenses: BTreeMap<JobId, Vec<(LicenseCounts, Span)>>,
    /// Built lazily when the first job does not fit; until then `started` buffers the starts.
    timeline: Option<Timeline>,
    /// The memory for `timeline`.
    pub(crate) spare: Timeline,
    started: Vec<(Placed, Span, User)>,
    bookings: BTreeMap<JobId, Vec<Booking>>,
    planned: u32,
    bookings_made: usize,
    last_booked: Option<JobId>,
    /// Whether the timeline still has the booking of a job that has started.
    pub(crate) has_stale_booking: bool,
    cached: BTreeMap<&'a str, BTreeMap<Demand, DemandCache>>,
    floors: BTreeMap<&'a str, StartBounds>,
    /// The least [`Policy::delay_limit`] of the booked jobs.
    delay_limit: Time,
    /// Whether jobs are planned with their learned limits.
    pub(crate) uses_learned_limits: bool,
}

impl<'a> Backfill<'a> {
    /// Creates the state without bookings.
    pub(crate) fn new(snapshot: &'a Snapshot, policy: &'a Policy) -> Self {
        Self {
            snapshot,
            policy,
            licenses: None,
            booked_licenses: BTreeMap::new(),
            timeline: None,
            spare: Timeline::default(),
            started: Vec::new(),
            bookings: BTreeMap::new(),
            planned: 0,
            bookings_made: 0,
            last_booked: None,
            has_stale_booking: false,
            cached: BTreeMap::new(),
            floors: BTreeMap::new(),
            delay_limit: Time::MAX,
            uses_learned_limits: policy.learns_run_times,
        }
    }

    /// The timeline of licenses, if they are booked and the job has any.
    pub(crate) fn licenses(&mut self, spec: &JobSpec) -> Option<&mut LicenseTimeline<'a>> {
        let applies = self.policy.booking.includes_licenses && spec.requests.licenses.is_some();
        let cluster = self.policy.cluster().filter(|_| applies)?;
        Some(self.licenses.get_or_insert_with(|| LicenseTimeline::new(self.snapshot, cluster)))
    }

    fn cached(&mut self, partition: &'a str, demand: &Demand) -> &mut DemandCache {
        let of_partition = self.cached.entry(partition).or_default();
        if !of_partition.contains_key(demand) {
            of_partition.insert(demand.clone(), DemandCache::default());
        }
        of_partition.get_mut(demand).expect("inserted above")
    }

    /// Finds an immediate placement that disturbs no booking.
    pub(crate) fn place_now(
        &mut self,
        demand: &Demand,
        nodes: &[NodeView],
        candidates: &[usize],
        length: Span,
    ) -> Option<Placed> {
        match &mut self.timeline {
            Some(timeline) => timeline.place_now(demand, nodes, candidates, length),
            None => place(demand, nodes, candidates),
        }
    }

    /// Like [`Self::place_now`], but caches failures. Only for jobs unaffected by reservations.
    pub(crate) fn place_known(
        &mut self,
        partition: &'a str,
        demand: &Demand,
        nodes: &[NodeView],
        candidates: &[usize],
        length: Span,
    ) -> Option<Placed> {
        if self.cached(partition, demand).blocked_from.is_some_and(|known| known <= length) {
            return None;
        }
        let placed = self.place_now(demand, nodes, candidates, length);
        if placed.is_none() {
            self.cached(partition, demand).blocked_from = Some(length);
        }
        placed
    }

    /// Records the immediate start of a job or array task.
    pub(crate) fn start(&mut self, job: JobId, placed: &Placed, length: Span, user: User) {
        match &mut self.timeline {
            None => self.started.push((placed.clone(), length, user)),
            Some(timeline) => {
                timeline.book(self.snapshot.now, length, placed.clone(), user);
            }
        }
        // Cancel its booking in another partition. If other jobs have been planned around that, the
        // time is theirs first, so it stays taken until the next pass.
        if self.last_booked == Some(job) {
            self.give_back(job);
        } else {
            self.has_stale_booking |= self.remove_booking(job).is_some();
        }
    }

    /// Number of bookings so far, including cancelled ones.
    pub(crate) fn bookings_made(&self) -> usize {
        self.bookings_made
    }

    /// The number of further bookings that `bf_max_job_test` allows.
    pub(crate) fn bookings_left(&self) -> usize {
        self.snapshot.planned_max.saturating_sub(self.planned) as usize
    }

    /// The timeline, for [`Self::spare`] of a later pass.
    pub(crate) fn into_timeline(self) -> Timeline {
        self.timeline.unwrap_or(self.spare)
    }

    /// Whether the node has a future booking.
    pub(crate) fn is_booked(&self, node: usize) -> bool {
        self.timeline.as_ref().is_some_and(|timeline| timeline.is_booked(node))
    }

    /// When bookings first leave a node no CPU.
    pub(crate) fn open_until(&self, node: usize) -> Time {
        self.timeline.as_ref().map_or(Time::MAX, |timeline| timeline.open_until(node))
    }

    /// Until when a job may overrun the bookings so far.
    pub(crate) fn delay_limit(&self) -> Time {
        self.delay_limit
    }

    /// Lets no job overrun the bookings so far.
    pub(crate) fn forbid_delays(&mut self) {
        if self.bookings_made > 0 {
            self.delay_limit = self.snapshot.now;
            self.use_time_limits();
        }
    }

    /// Plans the running jobs, and all further ones, with their time limits.
    pub(crate) fn use_time_limits(&mut self) {
        let ends = (self.uses_learned_limits && self.timeline.is_some()).then(|| self.ends());
        self.uses_learned_limits = false;
        if let Some((timeline, ends)) = self.timeline.as_mut().zip(ends) {
            let early = self.snapshot.leaves.iter().zip(ends).filter(|(it, end)| *end < it.at);
            early.for_each(|(leave, end)| timeline.postpone(leave, end));
        }
    }

    /// When each of the snapshot's releases is expected.
    fn ends(&self) -> Vec<Time> {
        let leaves = &self.snapshot.leaves;
        let mut ends = Vec::with_capacity(leaves.len());
        for of_job in leaves.chunk_by(|one, other| one.job == other.job) {
            let learned = || self.policy.learned_end(of_job[0].job, self.snapshot.now);
            let end = self.uses_learned_limits.then(learned).flatten().unwrap_or(Time::MAX);
            ends.extend(of_job.iter().map(|leave| leave.at.min(end)));
        }
        ends
    }

    /// When a job is planned to start.
    pub(crate) fn start_of(&self, job: JobId) -> Option<Time> {
        self.bookings.get(&job)?.first().map(|booking| booking.from)
    }

    /// Node indices of the job's first booking.
    pub(crate) fn places_of(&self, job: JobId) -> impl Iterator<Item = usize> + '_ {
        let first = self.bookings.get(&job).and_then(|bookings| bookings.first());
        first.into_iter().flat_map(|booking| booking.placed.iter().map(|(at, _)| *at))
    }

    fn remove_booking(&mut self, job: JobId) -> Option<Booking> {
        let bookings = self.bookings.get_mut(&job)?;
        let booking = bookings.pop();
        if bookings.is_empty() {
            self.bookings.remove(&job);
        }
        self.planned -= 1;
        booking
    }

    pub(crate) fn give_back(&mut self, job: JobId) {
        let Some(booking) = self.remove_booking(job) else { return };
        if let Some(timeline) = &mut self.timeline {
            timeline.unbook(&booking);
            let booked = self.booked_licenses.get_mut(&job).and_then(Vec::pop);
            if let (Some((counts, length)), Some(licenses)) = (booked, &mut self.licenses) {
                licenses.unbook(&counts, booking.from, length);
            }
        }
        for cached in self.cached.values_mut().flat_map(BTreeMap::values_mut) {
            cached.blocked_from = None;
        }
        self.floors.clear();
    }

    /// Books starts for the requested tasks. Returns false if the job has no booking, because the
    /// booking limit is reached or it never fits.
    pub(crate) fn plan(&mut self, request: &BackfillRequest<'a, '_>) -> bool {
        if let Some(before) = self.bookings.get(&request.job) {
            let before = before.first().map(|booking| booking.from);
            if request.is_single {
                self.move_earlier(request, before);
            }
            return true;
        }
        let (mut is_planned, effort) = (false, Effort::begin());
        for _ in (0..request.tasks).take_while(|_| !effort.exceeds(1)) {
            if self.bookings_left() == 0 && (is_planned || !request.is_first) {
                break;
            }
            let Some(slot) = self.find_slot(request) else { break };
            self.book(request, slot);
            is_planned = true;
        }
        is_planned
    }

    /// Plans a job in this partition instead of another, if it starts earlier here.
    fn move_earlier(&mut self, request: &BackfillRequest<'a, '_>, before: Option<Time>) {
        let found = self.find_slot(request);
        let Some(slot) = found.filter(|slot| Some(slot.from) < before) else { return };
        self.give_back(request.job);
        self.book(request, slot);
    }

    /// Finds the earliest start with both nodes and licenses.
    fn find_slot(&mut self, request: &BackfillRequest<'a, '_>) -> Option<Slot> {
        let mut request = *request;
        loop {
            let (from, placed) = self.earliest(&request)?;
            let (licensed, licenses) = match self.licenses(request.spec) {
                Some(timeline) => timeline.earliest(request.spec, from, request.length)?,
                None => (from, Vec::new()),
            };
            if licensed == from {
                let mut slot = Slot { from, placed, licenses };
                if self.policy.booking.prefers_busy_nodes || self.policy.learns_run_times {
                    self.move_to_busy_nodes(&mut slot, &request);
                }
                return Some(slot);
            }
            request.from = licensed;
        }
    }

    /// Applies `bf_busy_nodes`. The intervals are fixed, so that the start cannot slide from one
    /// pass to the next. `bf_learned_times` alone moves a booking only if it starts no later.
    fn move_to_busy_nodes(&mut self, slot: &mut Slot, request: &BackfillRequest<'a, '_>) {
        let BackfillRequest { demand, length, gate, usable, .. } = *request;
        let is_exact = slot.from < self.snapshot.now + BUSY_RESOLUTION
            || !self.policy.booking.prefers_busy_nodes;
        let timeline = self.timeline();
        let idle = timeline.idle_count(&slot.placed);
        if idle == 0 || demand.contiguous {
            return;
        }
        let rounded = Span(slot.from.since(Time::EPOCH).0.next_multiple_of(BUSY_RESOLUTION.0));
        let from = if is_exact { slot.from } else { Time::EPOCH + rounded };
        let busy = timeline.place_on_busy_nodes(demand, usable, length, from, gate);
        if let Some(busy) = busy.filter(|busy| timeline.idle_count(busy) < idle) {
            slot.placed = busy;
        }
    }

    fn book(&mut self, request: &BackfillRequest<'a, '_>, slot: Slot) {
        let Slot { from, mut placed, licenses } = slot;
        if let Some(timeline) = self.licenses(request.spec) {
            timeline.book(&licenses, from, request.length);
            self.booked_licenses.entry(request.job).or_default().push((licenses, request.length));
        }
        // Counts do not show the sockets, devices or users with which a later job could obstruct
        // this one. Whole nodes rule that out.
        let is_first = request.is_first && !self.bookings.contains_key(&request.job);
        let is_whole = is_first || request.demand.user_only;
        placed.iter_mut().for_each(|(_, part)| part.placement.whole_node |= is_whole);
        let booking = self.timeline().book(from, request.length, placed, NOBODY);
        self.bookings.entry(request.job).or_default().push(booking);
        self.planned += 1;
        self.bookings_made += 1;
        self.last_booked = Some(request.job);
        if self.policy.learns_run_times {
            let own = self.policy.delay_limit(request.job, request.partition, self.snapshot.now);
            self.delay_limit = self.delay_limit.min(own);
        }
    }

    fn earliest(&mut self, request: &BackfillRequest<'a, '_>) -> Option<(Time, Placed)> {
        let BackfillRequest { partition, demand, length, gate, usable, .. } = *request;
        let now = self.snapshot.now;
        // The job failed to start now on core or device layout, which the timeline's counts do not
        // show.
        let from = match demand.is_particular && request.from <= now {
            // A node that is terminating orphans returns without a change in the timeline.
            true if usable.iter().any(|at| !self.snapshot.nodes[*at].usable) => now + ENDING,
            true => self.timeline().change_after(now)?,
            false => request.from,
        };
        if from > now {
            return self.timeline().earliest(demand, usable, length, from, gate);
        }
        if !gate.is_open() || !request.alone {
            return self.timeline().earliest(demand, usable, length, now, gate);
        }
        let floor = self.floors.get(partition).and_then(|floors| floors.below(demand, length));
        let found = self.timeline().earliest(demand, usable, length, floor.unwrap_or(now), gate);
        if let Some((from, _)) = &found {
            self.floors.entry(partition).or_default().learn(demand, length, *from);
        }
        found
    }

    pub(crate) fn timeline(&mut self) -> &mut Timeline {
        if self.timeline.is_none() {
            let mut timeline = std::mem::take(&mut self.spare);
            timeline.reset(self.snapshot, &self.ends());
            for (placed, length, user) in std::mem::take(&mut self.started) {
                timeline.book(self.snapshot.now, length, placed, user);
            }
            self.timeline = Some(timeline);
        }
        self.timeline.as_mut().expect("initialized above")
    }

    /// Whether the demand fits on idle nodes; calls `fits` once per demand and partition.
    pub(crate) fn is_feasible_cached(
        &mut self,
        partition: &'a str,
        demand: &Demand,
        fits: impl FnOnce() -> bool,
    ) -> bool {
        *self.cached(partition, demand).possible.get_or_insert_with(fits)
    }

    /// When and where jobs are expected to start; `nodes` are the snapshot's.
    pub(crate) fn planned(self, nodes: &[NodeView]) -> BTreeMap<JobId, PlannedStart> {
        let forecast = |booking: &Booking| {
            let mut places: Vec<usize> = booking.placed.iter().map(|(at, _)| *at).collect();
            places.sort_unstable();
            let names = places.into_iter().map(|at| nodes[at].name.clone());
            PlannedStart { start: booking.from, nodes: names.collect() }
        };
        let first = self.bookings.iter().filter_map(|(job, all)| Some((*job, all.first()?)));
        first.map(|(job, booking)| (job, forecast(booking))).collect()
    }
}
