//! The replicated state from which tests begin.

use flurm_base::Time;
use flurm_model::{Cluster, ClusterAct, Command, FORMAT_VERSION};

/// An unconfigured cluster at the newest version, as a new site has.
pub(crate) fn new_cluster() -> Cluster {
    cluster_at(FORMAT_VERSION)
}

/// Like [`new_cluster`], for a test of an earlier version's rules.
pub(crate) fn cluster_at(version: u8) -> Cluster {
    let mut cluster = Cluster::default();
    cluster.apply(&Command::OfCluster { at: Time(0), act: ClusterAct::Finalize(version) });
    assert_eq!(cluster.version(), version);
    cluster
}
