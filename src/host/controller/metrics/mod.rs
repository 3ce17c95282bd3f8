//! The controller's `/metrics/flurm`. A scrape reads counters and index sizes and visits the nodes,
//! but no job.

mod jobs;
mod raft;
mod scheduler;
mod state;

pub(crate) use jobs::JobMetrics;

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
    metrics.rpc.add_to(&mut page);
    controller.admission().add_to(&mut page);
    controller.reads().add_to(&mut page);
    metrics.scheduler.add_to(&mut page);
    controller.locked().observers().job_metrics.add_to(&mut page);
    controller.locked().add_panics_to(&mut page);
    state::add_to(&mut page, &controller.cluster());
    page
}
