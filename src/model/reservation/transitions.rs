//! Creating, updating, deleting and expiring reservations.

use flurm_base::{JobId, Span, Time};

use super::{PERIODS_MAX, Reservation, reservation_flags as flags};
use crate::cluster::apply::{Context, Outcome};
use crate::{
    CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Constraint, Errno, Event, Hold, Job,
    JobBase, JobFlags, JobSpec, Node, NodeFlags, NodeName, Reason, Refusal, Reply,
};

/// Maximum number of reservations.
pub(crate) const RESERVATIONS_MAX: usize = 1_000;

impl Reservation {
    /// When it is deleted or advanced. As in Slurm, its jobs keep the second of its `EndTime`.
    fn expiry(&self) -> Time {
        self.end + Span::secs(1)
    }
}

impl Cluster {
    /// All reservations, by name.
    pub fn reservations(&self) -> impl Iterator<Item = &Reservation> + Clone {
        self.reservations.values()
    }

    /// Looks up a reservation by name.
    pub fn reservation(&self, name: &str) -> Option<&Reservation> {
        self.reservations.get(name)
    }

    /// The next time after `now` at which a reservation begins or ends.
    pub fn reservation_next(&self, now: Time) -> Option<Time> {
        let purge = |one: &Reservation| one.idle_since.map(|since| since + one.purge_after);
        let all = self.reservations.values();
        let times = all
            .flat_map(|one| [Some(one.start), Some(one.end), Some(one.expiry()), purge(one)])
            .flatten();
        times.filter(|at| *at > now).min()
    }

    /// Reservations past their end time, for `Operation::ReservationOver`.
    pub fn reservations_over(&self, now: Time) -> Vec<String> {
        let ends = |one: &&Reservation| one.floats.is_none_or(|(_, lasts)| lasts.is_none());
        // Testing a job advances a recurring one within that second.
        let is_tested = |one: &Reservation| {
            one.end <= now
                && one.has(flags::COMES_AGAIN)
                && self.pending().next().is_some_and(|job| !job.is_blocked(now))
        };
        let over = self
            .reservations
            .values()
            .filter(ends)
            .filter(|one| one.expiry() <= now || is_tested(one));
        over.map(|one| one.name.clone()).collect()
    }

    /// Checks that the job's reservations exist and admit it.
    pub(crate) fn check_reservation(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let check = |name: &String| match self.reservations.get(name) {
            None => {
                let text = format!("unknown reservation {name}");
                Err(Refusal::new(Errno::ESLURM_RESERVATION_INVALID, text))
            }
            Some(own) if !self.reservation_accepts(own, spec) => {
                let text = format!("the job has no access to reservation {name}");
                Err(Refusal::new(Errno::ESLURM_RESERVATION_ACCESS, text))
            }
            Some(_) => Ok(()),
        };
        spec.requests.reservations().filter(|_| !spec.requests.is_attracted()).try_for_each(check)
    }

    pub(crate) fn put_reservation(
        &mut self,
        cx: &mut Context<'_>,
        create: bool,
        wanted: &Reservation,
    ) -> Outcome {
        let known = self.reservations.contains_key(&wanted.name);
        match (create, known) {
            (true, true) => return Err(Refusal::from(Errno::ESLURM_RESERVATION_NAME_DUP)),
            (false, false) => return Err(Refusal::from(Errno::ESLURM_RESERVATION_INVALID)),
            (true, false) if self.reservations.len() >= RESERVATIONS_MAX => {
                let text = format!("at most {RESERVATIONS_MAX} reservations are supported");
                return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
            }
            (true, false) | (false, true) => {}
        }
        let mut wanted = wanted.clone();
        if wanted.end <= wanted.start {
            return Err(Refusal::from(Errno::ESLURM_INVALID_TIME_VALUE));
        }
        let users = wanted.users.len() + wanted.groups.len() + wanted.accounts.len();
        if users + wanted.qos.len() + wanted.partitions_allowed.len() == 0 {
            return Err(Refusal::from(Errno::ESLURM_RESERVATION_EMPTY));
        }
        if !wanted.users.is_empty() && !wanted.groups.is_empty() {
            return Err(Refusal::from(Errno::ESLURM_RESERVATION_USER_GROUP));
        }
        self.check_reserved_licenses(&wanted)?;
        wanted.weekday = self.weekday(wanted.start);
        if wanted.has(flags::SKIP) {
            wanted.flags &= !flags::SKIP;
            return self.skip_reservation(cx, wanted);
        }
        self.place_reservation(&mut wanted)?;
        if create {
            self.number_reservation(&wanted.name);
        }
        for name in &wanted.nodes {
            self.touch_node(cx, name);
        }
        self.reservations.insert(wanted.name.clone(), wanted);
        self.updated.config = self.updated.config.max(cx.at);
        cx.events.push(Event::Configured);
        Ok(Reply::Done)
    }

    /// Dry run of the selection for [`crate::Operation::PutReservation`].
    ///
    /// # Errors
    /// If the nodes, cores or devices are not free at the reservation's time.
    pub fn test_reservation(&self, wanted: &Reservation) -> Result<(), Refusal> {
        self.place_reservation(&mut Reservation {
            weekday: self.weekday(wanted.start),
            ..wanted.clone()
        })
    }

    /// Whether a job that has not finished requests a reservation or runs in it.
    pub fn is_reservation_used(&self, name: &str) -> bool {
        self.index.reserved_jobs.contains_key(name)
    }

    /// Selects a reservation's nodes, cores and devices, or validates those that it has.
    fn place_reservation(&self, wanted: &mut Reservation) -> Result<(), Refusal> {
        let follows_26_05 = self.version() >= CLUSTER_VERSION_LIMITS;
        if follows_26_05 && wanted.resizes {
            wanted.resizes = false;
            self.resize_reservation(wanted)?;
        }
        let has_nodes = !wanted.nodes.is_empty() || wanted.nodes_wanted > 0 || wanted.is_partial();
        if !has_nodes && wanted.has(flags::ANY_NODES) {
            if wanted.licenses.is_empty() && !(follows_26_05 && wanted.burst_buffer.is_some()) {
                return Err(Refusal::from(Errno::ESLURM_RESERVATION_INVALID));
            }
        } else if wanted.is_partial() {
            self.pick_parts(wanted)?;
        } else if wanted.nodes.is_empty() {
            let default = || self.partition_default().map(|partition| partition.conf.name.clone());
            wanted.partition = wanted.partition.take().or_else(default);
            wanted.nodes = self.pick_nodes(wanted)?;
        } else {
            self.check_reserved_nodes(wanted)?;
        }
        Ok(())
    }

    fn check_reserved_nodes(&self, wanted: &Reservation) -> Result<(), Refusal> {
        for name in &wanted.nodes {
            if self.nodes.get(name).is_none_or(|node| node.removed) {
                return Err(Refusal::from(Errno::ESLURM_INVALID_NODE_NAME));
            }
            let excludes = |other: &&Reservation| {
                !wanted.is_revised || !other.has(flags::MAINT | flags::OVERLAP)
            };
            let conflict = self.holders(wanted, name).find(excludes);
            if let Some(other) = conflict.filter(|_| !wanted.has(flags::MAINT | flags::OVERLAP)) {
                let text = format!("node {name} is in reservation {} at that time", other.name);
                return Err(Refusal::new(Errno::ESLURM_RESERVATION_OVERLAP, text));
            }
            if self.version() < CLUSTER_VERSION_LIMITS {
                self.check_not_taken(wanted, name)?;
            }
        }
        wanted.nodes.iter().try_for_each(|name| self.check_not_taken(wanted, name))
    }

    fn check_not_taken(&self, wanted: &Reservation, name: &NodeName) -> Result<(), Refusal> {
        // Suspended jobs keep a node from being selected, but not from being named.
        let runs =
            |job: &crate::Job| job.base != crate::JobBase::Suspended && wanted.conflicts_with(job);
        if self.is_taken(wanted, name)
            && (self.version() < CLUSTER_VERSION_LIMITS || self.jobs_on(name).any(runs))
        {
            let text = format!("node {name} has running jobs at that time");
            return Err(Refusal::new(Errno::ESLURM_NODES_BUSY, text));
        }
        Ok(())
    }

    /// Whether another reservation keeps `node` from being selected. As in Slurm, a partial-node
    /// reservation is not a conflict: jobs get what both leave.
    pub(crate) fn is_reserved_by_other(&self, wanted: &Reservation, node: &NodeName) -> bool {
        let excludes = |other: &Reservation| !wanted.is_revised || !other.has(flags::OVERLAP);
        !wanted.has(flags::MAINT | flags::OVERLAP) && self.holders(wanted, node).any(excludes)
    }

    /// The other reservations that hold all of `node` at an overlapping time.
    pub(super) fn holders(
        &self,
        wanted: &Reservation,
        node: &NodeName,
    ) -> impl Iterator<Item = &Reservation> {
        let others = self.reservations.values().filter(|other| other.name != wanted.name);
        others.filter(|other| {
            let has_it = other.parts.is_empty() && other.nodes.contains(node);
            has_it && self.overlap_in_time(wanted, other)
        })
    }

    /// Whether two reservations overlap in time.
    pub(crate) fn overlap_in_time(&self, one: &Reservation, other: &Reservation) -> bool {
        let meet = || other.overlaps(one.start, one.end) || one.overlaps(other.start, other.end);
        match one.is_revised {
            true => !one.is_long_before(other) && (meet() || one.recurs_with(other)),
            false => meet(),
        }
    }

    /// Whether another reservation holds part of `node` at an overlapping time.
    fn is_partly_reserved(&self, wanted: &Reservation, node: &NodeName) -> bool {
        let mut others = self.reservations.values().filter(|other| other.name != wanted.name);
        others.any(|other| {
            let has_part = other.parts.iter().any(|(name, _)| name == node);
            has_part && self.overlap_in_time(wanted, other)
        })
    }

    /// Whether an outside job may still be running on `node` when the reservation starts.
    pub(super) fn is_taken(&self, wanted: &Reservation, node: &NodeName) -> bool {
        let blind = flurm_base::planted::is("model_reserves_what_is_taken");
        if wanted.has(flags::IGNORE_JOBS) || blind {
            return false;
        }
        self.jobs_on(node).any(|job| wanted.conflicts_with(job))
    }

    /// Whether a job on `node` ends in the second in which the reservation starts. Such a node can
    /// be named, but is not selected (`_pick_node_cnt`).
    pub(super) fn is_freed_at_start(&self, wanted: &Reservation, node: &NodeName) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return false;
        }
        let ends_then = |job: &Job| {
            matches!(job.base, JobBase::Running | JobBase::Suspended)
                && job.spec.requests.reservation.as_ref() != Some(&wanted.name)
                && !wanted.lends_to(&job.spec)
                && job.time_limit_end().is_some_and(|end| end.secs() == wanted.start.secs())
        };
        !wanted.has(flags::IGNORE_JOBS) && self.jobs_on(node).any(ends_then)
    }

    fn pick_nodes(&self, wanted: &Reservation) -> Result<Vec<NodeName>, Refusal> {
        let count = wanted.nodes_wanted as usize;
        if count == 0 {
            return Err(Refusal::from(Errno::ESLURM_INVALID_NODE_NAME));
        }
        let mut nodes = self.free_nodes(wanted)?;
        if let Some(constraint) = wanted.set_constraint() {
            let offered: Vec<&NodeName> = nodes.iter().collect();
            let chosen =
                self.select_by_features(&constraint, &[], &offered, count).ok_or_else(|| {
                    Refusal::new(
                        Errno::ESLURM_NODES_BUSY,
                        format!("no {count} free nodes have these features"),
                    )
                })?;
            nodes = chosen.into_iter().cloned().collect();
        }
        nodes.truncate(count);
        if nodes.len() < count {
            let text = format!("only {} of {count} nodes are free at that time", nodes.len());
            return Err(Refusal::new(Errno::ESLURM_NODES_BUSY, text));
        }
        if wanted.is_revised {
            nodes.sort_by_key(|name| self.nodes.get(name).map(|node| node.index));
        }
        Ok(nodes)
    }

    /// Candidate nodes that are entirely available during the reservation, best first.
    pub(crate) fn free_nodes(&self, wanted: &Reservation) -> Result<Vec<NodeName>, Refusal> {
        let free = |name: &NodeName| {
            !self.is_reserved_by_other(wanted, name)
                && !self.is_partly_reserved(wanted, name)
                && !self.is_taken(wanted, name)
                && !self.is_freed_at_start(wanted, name)
        };
        let mut nodes = self.candidate_nodes(wanted)?;
        nodes.retain(free);
        self.prefer_unreserved(wanted, &mut nodes);
        Ok(nodes)
    }

    /// Sorts unreserved nodes first, then those of `OVERLAP` reservations (`_select_nodes`).
    pub(crate) fn prefer_unreserved(&self, wanted: &Reservation, nodes: &mut [NodeName]) {
        if wanted.is_revised {
            let is_exclusive = |other: &Reservation| !other.has(flags::OVERLAP);
            nodes.sort_by_cached_key(|name| self.holders(wanted, name).map(is_exclusive).max());
        }
    }

    /// Usable nodes that match the reservation's partition and features, whether free or not.
    pub(crate) fn candidate_nodes(&self, wanted: &Reservation) -> Result<Vec<NodeName>, Refusal> {
        let usable = self.matching_nodes(wanted)?.into_iter().filter(|node| node.is_usable());
        Ok(usable.map(|node| node.conf.name.clone()).collect())
    }

    /// The nodes of the reservation's partition that have its features.
    pub(super) fn matching_nodes(&self, wanted: &Reservation) -> Result<Vec<&Node>, Refusal> {
        let partition = match &wanted.partition {
            Some(name) => self.partitions.get(name),
            None => self.partition_default(),
        };
        let partition =
            partition.ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_PARTITION_NAME))?;
        let members = &self.index.members[&partition.conf.name];
        let features = wanted.features.as_deref().map(Constraint::parse);
        if let Some(None) = features {
            return Err(Refusal::from(Errno::ESLURM_INVALID_FEATURE));
        }
        let constraint = features.flatten().unwrap_or_default();
        let suits = |node: &&Node| {
            let each = constraint.each.as_ref();
            let features = each.is_none_or(|each| each.met_by(node.features_active()));
            members.contains(&node.conf.name) && features
        };
        Ok(self.nodes().filter(suits).collect())
    }

    pub(crate) fn delete_reservation(&mut self, cx: &mut Context<'_>, name: &str) -> Outcome {
        let Some(one) = self.reservations.get(name) else {
            return Err(Refusal::from(Errno::ESLURM_RESERVATION_INVALID));
        };
        let uses = |job: &Job| {
            let completes = job.flags.has(JobFlags::COMPLETING) && !one.is_revised;
            let open = !job.base.is_terminal() || completes;
            open && job.reservations().any(|own| own == name)
        };
        let blind = flurm_base::planted::is("model_deletes_reservations_in_use");
        if self.jobs.values().any(uses) && !blind {
            return Err(Refusal::from(Errno::ESLURM_RESERVATION_BUSY));
        }
        self.drop_reservation(cx, name);
        Ok(Reply::Done)
    }

    /// Handles a reservation's end: advances a recurring one, or deletes it and holds its pending
    /// jobs.
    pub(crate) fn reservation_over(&mut self, cx: &mut Context<'_>, name: &str) -> Reply {
        let early = flurm_base::planted::is("model_ends_reservations_early");
        let over = |one: &&mut Reservation| one.end <= cx.at || early;
        let Some(one) = self.reservations.get_mut(name).filter(over) else {
            return Reply::Stale;
        };
        let (recurs, flexible) = (one.has(flags::COMES_AGAIN), one.has(flags::FLEX));
        self.queue_reservation_program(name, false);
        if !flexible {
            self.end_with_reservation(cx, name);
        }
        if recurs {
            let one = self.reservations.get_mut(name).expect("looked up above");
            for _ in 0..PERIODS_MAX {
                if one.end > cx.at || !one.advance(&self.settings.zone) {
                    break;
                }
            }
            let nodes = one.nodes.clone();
            nodes.iter().for_each(|node| self.touch_node(cx, node));
            self.updated.config = self.updated.config.max(cx.at);
            cx.events.push(Event::Configured);
            return Reply::Done;
        }
        self.drop_reservation(cx, name);
        Reply::Done
    }

    /// Sets the reservation's running jobs to end after `ResvOverRun` (`job_time_limit` in Slurm).
    fn end_with_reservation(&mut self, cx: &mut Context<'_>, name: &str) {
        let at = cx.at;
        let runs = |job: &&Job| {
            matches!(job.base, JobBase::Running | JobBase::Suspended)
                && job.spec.requests.reservation.as_deref() == Some(name)
                && !(job.spec.requests.is_attracted()
                    && flurm_base::planted::is("model_spares_attracted_jobs"))
        };
        let running: Vec<_> = self.jobs.values().filter(runs).map(|job| job.id).collect();
        let follows_26_05 = self.version() >= CLUSTER_VERSION_LIMITS;
        let end = if follows_26_05 { self.reservations[name].expiry().min(at) } else { at };
        let leaves_by = Some(at.max(end + self.settings.reservation_over_run));
        for id in running {
            flurm_base::sometimes!("a job ran when its reservation ended");
            self.change_job(at, id, |job, _| job.leaves_by = leaves_by);
            self.change_details(at, id, |it| it.set_spared_while_suspended(true));
            cx.events.push(Event::JobChanged(id));
        }
    }

    pub(crate) fn drop_reservation(&mut self, cx: &mut Context<'_>, name: &str) {
        let gone = self.reservations.remove(name).expect("the reservation to drop exists");
        for node in &gone.nodes {
            self.touch_node(cx, node);
        }
        // Running jobs also lose the reservation, so that a requeue does not request it.
        let waits = |job: &&Job| {
            let ends_now = job.leaves_by.is_some_and(|end| end <= cx.at)
                && job.base != JobBase::Suspended
                && self.version() >= CLUSTER_VERSION_LIMITS;
            !ends_now
                && !job.base.is_terminal()
                && job.spec.requests.reservations().any(|own| own == name)
        };
        let waiting: Vec<_> = self.jobs.values().filter(waits).map(|job| job.id).collect();
        let holds = !gone.has(flags::NO_HOLD_JOBS)
            && !flurm_base::planted::is("model_starts_what_lost_its_reservation");
        let follows_26_05 = self.version() >= CLUSTER_VERSION_LIMITS;
        let text =
            if follows_26_05 { format!("Reservation {name} was deleted") } else { String::new() };
        for id in waiting {
            if holds && self.version() >= CLUSTER_VERSION_DETAILS {
                self.refresh_priority_inputs(cx.at);
                self.store_choice_priorities(cx.at, id);
            }
            self.change_job(cx.at, id, |job, _| {
                let requested = !job.spec.requests.is_attracted();
                let has_other = job.spec_mut().requests.leave_reservation(name);
                let replaces_hold =
                    job.hold == Hold::None || follows_26_05 && job.hold == Hold::User;
                let waits = job.base == JobBase::Pending && replaces_hold && !has_other;
                if holds && waits && requested {
                    flurm_base::sometimes!("a job was held because its reservation is over");
                    let eligible = job.eligible.filter(|_| follows_26_05);
                    crate::job::lifecycle::hold_for(job, Reason::ReservationDeleted, &text);
                    job.eligible = eligible;
                }
            });
            cx.events.push(Event::JobChanged(id));
        }
        self.updated.config = self.updated.config.max(cx.at);
        cx.events.push(Event::Configured);
    }

    /// Removes the reservations that no longer exist from a job that returns to the queue.
    pub(crate) fn forget_deleted_reservations(&mut self, at: Time, id: JobId) {
        let is_deleted = |name: &&String| !self.reservations.contains_key(*name);
        for name in
            Vec::from_iter(self.jobs[&id].spec.requests.reservations().filter(is_deleted).cloned())
        {
            self.change_job(at, id, |job, _| _ = job.spec_mut().requests.leave_reservation(&name));
        }
    }

    /// The bits that reservations set in a node's state at a time (slurm.h, `NODE_STATE_RES` and
    /// `NODE_STATE_MAINT`).
    pub fn reserved_state(&self, node: &NodeName, now: Time) -> u32 {
        let active = self.reservations.values().filter(|one| one.is_active(now));
        active.filter(|one| one.nodes.contains(node)).fold(0, |bits, one| {
            let maint = if one.has(flags::MAINT) { NodeFlags::MAINT } else { 0 };
            bits | NodeFlags::RESERVED | maint
        })
    }
}
