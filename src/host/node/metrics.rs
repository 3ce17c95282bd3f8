//! The node daemon's `/metrics/flurm`.

use std::sync::atomic::Ordering;

use flurm_node::gpus::{DeviceUse, GpuSample};
use flurm_node::ledger::Phase;
use flurm_rt::Env;

use crate::metrics::probe::{Checks, Readiness};
use crate::metrics::{COARSE_BUCKETS, Durations, Page, RpcMetrics, process};
use crate::node::NodeDaemon;
use crate::spool::gpus;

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
    if let (Some(sample), _) = gpus::latest(env, &daemon.spool().gpu_sample()).await {
        add_gpus(&mut page, &sample);
    }
    page
}

fn add_gpus(page: &mut Page, sample: &GpuSample) {
    let series = |value: fn(&DeviceUse) -> u64| {
        sample.devices.iter().map(move |(file, device)| (file.clone(), value(device)))
    };
    let help = "Share of time in which a GPU ran a kernel";
    page.gauges("flurm_node_gpu_utilization_percent", help, "device", series(|it| it.utilization));
    let help = "Allocated memory of a GPU";
    page.gauges("flurm_node_gpu_memory_used_bytes", help, "device", series(|it| it.memory));
    let watts = series(|it| it.power_uw / 1_000_000);
    page.gauges("flurm_node_gpu_power_watts", "Power of a GPU", "device", watts);
    let joules = series(|it| it.energy_uj / 1_000_000);
    page.counters("flurm_node_gpu_energy_joules", "Energy that a GPU has used", "device", joules);
}
