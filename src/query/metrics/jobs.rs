//! The job metrics of the cluster, of users and of accounts.

use super::exposition::Exposition;
use super::groups::Row;
use super::tally::{Figure, Tally};

/// Name suffix, figure and help of the metrics that partitions have too.
pub(super) const COMMON: [(&str, Figure, &str); 28] = [
    ("bootfail", Figure::BootFail, "Jobs in state BOOT_FAIL"),
    ("cancelled", Figure::Cancelled, "Jobs in state CANCELLED"),
    ("completed", Figure::Completed, "Jobs in state COMPLETED"),
    ("completing", Figure::Completing, "Jobs with the COMPLETING flag"),
    ("configuring", Figure::Configuring, "Jobs with the CONFIGURING flag"),
    ("cpus_alloc", Figure::Cpus, "CPUs of running and suspended jobs"),
    ("deadline", Figure::Deadline, "Jobs in state DEADLINE"),
    ("expediting", Figure::Expediting, "Jobs with the EXPEDITING flag"),
    ("failed", Figure::Failed, "Jobs in state FAILED"),
    ("fed_requeued", Figure::FederationRequeued, "Jobs with the REQUEUE_FED flag"),
    ("finished", Figure::Finished, "Jobs that have ended and are not purged yet"),
    ("gpus_alloc", Figure::Gpus, "GPUs of running and suspended jobs"),
    ("hold", Figure::Held, "Held pending jobs, counting each array task"),
    ("memory_alloc", Figure::MemoryMb, "Memory of running and suspended jobs, in MiB"),
    ("node_failed", Figure::NodeFail, "Jobs in state NODE_FAIL"),
    ("outofmemory", Figure::OutOfMemory, "Jobs in state OUT_OF_MEMORY"),
    ("pending", Figure::Pending, "Jobs in state PENDING, counting each array task"),
    ("powerup_node", Figure::PowerUpNode, "Jobs with the POWER_UP_NODE flag"),
    ("preempted", Figure::Preempted, "Jobs in state PREEMPTED"),
    ("requeued", Figure::Requeued, "Jobs with the REQUEUED flag"),
    ("resizing", Figure::Resizing, "Jobs with the RESIZING flag"),
    ("revoked", Figure::Revoked, "Jobs with the REVOKED flag"),
    ("running", Figure::Running, "Jobs in state RUNNING"),
    ("signaling", Figure::Signaling, "Jobs with the SIGNALING flag"),
    ("stageout", Figure::StageOut, "Jobs with the STAGE_OUT flag"),
    ("started", Figure::Started, "Jobs in any state other than PENDING"),
    ("suspended", Figure::Suspended, "Jobs in state SUSPENDED"),
    ("timeout", Figure::Timeout, "Jobs in state TIMEOUT"),
];

const NODES: (&str, Figure, &str) =
    ("nodes_alloc", Figure::Nodes, "Distinct nodes of running and suspended jobs");

/// Writes `/metrics/jobs`.
pub(super) fn write_cluster(out: &mut Exposition, total: &Tally) {
    out.gauge("slurm_jobs", "Jobs in any state, counting each array task", total[Figure::Tasks]);
    for (suffix, figure, help) in COMMON.into_iter().chain([NODES]) {
        out.gauge(&format!("slurm_jobs_{suffix}"), help, total[figure]);
    }
}

/// Writes the users' or the accounts' part of `/metrics/jobs-users-accts`.
pub(super) fn write_groups(out: &mut Exposition, prefix: &str, label: &str, rows: &[Row]) {
    let series = |figure: Figure| rows.iter().map(move |(name, tally)| (&**name, tally[figure]));
    let help = "Job records in any state";
    out.family(&format!("{prefix}_jobs"), help, label, series(Figure::Records));
    for (suffix, figure, help) in COMMON.into_iter().chain([NODES]) {
        out.family(&format!("{prefix}_jobs_{suffix}"), help, label, series(figure));
    }
}
