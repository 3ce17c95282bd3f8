//! The replicated state and the request from which tests begin.

use std::sync::LazyLock;

use flurm_base::Time;
use flurm_model::{Cluster, ClusterAct, Command, FORMAT_VERSION};
use flurm_wire::Message;

use crate::{Identity, Request, StartEstimates};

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

/// A request from `uid`, without lookup results, settings or start estimates.
pub(crate) fn request_from(uid: u32, message: &Message) -> Request<'_> {
    static NO_ESTIMATES: LazyLock<StartEstimates> = LazyLock::new(StartEstimates::default);
    Request {
        identity: Identity { uid, gid: uid },
        message,
        key: None,
        release: 0,
        user: None,
        group_names: Vec::new(),
        named_groups: Vec::new(),
        peer: String::new(),
        private_data: 0,
        gather_s: 0,
        has_scheduler_log: false,
        outlook: &NO_ESTIMATES,
    }
}
