//! Jobs that list several reservations and run in any one of them (sbatch(1), `--reservation`).

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::Time;

use crate::{Cluster, Job, JobBase, Requests, Start};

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
    pub(crate) fn reservations(&self) -> impl Iterator<Item = &String> {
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

impl Job {
    /// All requested reservations while pending; afterwards, the chosen one.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = &String> {
        let requests = &self.spec.requests;
        let waits = self.base == JobBase::Pending;
        let all = requests.reservations().filter(move |_| waits);
        all.chain(requests.reservation.iter().filter(move |_| !waits))
    }
}

impl Cluster {
    /// Chooses the first of a job's listed reservations that allows all nodes of `start`.
    pub(crate) fn enter_reservation(&mut self, at: Time, start: &Start) {
        let Some(job) = self.jobs.get(&start.job) else { return };
        if job.spec.requests.reservations_any.is_empty() || job.base != JobBase::Pending {
            return;
        }
        // The partition may have been removed since the scheduling pass; the start is then refused.
        if !self.partitions.contains_key(&start.partition) {
            return;
        }
        let has_all = |name: &&String| {
            let mut spec = (*job.spec).clone();
            spec.requests.reservation = Some((*name).clone());
            let bounds = self.bounds_of(at, start, &spec);
            bounds.is_ok_and(|bounds| start.placements.iter().all(|part| bounds.allow(&part.node)))
        };
        let found = job.spec.requests.reservations_any.iter().find(has_all).cloned();
        if found.is_some() && found != job.spec.requests.reservation {
            self.change_job(at, start.job, |job, _| {
                Arc::make_mut(&mut job.spec).requests.reservation = found;
            });
        }
    }
}
