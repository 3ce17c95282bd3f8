//! The controller's `/metrics/flurm`. A scrape reads counters and index sizes and visits the nodes,
//! but no job.

mod jobs;
mod raft;
mod scheduler;
mod state;

pub(crate) use jobs::JobMetrics;

use std::sync::atomic::{AtomicU64, Ordering};

use flurm_rt::Env;

use self::scheduler::SchedulerMetrics;
use crate::controller::state::Controller;
use crate::metrics::probe::{Checks, Readiness};
use crate::metrics::{Durations, Page, RpcMetrics, process};

/// A controller's metrics outside the state machine.
#[derive(Default)]
pub(crate) struct ControllerMetrics {
    pub(crate) rpc: RpcMetrics,
    pub(crate) scheduler: SchedulerMetrics,
    pub(crate) readiness: Readiness,
    /// The idle time of allocated GPUs that this controller has seen as the leader.
    pub(crate) idle_gpu_ms: AtomicU64,
    log_sync: Durations,
}

/// Starts to record the syncs of the Raft log.
pub(super) fn observe_log<E: Env>(controller: &Controller<E>) {
    let durations = controller.metrics().log_sync.clone();
    controller.raft().on_sync(Box::new(move |took| durations.observe(took)));
}

pub(super) async fn page<E: Env>(controller: &Controller<E>, checks: &Checks) -> Page {
    let (env, metrics) = (controller.env(), controller.metrics());
    let build = controller.executable().running();
    let mut page = process::page(env, build, controller.setup().started()).await;
    checks.add_to(&mut page);
    let store = controller.accounting().embedded_store();
    let mut directories = vec![("data", controller.data_dir())];
    directories.extend(store.as_ref().map(|(directory, _)| ("accounting", directory.as_path())));
    process::add_disks(env, &mut page, &directories).await;
    if let Some((_, is_up)) = store {
        let help = "Whether this controller's embedded accounting store is working";
        page.gauge("flurm_accounting_store_up", help, is_up.into());
    }
    raft::Member::of(controller, checks).add_to(&mut page);
    let help = "Time to write and sync one group of Raft log records";
    page.histogram("flurm_raft_fsync_duration_seconds", help, &metrics.log_sync);
    let help =
        "Time for which GPUs of running jobs were idle, while an IdleGpuPolicy is configured";
    let idle_ms = metrics.idle_gpu_ms.load(Ordering::Relaxed);
    page.float_counter("flurm_gpu_idle_seconds", help, idle_ms as f64 / 1e3);
    metrics.rpc.add_to(&mut page);
    controller.admission().add_to(&mut page);
    controller.reads().add_to(&mut page);
    metrics.scheduler.add_to(&mut page);
    controller.locked().observers().job_metrics.add_to(&mut page);
    controller.locked().add_panics_to(&mut page);
    state::add_to(&mut page, &controller.cluster());
    page
}
