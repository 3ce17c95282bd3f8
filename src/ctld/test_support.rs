//! The replicated state and the request from which tests begin.

use std::sync::LazyLock;

use flurm_base::Time;
use flurm_model::{Cluster, ClusterAct, FORMAT_VERSION, Operation};
use flurm_wire::Message;

use crate::{Identity, Request, StartEstimates};

/// An unconfigured cluster at the newest version, as a new site has.
pub(crate) fn new_cluster() -> Cluster {
    let mut cluster = Cluster::default();
    cluster
        .apply(&Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(Time::EPOCH));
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
        command_inputs: Default::default(),
        restrictions: Default::default(),
        estimates: &NO_ESTIMATES,
    }
}
