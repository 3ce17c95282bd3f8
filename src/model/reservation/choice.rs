//! Jobs whose reservation is chosen when they start: those that list several (sbatch(1),
//! `--reservation`), and those that a `MAGNETIC` one attracts.

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::Time;

use crate::{Cluster, Job, JobBase, JobSpec, NodeBounds, Requests, Reservation, Start};

impl Requests {
    /// Sets the reservations from a `--reservation` value: `a`, or `a,b` for either.
    pub fn reserve(&mut self, text: Option<&str>) {
        let mut seen = BTreeSet::new();
        let listed = text.unwrap_or("").split(',');
        let distinct = listed.filter(|name| !name.is_empty() && seen.insert(*name));
        let names: Vec<String> = distinct.map(str::to_owned).collect();
        self.reservation = names.first().cloned();
        self.reservations_any = if names.len() > 1 { names } else { Vec::new() };
    }

    /// The `--reservation` value, regardless of which reservation was chosen.
    pub fn reservation_text(&self) -> Option<String> {
        match self.reservations_any.is_empty() {
            true => self.reservation.clone(),
            false => Some(self.reservations_any.join(",")),
        }
    }

    /// All requested reservations.
    pub fn reservations(&self) -> impl Iterator<Item = &String> {
        let one = self.reservation.iter().filter(|_| self.reservations_any.is_empty());
        self.reservations_any.iter().chain(one)
    }

    /// Removes a deleted reservation from the request and returns whether another remains.
    pub(crate) fn leave_reservation(&mut self, name: &str) -> bool {
        self.reservations_any.retain(|other| other != name);
        if self.reservation.as_deref() == Some(name) {
            self.reservation = self.reservations_any.first().cloned();
        }
        if self.reservations_any.len() == 1 {
            self.reservations_any.clear();
        }
        self.reservation.is_some()
    }
}

impl NodeBounds {
    /// Removes the `MAGNETIC` reservations from the nodes of a job without a reservation. A job runs
    /// either within one of them or outside all.
    pub fn exclude_magnetic<'r>(
        &mut self,
        reservations: impl Iterator<Item = &'r Reservation>,
        spec: &JobSpec,
        at: Time,
    ) {
        let applies = |one: &&Reservation| {
            spec.requests.reservation.is_none()
                && one.is_magnetic()
                && one.is_active(at)
                && !one.lends_to(spec)
        };
        for one in reservations.filter(applies) {
            if one.parts.is_empty() {
                self.barred.extend(one.nodes.iter().cloned());
            } else if !self.parts_kept.contains(&one.name) {
                self.parts_kept.push(one.name.clone());
            }
        }
    }
}

impl Job {
    /// All requested reservations while pending; afterwards, the chosen one.
    pub fn reservations(&self) -> impl Iterator<Item = &String> {
        let requests = &self.spec.requests;
        let waits = self.base == JobBase::Pending;
        let all = requests.reservations().filter(move |_| waits && !requests.is_attracted());
        all.chain(requests.reservation.iter().filter(move |_| !waits))
    }
}

impl Cluster {
    /// Chooses the reservation in which `start` takes place, if the job leaves a choice.
    pub(crate) fn enter_reservation(
        &mut self,
        at: Time,
        start: &Start,
        selected: &[crate::Chosen],
    ) {
        let Some(job) = self.jobs.get(&start.job) else { return };
        // The partition may have been removed since the scheduling pass; the start is then refused.
        if job.base != JobBase::Pending || !self.partitions.contains_key(&start.partition) {
            return;
        }
        let requests = &job.spec.requests;
        if requests.reservation.is_none() || requests.is_attracted() {
            self.enter_magnetic(at, start, selected);
        } else if !requests.reservations_any.is_empty() {
            self.enter_listed(at, start);
        }
    }

    /// Whether the reservation in `spec` admits the job and allows all nodes of `start`.
    fn is_within(&self, at: Time, start: &Start, spec: &JobSpec) -> bool {
        let own = spec.requests.reservation.as_ref().and_then(|name| self.reservations.get(name));
        let has_all = |bounds: NodeBounds| start.placements.iter().all(|it| bounds.allow(&it.node));
        own.is_some_and(|own| self.reservation_admits(own, spec, &start.partition))
            && self.bounds_of(at, start, spec).is_ok_and(has_all)
    }

    /// Chooses the first `MAGNETIC` reservation in which `start` is valid, or else none.
    fn enter_magnetic(&mut self, at: Time, start: &Start, selected: &[crate::Chosen]) {
        let job = &self.jobs[&start.job];
        let attracted = self.reservations.values().filter(|one| one.is_magnetic()).map(|one| {
            let mut spec = (*job.spec).clone();
            spec.requests.attract(&one.name);
            spec
        });
        let specs: Vec<JobSpec> =
            attracted.filter(|spec| self.is_within(at, start, spec)).collect();
        for spec in specs {
            self.change_job(at, start.job, |job, _| job.spec = Arc::new(spec));
            if self.check_start(at, start, selected).is_ok() {
                flurm_base::sometimes!("a MAGNETIC reservation attracted a job");
                return;
            }
        }
        if self.jobs[&start.job].spec.requests.is_attracted() {
            self.change_job(at, start.job, |job, _| {
                job.spec_mut().requests.reserve(None);
            });
        }
    }

    /// Chooses the first of a job's listed reservations that allows all nodes of `start`.
    fn enter_listed(&mut self, at: Time, start: &Start) {
        let job = &self.jobs[&start.job];
        let has_all = |name: &&String| {
            let mut spec = (*job.spec).clone();
            spec.requests.reservation = Some((*name).clone());
            self.is_within(at, start, &spec)
        };
        let found = job.spec.requests.reservations_any.iter().find(has_all).cloned();
        if found.is_some() && found != job.spec.requests.reservation {
            self.change_job(at, start.job, |job, _| {
                job.spec_mut().requests.reservation = found;
            });
        }
    }
}
