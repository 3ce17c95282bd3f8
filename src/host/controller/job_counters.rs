//! Keeps the [`JobCounters`] of Slurm's metrics while this controller leads and `MetricsType` is
//! set. Otherwise there are none, and applying an entry costs nothing more.

use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_model::Cluster;
use flurm_query::metrics::{JobCounters, MetricsAccess};
use flurm_rt::{AsyncRuntime, Env};

use crate::controller::replica::Replica;
use crate::controller::state::Controller;
use crate::task::detach;

/// Jobs that the initial count takes in one hold of the replica's lock.
const SLICE_JOBS: usize = 2_000;
/// Pause between two slices, in which entries can be applied.
const SLICE_PAUSE: Duration = Duration::from_millis(1);

/// The observer that holds the counters. Readers change them under the replica's read lock.
#[derive(Default)]
pub(crate) struct JobCountersCell(Mutex<Option<Box<JobCounters>>>);

impl JobCountersCell {
    pub(crate) fn applied(&mut self, cluster: &Cluster) {
        // A panic in an update leaves no counters, so they are counted again.
        let cell = self.0.get_mut();
        if let Some(mut counters) = cell.take() {
            counters.applied(cluster);
            *cell = Some(counters);
        }
    }
}

/// Starts or drops the counters after a change of role or configuration.
pub(crate) fn poll<E: Env>(controller: &Controller<E>) {
    let conf = controller.setup().conf();
    if !MetricsAccess::of(&conf).is_enabled(&controller.setup().flurm())
        || controller.leading().is_none()
    {
        let unwanted = controller.locked().observers().job_counters.0.lock().take();
        // Freeing them takes time in proportion to the jobs, so it follows the release of the lock.
        return drop(unwanted);
    }
    let replica = controller.locked();
    let mut cell = replica.observers().job_counters.0.lock();
    if cell.is_none() {
        *cell = Some(Box::default());
        let controller = controller.clone();
        detach::<E>(async move { _ = read(&controller, |_, _| ()).await });
    }
}

/// Completes the initial count if necessary, and calls `reader` under the replica's lock. Returns
/// `None` if there are no counters.
pub(crate) async fn read<E: Env, T>(
    controller: &Controller<E>,
    reader: impl FnOnce(&Replica, &JobCounters) -> T,
) -> Option<T> {
    loop {
        {
            let replica = controller.locked();
            let mut cell = replica.observers().job_counters.0.lock();
            let counters = cell.as_mut()?;
            if counters.count_more(replica.cluster(), SLICE_JOBS) {
                return Some(reader(&replica, counters));
            }
        }
        E::Rt::sleep(SLICE_PAUSE).await;
    }
}
