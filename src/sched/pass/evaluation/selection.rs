//! One attempt to select nodes for a job, with Slurm's order of checks (`select_nodes`).

use std::borrow::Cow;
use std::collections::BTreeSet;

use flurm_base::Span;
use flurm_model::reservation_flags::{ANY_NODES, FLEX};
use flurm_model::{Errno, JobLimits, Limit, NodeBounds, NodeName, Reason};

use super::Evaluator;
use super::queue::Entry;
use crate::NodeView;
use crate::backfill::timeline::{Placed, length};
use crate::pass::placement::{VACANT, within};
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::reservations::ReservationFilter;

/// Why a job does not start, as far as that affects the jobs behind it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    Busy,
    Limit,
    Reservation,
    Unsatisfiable,
    Other,
}

/// The nodes that a search has found.
enum Found {
    Nothing,
    /// They would do if they were idle.
    Possible(Placed),
    Free(Placed),
}

pub(super) fn count<T>(nodes: &[T]) -> u32 {
    u32::try_from(nodes.len()).unwrap_or(u32::MAX)
}

pub(super) fn cpus(placed: &Placed) -> u32 {
    placed.iter().map(|(_, part)| part.cpus).fold(0, u32::saturating_add)
}

impl Entry<'_> {
    /// The time limit that reservations see.
    pub(super) fn duration(&self, time_limit: Option<Limit>) -> Limit {
        time_limit.unwrap_or(self.partition.conf.time_max)
    }
}

impl<'p> Evaluator<'p, '_> {
    /// The positions of the named nodes, ascending.
    pub(super) fn positions<'n>(&self, names: impl Iterator<Item = &'n NodeName>) -> Vec<usize> {
        let (names, nodes): (BTreeSet<_>, _) = (names.collect(), &self.pass.nodes);
        (0..nodes.len()).filter(|at| names.contains(&nodes[*at].name)).take(names.len()).collect()
    }

    pub(super) fn required(&self, entry: &Entry<'_>) -> Vec<usize> {
        self.positions(entry.demand.required.iter())
    }

    /// The time limit before a deadline or the partition's default applies.
    pub(super) fn own_time_limit(&self, entry: &Entry<'_>) -> Option<Limit> {
        entry.view.spec.time_limit.map(|_| self.jobs[entry.job].job.time_limit)
    }

    fn limits<'e>(&self, entry: &'e Entry<'_>, time_limit: Option<Limit>) -> Option<JobLimits<'e>>
    where
        'p: 'e,
    {
        Some(self.pass.ledger.as_ref()?.of_job(
            &entry.view.spec,
            &entry.partition.conf.name,
            time_limit,
        ))
    }

    pub(super) fn meets_job_limits(
        &mut self,
        entry: &Entry<'_>,
        time_limit: Option<Limit>,
    ) -> bool {
        let found = self
            .limits(entry, time_limit)
            .and_then(|it| it.before_selection(entry.view.time_limit_fixed));
        self.jobs[entry.job].passes(found.map(|it| it.reason))
    }

    pub(super) fn meets_node_limits(&mut self, entry: &Entry<'_>) -> bool {
        let found = self.limits(entry, None).and_then(|it| it.on_node_count());
        self.jobs[entry.job].passes(found.map(|it| it.reason))
    }

    /// Checks the TRES of a job that has no allocation on its `nodes`. It gets all GRES of `whole`.
    pub(super) fn meets_tres_limits(
        &mut self,
        entry: &Entry<'_>,
        time_limit: Option<Limit>,
        nodes: u32,
        whole: &[usize],
    ) -> bool {
        let (spec, all) = (&entry.view.spec, &self.pass.nodes);
        let cpus = self.jobs[entry.job].cpus.unwrap_or(spec.size.cpus_min);
        let estimate =
            || (cpus, nodes, entry.partition.nodes.iter().min().map_or(0, |at| all[*at].memory_mb));
        let gres = Vec::from_iter(whole.iter().flat_map(|at| all[*at].gres_parts()));
        let found =
            self.limits(entry, time_limit).and_then(|it| it.on_estimate_with(estimate, &gres));
        self.jobs[entry.job].passes(found.map(|it| it.reason))
    }

    /// Applies the partition's access lists. That of accounts leaves no reason.
    pub(super) fn access_error(&mut self, entry: &Entry<'_>, is_qos_only: bool) -> Option<Errno> {
        let (spec, conf) = (&entry.view.spec, &entry.partition.conf);
        let errno = self
            .cluster
            .access_error(spec, conf, spec.uid)
            .filter(|it| !is_qos_only || *it == Errno::ESLURM_INVALID_QOS)?;
        match errno {
            Errno::ESLURM_INVALID_QOS => self.jobs[entry.job].set(Reason::QosNotAllowed),
            Errno::ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP => {
                self.jobs[entry.job].set(Reason::AccountNotAllowed)
            }
            _ if self.cluster.unknown_users().contains(&spec.uid) => {
                self.jobs[entry.job].set(Reason::AccountNotAllowed);
            }
            _ => {}
        }
        Some(errno)
    }

    /// Selects among `nodes` as if they were idle. A job gives up nodes of its range for `--switches`.
    pub(super) fn test(
        &self,
        entry: &Entry<'_>,
        demand: &Demand,
        nodes: &[usize],
    ) -> Option<Placed> {
        let demand = demand.fenced(&entry.partition.closed_when_idle.clone().into());
        let (mut test, vacant) = (demand.as_test(), self.pass.vacant.of(self.pass.snapshot));
        test.switches_max = demand.switches_max;
        place(&test, vacant, nodes).or_else(|| {
            test.switches_max.take()?;
            test.nodes_wanted = test.nodes_min;
            place(&test, vacant, nodes)
        })
    }

    /// Places a job on free resources, or else on those that it may preempt.
    pub(super) fn place_now(
        &self,
        entry: &Entry<'_>,
        bounds: &NodeBounds,
        allowed: &[usize],
    ) -> Option<Placed> {
        let (pass, room) = (self.pass, &self.pass.snapshot.room);
        let demands = pass.quotas.beside(
            entry.partition,
            pass.fenced(std::slice::from_ref(&entry.demand), entry.partition, bounds, None),
        );
        place(&demands[0], &pass.nodes, allowed).or_else(|| {
            let rank = room.ranks.rank(
                &entry.view.spec,
                entry.view.priority,
                &entry.partition.conf,
                false,
            );
            let victims = room.victims.iter().filter(|one| room.ranks.yields(&one.rank, &rank));
            let mut nodes: Cow<'_, [NodeView]> = Cow::Borrowed(&pass.nodes);
            victims.flat_map(|one| &one.parts).for_each(|part| part.give_back(nodes.to_mut()));
            matches!(nodes, Cow::Owned(_)).then(|| place(&demands[0], &nodes, allowed))?
        })
    }

    /// Tries a job on the `available` nodes, and leaves the reason and the estimates in it.
    pub(super) fn select(
        &mut self,
        entry: &Entry<'_>,
        time_limit: Option<Limit>,
        available: &[bool],
    ) -> Failure {
        if !self.meets_job_limits(entry, time_limit) {
            return Failure::Limit;
        }
        if self.access_error(entry, false).is_some() {
            return Failure::Other;
        }
        let (bounds, suitable) = match self.suitable_nodes(entry, entry.duration(time_limit)) {
            Ok(found) => found,
            Err((reason, failure)) => {
                self.jobs[entry.job].set(reason);
                return failure;
            }
        };
        if !self.required(entry).iter().all(|at| suitable.contains(at)) {
            return Failure::Unsatisfiable;
        }
        if !self.meets_node_limits(entry) {
            return Failure::Limit;
        }
        let (found, reason, failure) = self.search(entry, &bounds, &suitable, available);
        let lacks_topology_unit = matches!(found, Found::Possible(_))
            && self.fits_without_topology(entry, &bounds, &suitable, available);
        let is_within_limits = match found {
            Found::Nothing => {
                self.meets_tres_limits(entry, time_limit, entry.demand.nodes_wanted, &[])
            }
            Found::Possible(placed) => {
                self.jobs[entry.job].nodes = Some(count(&placed));
                let whole = Vec::from_iter(
                    placed.iter().filter(|(_, part)| part.whole_node).map(|(at, _)| *at),
                );
                self.meets_tres_limits(entry, time_limit, count(&placed), &whole)
            }
            Found::Free(placed) => {
                let parts = placed.iter().map(|(_, part)| &part.placement);
                let limit = self.limits(entry, time_limit).and_then(|it| it.on_placements(parts));
                let traces = &mut self.jobs[entry.job];
                (traces.nodes, traces.cpus) = (Some(count(&placed)), Some(cpus(&placed)));
                // The pass has not started the job, and may know of a limit on other nodes.
                let known = self
                    .pass
                    .reasons
                    .get(&entry.view.id)
                    .map(|it| it.0)
                    .filter(|it| it.is_limit() && !traces.job.has_choices());
                traces.passes(limit.map(|it| it.reason).or(known))
            }
        };
        if !is_within_limits {
            return Failure::Limit;
        }
        self.jobs[entry.job].set(reason);
        self.jobs[entry.job].lacks_topology_unit = lacks_topology_unit;
        failure
    }

    /// Whether only its topology, apart from `--switches`, keeps a job from the free nodes.
    fn fits_without_topology(
        &self,
        entry: &Entry<'_>,
        bounds: &NodeBounds,
        suitable: &[usize],
        available: &[bool],
    ) -> bool {
        // Slurm has no description for a job that names nodes and may share them.
        let is_described = entry.demand.required.is_empty() || entry.demand.needs.whole_node;
        let Some(near) = entry.demand.near.as_ref().filter(|_| is_described) else {
            return false;
        };
        let mut allowed =
            near.open_among(&self.pass.nodes, &within(&self.pass.nodes, bounds, suitable));
        allowed.retain(|at| available[*at]);
        let mut plain = entry.demand.clone();
        plain.switches_max = None;
        let fits_in_tree = !near.is_strict() && place(&plain, &self.pass.nodes, &allowed).is_some();
        plain.near = None;
        !fits_in_tree && place(&plain, &self.pass.nodes, &allowed).is_some()
    }

    /// The nodes of the partition and the job's reservation that have its features and its minimum
    /// size (`_build_node_list`).
    fn suitable_nodes(
        &self,
        entry: &Entry<'_>,
        duration: Limit,
    ) -> Result<(NodeBounds, Vec<usize>), (Reason, Failure)> {
        let (snapshot, spec, nodes) = (self.pass.snapshot, &*entry.view.spec, &self.pass.nodes);
        let bounds = ReservationFilter::new(snapshot, spec, duration).bounds(snapshot.now);
        let mut members = entry.partition.nodes.clone();
        if let Some(own) = entry.reservation {
            let run: Span = length(duration, Limit::Max(0));
            let outlasts =
                spec.requests.is_attracted() && !own.has(FLEX) && snapshot.now + run > own.end;
            if outlasts || !self.cluster.reservation_admits(own, spec, &entry.partition.conf.name) {
                return Err((Reason::Reservation, Failure::Unsatisfiable));
            }
            let bounds =
                bounds.as_ref().map_err(|_| (Reason::Reservation, Failure::Reservation))?;
            members.retain(|at| bounds.allow(&nodes[*at].name));
            if !self.required(entry).iter().all(|at| members.contains(at)) {
                return Err((Reason::Reservation, Failure::Unsatisfiable));
            }
            if members.is_empty() && self.meets_other_reservation(entry, bounds) {
                return Err((Reason::RequiredNodeNotAvailable, Failure::Reservation));
            }
        }
        let memory_mb = spec.size.memory.map_or(0, |memory| memory.on_node(1, 0));
        members.retain(|at| {
            let node = &nodes[*at];
            entry.demand.suits(node)
                && node.cpus + node.cpus_kept >= spec.size.cpus_on_each_node()
                && node.memory_mb >= memory_mb
        });
        match members.is_empty() {
            true => Err((Reason::BadConstraints, Failure::Unsatisfiable)),
            false => Ok((bounds.unwrap_or_default(), members)),
        }
    }

    /// Whether another reservation takes some of the job's nodes.
    fn meets_other_reservation(&self, entry: &Entry<'_>, bounds: &NodeBounds) -> bool {
        let confining = entry.reservation.filter(|own| !own.has(FLEX | ANY_NODES));
        let own = confining.map(|own| self.positions(own.nodes.iter()));
        let is_lost = |at: &usize| {
            !bounds.allow(&self.pass.nodes[*at].name)
                && own.as_ref().is_none_or(|own| own.binary_search(at).is_ok())
        };
        entry.partition.nodes.iter().any(is_lost)
            || entry.reservation.is_none() && bounds.has_parts()
    }

    /// Tries the free resources, then the available nodes, then all (`_pick_best_nodes`).
    fn search(
        &self,
        entry: &Entry<'_>,
        bounds: &NodeBounds,
        suitable: &[usize],
        available: &[bool],
    ) -> (Found, Reason, Failure) {
        let pass = self.pass;
        let mut allowed = within(&pass.nodes, bounds, suitable).into_owned();
        allowed.retain(|at| available[*at]);
        if !self.required(entry).iter().all(|at| allowed.contains(at)) {
            return (Found::Nothing, Reason::RequiredNodeNotAvailable, Failure::Other);
        }
        let has_licenses = pass.licenses.choose(&entry.view.spec).is_some();
        if has_licenses && let Some(placed) = self.place_now(entry, bounds, &allowed) {
            return (Found::Free(placed), Reason::Resources, Failure::Busy);
        }
        let is_busy = |at: &&usize| {
            let node = &pass.nodes[**at];
            pass.snapshot.room.ranks.is_off()
                && (node.whole_node_taken || entry.demand.needs.whole_node && node.jobs > 0)
        };
        // A partly reserved node is not offered to an exclusive job.
        let parts = bounds.availability(&pass.snapshot.parts, None);
        let is_offered = |at: &&usize| {
            !entry.demand.needs.whole_node || !parts.contains_key(&pass.nodes[**at].name)
        };
        let busy = allowed.iter().filter(is_offered).filter(is_busy).count();
        let demand = &pass.fenced(
            std::slice::from_ref(&entry.demand),
            entry.partition,
            bounds,
            Some(VACANT),
        )[0];
        // A test disregards reserved cores, but not reserved devices.
        let is_by_cores = !demand.needs.whole_node
            && flurm_model::shape::request::gres_requests(&entry.view.spec).is_empty();
        let demand = if is_by_cores { &entry.demand } else { demand };
        let on_available = (allowed.len() - busy >= demand.nodes_min as usize)
            .then(|| self.test(entry, demand, &allowed))
            .flatten();
        let lacks_nodes = on_available.is_none() && busy == 0;
        // A partly reserved node is merely unavailable to an exclusive job.
        let anywhere = if demand.needs.whole_node && entry.reservation.is_none() {
            &entry.demand
        } else {
            demand
        };
        let possible = on_available.or_else(|| self.test(entry, anywhere, suitable));
        // A maintenance ends the search for other reservations.
        let is_reserved = || {
            self.meets_other_reservation(entry, bounds)
                && (entry.reservation.is_some()
                    || pass.nodes.iter().any(|node| bounds.allow(&node.name)))
        };
        let (reason, failure) = match possible {
            None if is_reserved() => (Reason::Reservation, Failure::Reservation),
            _ if !has_licenses => (Reason::Licenses, Failure::Other),
            None => (Reason::Resources, Failure::Unsatisfiable),
            Some(_) if lacks_nodes => (Reason::RequiredNodeNotAvailable, Failure::Other),
            Some(_) => (Reason::Resources, Failure::Busy),
        };
        (possible.map_or(Found::Nothing, Found::Possible), reason, failure)
    }
}
