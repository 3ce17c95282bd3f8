//! The node daemon's `/metrics/flurm`.

use std::sync::atomic::Ordering;

use flurm_node::ledger::Phase;
use flurm_rt::Env;

use crate::metrics::probe::{Checks, Readiness};
use crate::metrics::{COARSE_BUCKETS, Durations, Page, RpcMetrics, process};
use crate::node::NodeDaemon;

/// The metrics of a node daemon.
pub(crate) struct NodeMetrics {
    pub(super) rpc: RpcMetrics,
    pub(super) ledger_sync: Durations,
    pub(super) readiness: Readiness,
}

impl Default for NodeMetrics {
    fn default() -> Self {
        Self {
            rpc: RpcMetrics::new(COARSE_BUCKETS),
            ledger_sync: Durations::new(COARSE_BUCKETS),
            readiness: Readiness::default(),
        }
    }
}

pub(super) async fn page<E: Env>(daemon: &NodeDaemon<E>, checks: &Checks) -> Page {
    let (env, metrics) = (daemon.env(), daemon.metrics());
    let mut page = process::page(env, daemon.executable().running(), daemon.started()).await;
    checks.add_to(&mut page);
    process::add_disks(env, &mut page, &[("spool", daemon.spool().root())]).await;
    let jobs =
        [("running", Phase::Launched), ("completing", Phase::Ending)].map(|(name, phase)| {
            (name, daemon.ledger().live().filter(|(.., own)| *own == phase).count() as u64)
        });
    page.gauges("flurm_node_jobs", "Jobs on this node", "state", jobs);
    let contact = daemon.registrar().last_contact.load(Ordering::Relaxed);
    page.gauge(
        "flurm_node_last_controller_request_timestamp_seconds",
        "Unix time of the last request from a controller; 0 before the first",
        u64::try_from(contact).unwrap_or(0),
    );
    let help = "Time to write and sync the record of launched jobs";
    page.histogram("flurm_node_ledger_sync_duration_seconds", help, &metrics.ledger_sync);
    metrics.rpc.add_to(&mut page);
    page
}
