//! Jobs that name several reservations run in one of them (sbatch(1), `--reservation`).

use std::sync::Arc;

use flurm_base::Time;

use crate::{Cluster, Job, JobBase, Requests, Start};

impl Requests {
    /// Names reservations as users do: `a`, or `a,b` for any one of them.
    pub fn reserve(&mut self, text: Option<&str>) {
        let mut names: Vec<String> = Vec::new();
        for name in text.unwrap_or("").split(',').filter(|name| !name.is_empty()) {
            if !names.iter().any(|known| known == name) {
                names.push(name.to_owned());
            }
        }
        self.reservation = names.first().cloned();
        self.reservations_any = if names.len() > 1 { names } else { Vec::new() };
    }

    /// The same text again, whichever of them the job is in.
    pub fn reservation_text(&self) -> Option<String> {
        match self.reservations_any.is_empty() {
            true => self.reservation.clone(),
            false => Some(self.reservations_any.join(",")),
        }
    }

    /// All reservations that it names.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = &String> {
        let one = self.reservation.iter().filter(|_| self.reservations_any.is_empty());
        self.reservations_any.iter().chain(one)
    }

    /// Forgets a reservation that is gone. Whether another is left that was named.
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
    /// The reservations that it may yet run in, or the one where it does.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = &String> {
        let requests = &self.spec.requests;
        let waits = self.base == JobBase::Pending;
        let all = requests.reservations().filter(move |_| waits);
        all.chain(requests.reservation.iter().filter(move |_| !waits))
    }
}

impl Cluster {
    /// Puts a job that named several reservations into the first of them that has the nodes it is to get.
    pub(crate) fn enter_reservation(&mut self, at: Time, start: &Start) {
        let Some(job) = self.jobs.get(&start.job) else { return };
        if job.spec.requests.reservations_any.is_empty() || job.base != JobBase::Pending {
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
