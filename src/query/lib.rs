//! Read-only answers about the cluster, without I/O: the queries of the console and the dashboard,
//! events, metrics and reports. They see what Slurm's clients see, through `flurm_ctld`'s views.

pub mod dashboard;
pub mod events;
pub mod goodput;
pub mod inspect;
mod inventory;
pub mod metrics;
pub mod own_job;

pub use inventory::{Inventory, NodeSummary, PartitionDemand};

/// An unconfigured cluster at the newest version, as a new site has.
#[cfg(test)]
fn new_cluster() -> flurm_model::Cluster {
    use flurm_model::{Cluster, ClusterAct, FORMAT_VERSION, Operation};

    let (mut cluster, act) = (Cluster::default(), ClusterAct::Finalize(FORMAT_VERSION));
    cluster.apply(&Operation::OfCluster { act }.at(flurm_base::Time::EPOCH));
    cluster
}
