//! Decides whether to preempt running jobs for a pending one.
//!
//! Resources already being released are counted first and promised to one job only. If they do not
//! suffice, victims are chosen and a dry run of the pass without them must confirm that the job
//! starts. If the victims are already suspended, the dry run supplies the placement.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;
use flurm_model::{JobBase, Limit, LimitUsage, PartitionName, Rank, Start};

use crate::backfill::licenses::LicenseCounts;
use crate::backfill::timeline::Placed;
use crate::pass::queue::queue;
use crate::preempt::selection::{Selection, released_licenses};
use crate::preempt::victims::{Preempt, PreemptCandidates, ProjectedNodes, Victim};
use crate::select::demand::Demand;
use crate::{JobView, NodeView, PartitionView, Policy, Snapshot};

/// Maximum dry runs per pass; further requests are left to the next pass.
const DRY_RUNS_MAX: u32 = 20;

/// A job that does not fit in a partition.
pub(crate) struct PreemptRequest<'p> {
    pub(crate) job: &'p JobView,
    pub(crate) partition: &'p PartitionView,
    pub(crate) demands: &'p [Demand],
    /// Allowed nodes, by ascending weight.
    pub(crate) allowed: &'p [usize],
    /// Allowed nodes without a backfill booking.
    pub(crate) unbooked: &'p [usize],
    /// The nodes, cores and devices that reservations leave to it.
    pub(crate) bounds: &'p flurm_model::NodeBounds,
    /// Tasks of it that start in this pass.
    pub(crate) started: u32,
    /// Licenses that the next task needs beyond the free ones (`reclaim_licenses`).
    pub(crate) missing: &'p [(String, u32)],
}

impl<'p> PreemptRequest<'p> {
    /// The demands once `victims` and the ending jobs have left their shared or reserved resources.
    pub(super) fn demands_without(
        &self,
        snapshot: &Snapshot,
        victims: &[&Victim],
    ) -> Cow<'p, [Demand]> {
        let gone = victims.iter().flat_map(|one| &one.parts).chain(&snapshot.room.going);
        let mut demands = Cow::Borrowed(self.demands);
        if self.bounds.has_parts() {
            let fences = self
                .bounds
                .availability(&reserved_parts_without(snapshot, gone.clone()), None)
                .into();
            demands = self.demands.iter().map(|demand| demand.fenced(&fences)).collect();
        }
        if demands.iter().any(|demand| demand.overlapping.is_some()) {
            for jobs in demands.to_mut().iter_mut().filter_map(|demand| demand.overlapping.as_mut())
            {
                jobs.release(gone.clone().map(|part| part.job));
            }
        }
        demands
    }

    /// The job's preemption rank.
    fn rank(&self, snapshot: &Snapshot) -> Rank {
        let (job, conf) = (self.job, &self.partition.conf);
        let own = job.spec.requests.reservation.as_ref();
        let lends = own.is_some_and(|own| {
            snapshot.reservations.iter().any(|one| one.name == *own && one.lends_for.0 > 0)
        });
        snapshot.room.ranks.rank(&job.spec, job.priority, conf, lends)
    }
}

/// Result of a preemption request.
pub(crate) enum PreemptOutcome {
    /// Resources already being released suffice.
    Promised,
    /// These jobs must be preempted.
    Preempt(Preempt),
    /// The job starts on the cores of suspended jobs.
    Starts(Start),
    /// Preemption does not help.
    Nobody,
}

/// Cache key of a request that no set of victims satisfies. It ends with the number of allowed nodes.
type FailedRequest = (PartitionName, Rank, Demand, Limit, LicenseCounts, usize);

/// Preemption state of one pass.
pub(crate) struct PreemptPlanner<'a> {
    snapshot: &'a Snapshot,
    policy: &'a Policy,
    /// Limit usage at the start of the pass.
    ledger: Option<LimitUsage<'a>>,
    later: Option<ProjectedNodes>,
    /// Licenses that are being released and are not promised yet.
    returning: BTreeMap<&'a str, u32>,
    dry_runs: u32,
    failed: BTreeSet<FailedRequest>,
    /// The partial-node reservations of which this pass has allocated or promised something. Only the
    /// next snapshot tells which of their cores are left.
    claimed: BTreeSet<&'a str>,
}

impl<'a> PreemptPlanner<'a> {
    pub(crate) fn new(
        snapshot: &'a Snapshot,
        ledger: &Option<LimitUsage<'a>>,
        policy: &'a Policy,
    ) -> Self {
        let ledger = ledger.as_ref().filter(|_| !snapshot.room.ranks.is_off()).cloned();
        let mut returning = BTreeMap::<&str, u32>::new();
        for (name, count) in returning_licenses(snapshot, policy).flatten() {
            let sum = returning.entry(name).or_default();
            *sum = sum.saturating_add(*count);
        }
        Self {
            snapshot,
            policy,
            ledger,
            later: None,
            returning,
            dry_runs: 0,
            failed: BTreeSet::new(),
            claimed: BTreeSet::new(),
        }
    }

    /// Whether preemption is off or no resources can be released.
    pub(crate) fn is_idle(&self) -> bool {
        let room = &self.snapshot.room;
        room.ranks.is_off() || room.victims.is_empty() && room.going.is_empty()
    }

    fn partial_reservation(&self, job: &JobView) -> Option<&'a str> {
        let name = job.spec.requests.reservation.as_ref()?;
        Some(
            &self
                .snapshot
                .reservations
                .iter()
                .find(|one| one.name == *name && one.is_partial())?
                .name,
        )
    }

    /// Records a start.
    pub(crate) fn start(&mut self, job: &JobView, placed: &Placed) {
        self.claimed.extend(self.partial_reservation(job));
        if let Some(later) = &mut self.later {
            later.promise(placed);
        }
    }

    /// Seeks resources for a job or its next array tasks. `nodes` reflects all earlier starts.
    pub(crate) fn ask(
        &mut self,
        request: &PreemptRequest<'_>,
        nodes: &[NodeView],
    ) -> PreemptOutcome {
        let reservation = self.partial_reservation(request.job);
        if reservation.is_some_and(|name| self.claimed.contains(name)) {
            return PreemptOutcome::Nobody;
        }
        let demands = request.demands_without(self.snapshot, &[]);
        let room = &self.snapshot.room;
        self.later.get_or_insert_with(|| ProjectedNodes::new(nodes, room));
        let claims = self.suspended_for(request);
        let missing = self.still_missing(request.missing);
        if !missing.is_empty() {
            let request = PreemptRequest { missing: &missing, ..*request };
            let chosen = self.choose_victims(&request, request.started);
            return chosen.map_or(PreemptOutcome::Nobody, PreemptOutcome::Preempt);
        }
        for nth in request.started..request.job.tasks_startable {
            let later = self.later.as_mut().expect("initialized above");
            let placed = later.place_without(&demands, request.allowed, &claims);
            if placed.is_some()
                && !claims.is_empty()
                && let Some(start) = self.dry_run(request, &claims, nth, false)
            {
                flurm_base::sometimes!("a job starts where another stands aside");
                return PreemptOutcome::Starts(start);
            }
            let Some(placed) = placed else {
                let summary =
                    self.choose_victims(&PreemptRequest { missing: &[], ..*request }, nth);
                let promised = if nth > request.started {
                    PreemptOutcome::Promised
                } else {
                    PreemptOutcome::Nobody
                };
                return summary.map_or(promised, PreemptOutcome::Preempt);
            };
            if let Some(preempt) = self.avoid_bookings(request, &demands, &claims, nth) {
                return PreemptOutcome::Preempt(preempt);
            }
            let later = self.later.as_mut().expect("initialized above");
            later.promise(&placed);
            self.claimed.extend(reservation);
            if !request.missing.is_empty() || reservation.is_some() {
                break;
            }
        }
        for (name, count) in request.missing {
            if let Some(returning) = self.returning.get_mut(name.as_str()) {
                *returning = returning.saturating_sub(*count);
            }
        }
        PreemptOutcome::Promised
    }

    /// Chooses victims on unbooked nodes for a job that fits only where it would delay an earlier one.
    fn avoid_bookings(
        &mut self,
        request: &PreemptRequest<'_>,
        demands: &[Demand],
        suspended: &[&Victim],
        nth: u32,
    ) -> Option<Preempt> {
        let allowed = request.unbooked;
        if allowed.is_empty()
            || allowed.len() == request.allowed.len()
            || self.later.as_mut()?.place_without(demands, allowed, suspended).is_some()
        {
            return None;
        }
        let preempt =
            self.choose_victims(&PreemptRequest { allowed, missing: &[], ..*request }, nth)?;
        // The job may end before the booking begins, and wait only for jobs that are leaving.
        self.dry_run(request, suspended, nth, true).is_none().then_some(preempt)
    }

    /// The part of `missing` that ending jobs do not release.
    fn still_missing(&self, missing: &[(String, u32)]) -> LicenseCounts {
        let returning = |name: &str| self.returning.get(name).copied().unwrap_or(0);
        let left = missing
            .iter()
            .map(|(name, count)| (name.clone(), count.saturating_sub(returning(name))));
        left.filter(|(_, count)| *count > 0).collect()
    }

    /// The running jobs that a job of `rank` may preempt. One exempt component protects a hetjob.
    fn candidates(&self, rank: &Rank) -> Vec<&'a Victim> {
        let (room, policy) = (&self.snapshot.room, self.policy);
        let is_exempt = |one: &Victim| {
            let exceeds = |most| policy.job(one.job).is_some_and(|job| job.priority > most);
            policy.preemption.priority_max.is_some_and(exceeds)
        };
        let yields =
            |one: &&Victim| !one.is_aside && room.ranks.yields(&one.rank, rank) && !is_exempt(one);
        let mut candidates: Vec<&Victim> = room.victims.iter().filter(yields).collect();
        let all: BTreeSet<JobId> = candidates.iter().map(|one| one.job).collect();
        candidates.retain(|one| self.components(one.job).all(|id| all.contains(&id)));
        candidates
    }

    /// The running components of the hetjob that `job` belongs to, if any.
    fn components(&self, job: JobId) -> impl Iterator<Item = JobId> {
        let het = self.policy.job(job).and_then(|job| job.het.as_ref());
        let runs =
            |id: &JobId| self.policy.job(*id).is_some_and(|job| job.base == JobBase::Running);
        het.into_iter().flat_map(|het| het.members.iter().copied()).filter(runs)
    }

    /// Suspended jobs that this job may preempt.
    fn suspended_for(&self, request: &PreemptRequest<'_>) -> Vec<&'a Victim> {
        let (room, rank) = (&self.snapshot.room, request.rank(self.snapshot));
        let yields = |one: &&Victim| one.is_aside && room.ranks.yields(&one.rank, &rank);
        room.victims.iter().filter(yields).collect()
    }

    /// Chooses victims so that one more task starts after the first `before`.
    fn choose_victims(&mut self, request: &PreemptRequest<'_>, before: u32) -> Option<Preempt> {
        let PreemptRequest { job, partition, demands, missing, .. } = *request;
        let rank = request.rank(self.snapshot);
        let last = demands.last()?.clone();
        let failed = (
            partition.conf.name.clone(),
            rank.clone(),
            last,
            job.time_limit,
            missing.to_vec(),
            request.allowed.len(),
        );
        if request.bounds.is_open() && self.failed.contains(&failed) {
            return None;
        }
        let (candidates, suspended) = (self.candidates(&rank), &self.suspended_for(request));
        // Prefer unbooked nodes: a booked one may not stay free long enough.
        let all = Some(request.allowed).filter(|all| all.len() > request.unbooked.len());
        for allowed in std::iter::once(request.unbooked).chain(all) {
            let (policy, nodes) = (self.policy, self.later.as_mut()?);
            let selection = Selection {
                policy,
                nodes,
                snapshot: self.snapshot,
                request,
                allowed,
                suspended,
                missing,
            };
            let Some(mut victims) = selection.choose(&candidates) else { continue };
            let components: BTreeSet<JobId> =
                victims.iter().flat_map(|one| self.components(one.job)).collect();
            victims.retain(|one| !components.contains(&one.job));
            victims.extend(candidates.iter().filter(|one| components.contains(&one.job)));
            if self.dry_runs >= DRY_RUNS_MAX {
                return None;
            }
            self.dry_runs += 1;
            let gone: Vec<&Victim> = victims.iter().chain(suspended).copied().collect();
            if self.dry_run(request, &gone, before, true).is_some() {
                flurm_base::sometimes!("the planner asked jobs to make room");
                let victims = victims.into_iter().map(|one| (one.job, one.attempt)).collect();
                let partition = job.target(&partition.conf.name);
                return Some(Preempt { job: job.id, attempt: job.attempt, partition, victims });
            }
        }
        flurm_base::sometimes!("no victims would help a job");
        if request.bounds.is_open() {
            self.failed.insert(failed);
        }
        None
    }

    /// Runs a pass over the job and its predecessors, with limits, as if `victims` were gone. With
    /// `later`, pending releases count as free too. Returns the start that follows the first
    /// `before`.
    fn dry_run(
        &self,
        request: &PreemptRequest<'_>,
        victims: &[&Victim],
        before: u32,
        later: bool,
    ) -> Option<Start> {
        let snapshot = self.snapshot;
        let going = snapshot.room.going.iter().filter(|_| later);
        let (mut nodes, mut leaves) = (snapshot.nodes.clone(), snapshot.leaves.clone());
        let gone = victims.iter().flat_map(|one| &one.parts).chain(going);
        for part in gone.clone() {
            part.give_back(&mut nodes);
            part.forget(&mut leaves);
        }
        let (id, name) = (request.job.id, &request.partition.conf.name);
        let is_it = |(job, partition): &(&JobView, &PartitionView)| {
            job.id == id && partition.conf.name == *name && job.spec.qos == request.job.spec.qos
        };
        let earlier = queue(snapshot).into_iter().take_while(|entry| !is_it(entry));
        let earlier: BTreeSet<JobId> = earlier.map(|(job, _)| job.id).collect();
        let served = |job: &&JobView| job.id == id || earlier.contains(&job.id);
        let mut licenses = snapshot.licenses.clone();
        if later && self.policy.preemption.reclaims_licenses {
            let released = victims.iter().map(|one| released_licenses(self.policy, one));
            released
                .chain(returning_licenses(snapshot, self.policy))
                .for_each(|held| licenses.give_back(held));
        }
        let trial_snapshot = Snapshot {
            now: snapshot.now,
            select: snapshot.select,
            planned_max: snapshot.planned_max,
            over_time_limit: snapshot.over_time_limit,
            leaves,
            nodes,
            partitions: snapshot.partitions.clone(),
            pending: snapshot.pending.iter().filter(served).cloned().collect(),
            licenses,
            reservations: snapshot.reservations.clone(),
            parts: reserved_parts_without(snapshot, gone),
            room: PreemptCandidates {
                ranks: snapshot.room.ranks.clone(),
                ..PreemptCandidates::default()
            },
            near: snapshot.near,
        };
        let plan = crate::plan_under(&trial_snapshot, self.ledger.clone(), self.policy);
        let is_its = |start: &Start| start.job == id && start.partition == request.job.target(name);
        plan.starts.into_iter().filter(is_its).nth(before as usize)
    }
}

/// The partial-node reservations after some releases. A suspended job stays on its cores.
fn reserved_parts_without<'v>(
    snapshot: &Snapshot,
    gone: impl Iterator<Item = &'v super::victims::VictimAllocation>,
) -> flurm_model::ReservedParts {
    let mut parts = snapshot.parts.clone();
    for one in gone.filter(|one| !one.stays) {
        if let Some(places) = &one.places {
            parts.release(&snapshot.nodes[one.node].name, places);
        }
    }
    parts
}

/// With `reclaim_licenses`, the licenses of each job that is ending or being preempted.
fn returning_licenses<'a>(
    snapshot: &Snapshot,
    policy: &'a Policy,
) -> impl Iterator<Item = &'a [(String, u32)]> + use<'a> {
    let parts = snapshot.room.going.iter().filter(|_| policy.preemption.reclaims_licenses);
    let ids: BTreeSet<JobId> = parts.map(|part| part.job).collect();
    let jobs = ids.into_iter().filter_map(|id| policy.job(id));
    jobs.filter(|job| job.end.is_some() || job.preempt_grace.is_some()).map(|job| &job.licenses[..])
}
