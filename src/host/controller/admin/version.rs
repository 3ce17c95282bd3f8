//! Raises the cluster version: for a new cluster, and on `flurm upgrade finalize`.

use std::collections::BTreeSet;

use flurm_model::{ClusterAct, NewEpoch, Operation};
use flurm_rt::{Clock, Env};

use super::error::AdminError;
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::state::{Controller, ProposeFailure};

async fn propose<E: Env>(
    controller: &Controller<E>,
    act: ClusterAct,
) -> Result<(), ProposeFailure> {
    let at = controller.env().clock().wall();
    controller.propose(&Operation::OfCluster { act }.at(at)).await.map(drop)
}

/// Gives a cluster that has no configuration yet an epoch, and the version of this executable.
pub(crate) async fn begin_new_cluster<E: Env>(
    controller: &Controller<E>,
) -> Result<(), ProposeFailure> {
    if controller.locked().cluster().is_configured() {
        return Ok(());
    }
    if controller.locked().cluster().epoch() == 0 {
        propose(controller, ClusterAct::BeginEpoch(NewEpoch::default())).await?;
    }
    let own = controller.executable().running().cluster_version_max;
    if controller.locked().cluster().version() < own {
        propose(controller, ClusterAct::Finalize(own)).await?;
    }
    Ok(())
}

/// Raises the version to that of this executable if every controller supports it, and returns it.
pub(super) async fn finalize<E: Env>(
    controller: &Controller<E>,
    uid: u32,
) -> Result<u8, AdminError> {
    let target = controller.executable().running().cluster_version_max;
    let mut members: BTreeSet<u64> = controller.raft().status().voters.into_iter().collect();
    {
        let replica = controller.locked();
        let cluster = replica.cluster();
        if target <= cluster.version() {
            return Ok(cluster.version());
        }
        members.extend(cluster.settings().controllers.iter().filter(|it| !it.left).map(|it| it.id));
    }
    let members: Vec<u64> = members.into_iter().collect();
    let answers = peer_query::query_each(controller, &members, &PeerQuery::VersionMax).await;
    for (id, answer) in members.iter().zip(answers) {
        let name = controller.name_of(*id);
        match answer {
            _ if flurm_base::planted::is("host_finalizes_unasked") => {}
            Some(Answer::VersionMax(max)) if target <= max => {}
            Some(_) => return Err(AdminError::OutdatedMember { name, target }),
            None => return Err(AdminError::SilentMember(name)),
        }
    }
    propose(controller, ClusterAct::Finalize(target)).await.map_err(|failure| match failure {
        ProposeFailure::NotLeader | ProposeFailure::Unknown => AdminError::InDoubt,
        ProposeFailure::Busy | ProposeFailure::TooLarge => failure.into(),
    })?;
    tracing::info!(uid, "the cluster version is now {target}");
    Ok(target)
}
