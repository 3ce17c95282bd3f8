//! The decision for one queue entry: start it, shorten it, preempt for it or leave it pending.

use flurm_base::Span;
use flurm_base::license::LicenseList;
use flurm_model::{Limit, Reason};

use crate::backfill::timeline::{Placed, length};
use crate::pass::blocking::Lack;
use crate::pass::placement::{NodeRequest, within};
use crate::pass::state::Pass;
use crate::preempt::requests::{PreemptOutcome, PreemptRequest};
use crate::select::reservations::ReservationFilter;
use crate::{JobView, PartitionView};

/// Upper bound when shortening an unlimited job: one year, in minutes.
const MINUTES_MAX: u32 = 365 * 24 * 60;

/// How long a job waits for a limit if no running job has an end, by Slurm's estimate.
const LIMIT_WAIT: Span = Span::secs(500);

impl<'a> Pass<'a> {
    pub(super) fn consider(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        let has_reason =
            job.spec.requests.is_attracted().then(|| self.reasons.contains_key(&job.id));
        // Licenses that were set aside for it in another partition serve here too.
        let (withheld, starts) = (self.withheld.remove(&job.id), self.starts.len());
        withheld.iter().for_each(|licenses| self.licenses.give_back(licenses));
        self.start_or_explain(job, partition);
        if self.policy.stops_at_limits {
            self.stop_at_limit(job, partition);
        }
        if let Some(licenses) = withheld.filter(|_| self.starts.len() == starts) {
            self.withheld.entry(job.id).or_insert_with(|| self.licenses.take_free(&licenses));
        }
        // The pending reason of an attracted job is the one that it has outside the reservation.
        if has_reason == Some(false) {
            self.reasons.remove(&job.id);
        }
    }

    fn start_or_explain(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        let started = self.started.get(&job.id).copied().unwrap_or(0);
        let is_passed_over = started >= job.tasks || self.refuses_immediate(job);
        if is_passed_over || self.starts_whole_elsewhere(job, partition) {
            return;
        }
        if job.spec.immediate && self.lacks_nodes_at_once(job) {
            return self.explain(job, Reason::RequiredNodeNotAvailable, String::new());
        }
        if started >= job.tasks_startable {
            return self.explain_throttled(job);
        }
        if !self.keeps_reason(job, partition) && self.waits_by_policy(job, partition) {
            return;
        }
        if self.is_paused(partition) {
            return self.explain_pause(job);
        }
        if self.must_follow(job, partition) {
            return self.explain_behind(job);
        }
        let bounds = match self.bounds(job, partition) {
            Ok(bounds) => bounds,
            Err(reason) => return self.explain(job, reason, String::new()),
        };
        let demands = self.demands(job, partition);
        if demands.is_empty() {
            return self.explain(job, Reason::BadConstraints, "invalid feature constraint".into());
        }
        self.start_tasks(
            NodeRequest { job, partition, demands: &demands, bounds: &bounds },
            started,
        );
    }

    /// Starts a job, or the tasks of an array after the first `started`, until one has to wait.
    fn start_tasks(&mut self, request: NodeRequest<'a, '_>, started: u32) {
        let NodeRequest { job, partition, .. } = request;
        let length = self.gap_needed(job, partition);
        for nth in started..job.tasks_startable {
            if !self.may_start_more() {
                self.is_cut = true;
                return;
            }
            if nth > started && self.waits_by_policy(job, partition) {
                return;
            }
            if nth > started && self.is_out_of_reach(job, partition) {
                return self.explain_behind(job);
            }
            if self.lacks_imex_channels(job, partition) {
                return self.explain(job, Reason::ImexChannels, String::new());
            }
            let Some(licenses) = self.choose_licenses(job, length) else {
                return self.wait_for_licenses(request, nth);
            };
            match self.place_job(request, length) {
                Some(placed) => {
                    if let Some(reason) = self.limited(job, partition, &placed) {
                        return self.explain_limit(job, reason);
                    }
                    self.start_placed(request, placed, length, &licenses);
                }
                None if job.spec.requests.is_attracted() => return,
                None if self.lacks_layers(request) => {
                    return self.leave_pending(request, Lack::Licenses);
                }
                None if self.waits_for_quota(request, length) => {
                    let text = String::from("the partition has reached MaxCPUsPerNode");
                    return self.explain(job, Reason::Resources, text);
                }
                None => {
                    if self.start_shortened(request, &licenses) {
                        continue;
                    }
                    return self.wait_unplaced(request, nth, &licenses);
                }
            }
        }
        if job.tasks_startable < job.tasks {
            self.explain(job, Reason::ArrayTaskLimit, String::new());
        }
    }

    /// Applies `assoc_limit_stop`: a job that waits for a limit delays others as if it waited for nodes.
    fn stop_at_limit(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        let Some(reason) = self.reasons.get(&job.id).map(|it| it.0).filter(|it| it.is_limit())
        else {
            return;
        };
        // Slurm's main scheduler passes over a job at a limit on jobs or wall time.
        let is_passed_over =
            self.backfill.is_none() && self.limit_before_selection(job, partition).is_some();
        let (demands, started) = (&self.demands(job, partition), self.started.get(&job.id));
        let started = started.copied().unwrap_or(0);
        let Ok(bounds) = &self.bounds(job, partition) else { return };
        if is_passed_over || demands.is_empty() || started >= job.tasks_startable {
            return;
        }
        if self.hints.is_some() {
            self.halted.insert(partition.conf.name.as_str());
            return;
        }
        // When the limit allows the start is unknown, but it is not before the next job ends.
        let (now, ends) = (self.snapshot.now, self.snapshot.leaves.iter().map(|it| it.at));
        self.book_deferred();
        let from =
            std::mem::replace(&mut self.planned_from, ends.min().unwrap_or(now + LIMIT_WAIT));
        self.book_or_block(NodeRequest { job, partition, demands, bounds }, started);
        self.book_deferred();
        self.planned_from = from;
        self.explain_limit(job, reason);
    }

    /// Explains an array at its task limit. A dependency takes precedence.
    fn explain_throttled(&mut self, job: &'a JobView) {
        let dependency = job.depends.filter(|reason| *reason == Reason::Dependency);
        self.explain(job, dependency.unwrap_or(Reason::ArrayTaskLimit), String::new());
    }

    /// Makes a job wait for nodes on fewer switches, or else for any nodes.
    fn wait_unplaced(
        &mut self,
        request: NodeRequest<'a, '_>,
        nth: u32,
        licenses: &[(String, u32)],
    ) {
        let NodeRequest { job, partition, demands, .. } = request;
        if self.waits_for_switches(request, self.gap_needed(job, partition)) {
            let text = String::from("waiting for nodes on fewer switches (--switches)");
            return self.explain(job, Reason::Resources, text);
        }
        let demands = crate::select::switches::anywhere(demands);
        self.wait_for_resources(NodeRequest { demands: &demands, ..request }, nth, licenses);
    }

    /// Whether a partition's `MaxTime` would shorten a job with `--time-min` that can start with
    /// its whole limit in another. Slurm's main scheduler, which shortens no job, runs first.
    fn starts_whole_elsewhere(&mut self, job: &'a JobView, partition: &PartitionView) -> bool {
        if job.time_limit_in(partition) == job.time_limit {
            return false;
        }
        let snapshot = self.snapshot;
        job.partitions.iter().filter_map(|name| snapshot.partition(name)).any(|other| {
            let is_open = job.time_limit_in(other) == job.time_limit
                && self.waits_for(job, other).is_none()
                && self.is_tried(job, other);
            let Some(bounds) = &self.bounds(job, other).ok().filter(|_| is_open) else {
                return false;
            };
            let demands = &self.demands(job, other);
            let request = NodeRequest { job, partition: other, demands, bounds };
            self.place_now(request, self.full_length(job, other))
                .is_some_and(|placed| self.limited(job, other, &placed).is_none())
        })
    }

    /// The first limit that an `--immediate` job meets refuses it, whatever its other choices.
    fn refuses_immediate(&self, job: &JobView) -> bool {
        job.spec.immediate && self.reasons.get(&job.id).is_some_and(|(reason, _)| reason.is_limit())
    }

    fn lacks_nodes_at_once(&self, job: &JobView) -> bool {
        let (cluster, record) = (self.policy.cluster(), self.policy.job(job.id));
        self.ineligible(job).is_none()
            && cluster.zip(record).is_some_and(|(cluster, record)| {
                cluster.lacks_nodes_at_once(self.snapshot.now, &record.spec)
            })
    }

    /// Whether the job may not start ahead of an earlier one, even if it fits.
    pub(super) fn must_follow(&self, job: &'a JobView, partition: &'a PartitionView) -> bool {
        self.is_out_of_reach(job, partition)
            || self.quotas.is_spent(partition)
            || job.spec.immediate && self.is_contended(job, partition)
    }

    pub(super) fn start_placed(
        &mut self,
        request: NodeRequest<'a, '_>,
        placed: Placed,
        length: Span,
        licenses: &[(String, u32)],
    ) {
        let NodeRequest { job, partition, .. } = request;
        self.take_licenses(job, licenses, length);
        self.count_start(job, partition);
        let time_limit = self.backfill_time_limit(job, partition);
        self.start(job, partition, placed, length);
        self.starts.last_mut().expect("a start was just recorded").time_limit = time_limit;
    }

    /// As in Slurm, backfill gives a year to a job for which nothing sets a time limit.
    fn backfill_time_limit(&mut self, job: &JobView, partition: &'a PartitionView) -> Option<u32> {
        let is_open = job.spec.time_limit.is_none()
            && job.time_limit == Limit::Unlimited
            && self.policy.cluster().is_some();
        let is_backfilled = is_open && self.hints.is_none() && !self.is_tried(job, partition);
        is_backfilled.then_some(MINUTES_MAX)
    }

    /// Whether only `MaxCPUsPerNode` prevents the start.
    fn waits_for_quota(&mut self, request: NodeRequest<'a, '_>, length: Span) -> bool {
        if !self.quotas.may_be_why(request.partition) {
            return false;
        }
        let quotas = std::mem::take(&mut self.quotas);
        let waits = self.place_now(request, length).is_some();
        self.quotas = quotas;
        if waits {
            self.quotas.spend(request.partition);
        }
        waits
    }

    /// Whether only `--switches` prevents the start. Such a job blocks no other.
    fn waits_for_switches(&mut self, request: NodeRequest<'a, '_>, length: Span) -> bool {
        let limited = request.demands.iter().any(|demand| demand.switches_max.is_some());
        let anywhere = crate::select::switches::anywhere(request.demands);
        limited && self.place_now(NodeRequest { demands: &anywhere, ..request }, length).is_some()
    }

    /// Handles a job that does not fit: tries preemption, then books or blocks resources for it.
    /// `nth` of its array tasks have started.
    fn wait_for_resources(
        &mut self,
        request: NodeRequest<'a, '_>,
        nth: u32,
        licenses: &[(String, u32)],
    ) {
        let NodeRequest { job, partition, .. } = request;
        let demand = request.last_demand();
        if let Some(hints) = self.hints {
            return self.wait_in_head(hints, request, nth, licenses);
        }
        // No job is preempted for one that a limit would then keep from starting.
        let is_limited =
            !self.preemption.is_idle() && self.expected_limit(job, partition, demand).is_some();
        if !is_limited && self.preempts(request, nth, licenses) {
            return;
        }
        let is_planned =
            self.blocking.blocks(job, partition) && self.is_within_window(job, partition);
        let is_tried =
            (is_planned || self.is_tried(job, partition)) && !self.awaited.contains(&job.id);
        match is_tried.then(|| self.expected_limit(job, partition, demand)).flatten() {
            Some(reason) => self.explain_limit(job, reason),
            None => self.book_or_block(request, nth),
        }
    }

    /// Handles a job that lacks licenses. It delays no other job, except with `reclaim_licenses`
    /// or `bf_licenses`.
    fn wait_for_licenses(&mut self, request: NodeRequest<'a, '_>, nth: u32) {
        let NodeRequest { job, partition, .. } = request;
        let demand = request.last_demand();
        if job.spec.requests.is_attracted() {
            return;
        }
        self.halt_if_licenses_are_withheld(job, partition);
        if self.policy.preemption.reclaims_licenses
            && let Some(list) = job.spec.requests.licenses.as_deref().and_then(LicenseList::parse)
            && !list.any
            && self.licenses.choose(&job.spec).is_none()
            && self.preempts(request, nth, &list.items)
        {
            return;
        }
        if self.hints.is_none()
            && !self.awaited.contains(&job.id)
            && self.is_tried(job, partition)
            && let Some(reason) = self.expected_limit(job, partition, demand)
        {
            return self.explain_limit(job, reason);
        }
        let is_booked = self.policy.booking.includes_licenses && self.backfill.is_some();
        match is_booked || self.awaited.contains(&job.id) {
            true => self.book_or_block(request, nth),
            false => self.leave_pending(request, Lack::Licenses),
        }
    }

    /// Tries preemption. Returns whether that has decided the job, which ends the pass.
    fn preempts(
        &mut self,
        request: NodeRequest<'a, '_>,
        nth: u32,
        licenses: &[(String, u32)],
    ) -> bool {
        let job = request.job;
        match self.request_preemption(request, nth, licenses) {
            PreemptOutcome::Preempt(preempt) => {
                self.preempt = Some(preempt);
                let text = String::from("waiting for preempted jobs to release resources");
                self.set_reason(job, Reason::Resources, text);
            }
            PreemptOutcome::Starts(start) => {
                self.starts.push(start);
                self.starts_on_suspended = true;
            }
            PreemptOutcome::Promised => {
                self.awaited.insert(job.id);
                // Hold its licenses until the nodes are released. If no job is leaving, it waits
                // for a booking instead, which may be far off.
                let room = &self.snapshot.room;
                let is_ending =
                    || !room.going.is_empty() || room.victims.iter().any(|it| it.is_aside);
                if !licenses.is_empty() && is_ending() {
                    self.withheld.insert(job.id, self.licenses.take_free(licenses));
                }
            }
            PreemptOutcome::Nobody => {}
        }
        self.preempt.is_some() || self.starts_on_suspended
    }

    fn book_or_block(&mut self, request: NodeRequest<'a, '_>, nth: u32) {
        match self.backfill.is_some() {
            true => {
                let tasks = request.job.tasks_startable - nth;
                let booked = self.depth.book(request.job, request.partition, tasks);
                self.plan_backfill(request, booked, tasks);
            }
            false => self.find_blocked(request),
        }
    }

    /// Tries to obtain resources for the job by preemption.
    fn request_preemption(
        &mut self,
        request: NodeRequest<'a, '_>,
        started: u32,
        licenses: &[(String, u32)],
    ) -> PreemptOutcome {
        let NodeRequest { job, partition, demands, bounds } = request;
        if self.preemption.is_idle() {
            return PreemptOutcome::Nobody;
        }
        let usable = self.usable(partition);
        let open = |at: &usize| self.nodes[*at].usable && !self.reserved.contains(at);
        let allowed = within(&self.nodes, bounds, &usable);
        let allowed: Vec<usize> = allowed.iter().copied().filter(open).collect();
        let fenced = self.fenced(demands, partition, bounds, Some(self.snapshot.now));
        let demands = &mut self.quotas.beside(partition, fenced);
        self.add_overlapping(partition, demands);
        let booked =
            |at: &usize| self.backfill.as_ref().is_some_and(|backfill| backfill.is_booked(*at));
        let unbooked: Vec<usize> = allowed.iter().copied().filter(|at| !booked(at)).collect();
        let request = PreemptRequest {
            job,
            partition,
            demands,
            allowed: &allowed,
            unbooked: &unbooked,
            bounds,
            started,
            missing: &self.licenses.missing(&job.spec, licenses),
        };
        self.preemption.ask(&request, &self.nodes)
    }

    /// Starts the job with a reduced time limit if `--time-min` allows that and it then fits.
    fn start_shortened(
        &mut self,
        request: NodeRequest<'a, '_>,
        licenses: &[(String, u32)],
    ) -> bool {
        let NodeRequest { job, partition, .. } = request;
        if self.backfill.is_none() {
            return false;
        }
        let over = self.over(partition);
        let found = match self.policy.has_soft_time_min {
            true => self.place_softly(request, over),
            false => self.shorten(request, over).map(|(placed, it)| (placed, Limit::Max(it))),
        };
        let Some((placed, limit)) = found else { return false };
        if self.limited(job, partition, &placed).is_some() {
            return false;
        }
        self.take_licenses(job, licenses, length(limit, over));
        self.count_start(job, partition);
        self.start(job, partition, placed, length(limit, over));
        let start = self.starts.last_mut().expect("a start was just recorded");
        start.time_limit = (limit != job.time_limit).then(|| limit.or(MINUTES_MAX));
        true
    }

    /// Places the job as if it ended after `--time-min`, and returns the limit that it keeps. It must
    /// stay off other jobs' reservations for all of that.
    fn place_softly(
        &mut self,
        request: NodeRequest<'a, '_>,
        over: Limit,
    ) -> Option<(Placed, Limit)> {
        let NodeRequest { job, partition, .. } = request;
        let (least, limit) = (Limit::Max(job.spec.time_min?), job.time_limit_in(partition));
        let gate = ReservationFilter::new(self.snapshot, &job.spec, limit);
        let bounds = gate.bounds(self.snapshot.now).ok().filter(|_| least <= limit)?;
        let placed =
            self.place_now(NodeRequest { bounds: &bounds, ..request }, length(least, over));
        Some((placed?, limit))
    }

    /// Finds the longest reduced time limit, at least `--time-min`, with which the job starts now.
    /// Returns the placement and the limit in minutes.
    fn shorten(&mut self, request: NodeRequest<'a, '_>, over: Limit) -> Option<(Placed, u32)> {
        let NodeRequest { job, partition, .. } = request;
        let least = job.spec.time_min?;
        // Its own limit has been tried, but not a lower `MaxTime`.
        let most = job
            .time_limit
            .or(MINUTES_MAX)
            .saturating_sub(1)
            .min(job.exemptions.time_max(&partition.conf).or(u32::MAX));
        if least > most {
            return None;
        }
        let mut attempt = |minutes: u32| {
            let limit = Limit::Max(minutes);
            let gate = ReservationFilter::new(self.snapshot, &job.spec, limit);
            let bounds = gate.bounds(self.snapshot.now).ok()?;
            self.place_now(NodeRequest { bounds: &bounds, ..request }, length(limit, over))
        };
        let mut found = (attempt(least)?, least);
        let (mut low, mut high) = (least + 1, most);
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
