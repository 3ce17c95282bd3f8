//! Local, unreplicated records of the salloc and srun clients that wait for this controller.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use flurm_base::JobId;
use flurm_model::StepSpec;

/// Steps that wait for others, over all jobs; beyond it clients find out by asking again.
const WAITERS_MAX: usize = 4_096;

/// Answers that named nodes and may still be remembered.
const ANSWERS_MAX: usize = 4_096;

/// Requests for allocations that are being answered (false), or were answered with nodes (true): their
/// clients listen for no news of them any more, and another program may have their port.
#[derive(Default)]
pub(crate) struct Answers {
    jobs: Mutex<BTreeMap<JobId, bool>>,
}

impl Answers {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<JobId, bool>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn begin(&self, job: JobId) {
        let mut jobs = self.lock();
        if jobs.len() >= ANSWERS_MAX {
            jobs.retain(|_, has_nodes| !*has_nodes);
        }
        jobs.insert(job, false);
    }

    pub(crate) fn end(&self, job: JobId, has_nodes: bool) {
        let mut jobs = self.lock();
        if has_nodes {
            jobs.insert(job, true);
        } else {
            jobs.remove(&job);
        }
    }
}

/// The sruns that wait for CPUs of their job.
#[derive(Default)]
pub(crate) struct Waiters {
    waiting: Mutex<BTreeMap<JobId, Vec<Waiter>>>,
}

pub(crate) struct Waiter {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) release: u16,
}

impl Waiters {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<JobId, Vec<Waiter>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, job: JobId, spec: &StepSpec) {
        let Some(host) = spec.host.clone().filter(|_| spec.port != 0) else { return };
        let mut waiting = self.lock();
        if waiting.values().map(Vec::len).sum::<usize>() < WAITERS_MAX {
            let waiter = Waiter { host, port: spec.port, release: spec.client_release };
            waiting.entry(job).or_default().push(waiter);
        }
    }

    pub(crate) fn take(&self, job: JobId) -> Vec<Waiter> {
        self.lock().remove(&job).unwrap_or_default()
    }
}
