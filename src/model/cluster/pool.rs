//! In-memory deduplication of job spec data.
//!
//! Consecutive submissions usually have the same environment and requests, and often the same
//! script. The log and snapshots still store one copy per job.

use std::collections::VecDeque;
use std::sync::Arc;

use flurm_base::Shared;

use crate::{Batch, JobSpec, Mail, Requests, Streams};

/// Distinct values cached of each kind.
const REMEMBERED_MAX: usize = 16;

/// Values from recent submissions. Not part of the replicated state: it affects only memory use.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pool {
    requests: VecDeque<Shared<Requests>>,
    streams: VecDeque<Shared<Streams>>,
    mail: VecDeque<Shared<Mail>>,
    environments: VecDeque<Shared<Vec<String>>>,
    batches: VecDeque<Arc<Batch>>,
}

impl PartialEq for Pool {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Pool {
    /// Replaces parts of `spec` with references to equal cached values.
    pub(crate) fn share(&mut self, spec: &mut JobSpec) {
        join(&mut self.requests, &mut spec.requests);
        join(&mut self.streams, &mut spec.streams);
        join(&mut self.mail, &mut spec.mail);
        let Some(batch) = &mut spec.batch else { return };
        if let Some(known) = self.batches.iter().find(|known| *known == batch) {
            *batch = Arc::clone(known);
            return;
        }
        join(&mut self.environments, &mut Arc::make_mut(batch).environment);
        remember(&mut self.batches, batch);
    }
}

fn join<T: PartialEq + Clone>(known: &mut VecDeque<Shared<T>>, value: &mut Shared<T>) {
    if known.iter().any(|other| value.join(other)) {
        return;
    }
    remember(known, value);
}

fn remember<T: Clone>(known: &mut VecDeque<T>, value: &T) {
    known.truncate(REMEMBERED_MAX - 1);
    known.push_front(value.clone());
}
