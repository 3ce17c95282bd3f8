//! Local, unreplicated records of the salloc and srun clients that wait for this controller.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use flurm_base::JobId;
use flurm_base::sync::Mutex;
use flurm_model::StepSpec;

/// Maximum number of waiting sruns over all jobs. Further ones rely on their own retries.
const WAITERS_MAX: usize = 4_096;

/// Size at which completed replies are evicted from [`AllocationReplies`].
const ANSWERS_MAX: usize = 4_096;

/// Allocation replies that are in progress (`false`) or already included the nodes (`true`). In the
/// latter case the client has stopped listening, and another process may own its port.
#[derive(Default)]
pub(crate) struct AllocationReplies {
    jobs: Mutex<BTreeMap<JobId, bool>>,
}

impl AllocationReplies {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<JobId, bool>> {
        self.jobs.lock()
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
    pub(crate) fn add(&self, job: JobId, spec: &StepSpec) {
        let Some(host) = spec.host.clone().filter(|_| spec.port != 0) else { return };
        let mut waiting = self.waiting.lock();
        if waiting.values().map(Vec::len).sum::<usize>() < WAITERS_MAX {
            let waiter = Waiter { host, port: spec.port, release: spec.client_release };
            waiting.entry(job).or_default().push(waiter);
        }
    }

    pub(crate) fn take(&self, job: JobId) -> Vec<Waiter> {
        self.waiting.lock().remove(&job).unwrap_or_default()
    }
}
