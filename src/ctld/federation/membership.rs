//! The federation's record in the accounting storage.

use flurm_model::{Cluster, Federation, Member, member_states};
use flurm_wire::DbdMessage;
use flurm_wire::dbd::{self, ClusterCond, FederationCond, Modify};

use crate::accounting::ReplyError;

/// The query for the federation of `cluster`.
pub fn membership_query(cluster: &str) -> DbdMessage {
    let cluster_list = Some(vec![cluster.to_owned()]);
    DbdMessage::DbdGetFederations(
        FederationCond { cluster_list, ..FederationCond::default() }.into(),
    )
}

fn member(record: &dbd::Cluster) -> Option<(u8, Member)> {
    let member = Member {
        name: record.name.clone()?,
        state: record.fed_state,
        features: record.fed_feature_list.clone().unwrap_or_default(),
        host: record.control_host.clone().unwrap_or_default(),
        port: u16::try_from(record.control_port).unwrap_or(0),
        release: record.rpc_version,
    };
    Some((u8::try_from(record.fed_id).ok()?, member))
}

/// Returns the federation of `cluster` from the reply to [`membership_query`].
///
/// # Errors
/// The storage refused the query, which does not show that the cluster has left.
pub fn membership_of(
    reply: DbdMessage,
    cluster: &str,
    remote_singleton: bool,
) -> Result<Option<Federation>, ReplyError> {
    let DbdMessage::DbdGotFederations(list) = reply else {
        return Err(ReplyError::NoFederations);
    };
    Ok(list.records.iter().flatten().find_map(|record| {
        let members = record.cluster_list.iter().flatten().filter_map(member).collect();
        let found = Federation { name: record.name.clone()?, own: 0, members, remote_singleton };
        Some(Federation { own: found.id_of(cluster)?, ..found })
    }))
}

/// The request that marks a draining cluster as drained or removes it, once that is due.
pub fn drained_update(cluster: &Cluster) -> Option<DbdMessage> {
    let federation = cluster.federation()?;
    let own = &federation.members[&federation.own];
    let leaves = own.state & member_states::REMOVE != 0;
    let is_draining = own.state & member_states::DRAIN != 0 && (leaves || own.is_active());
    if !is_draining || cluster.has_federated_work() {
        return None;
    }
    // The flags tell flurmdbd which drain has ended. Leaving clears the state all the same.
    let flags = own.state & (member_states::DRAIN | member_states::REMOVE);
    let record = dbd::Cluster {
        fed_name: leaves.then(String::new),
        fed_state: member_states::INACTIVE | flags,
        // slurmdbd 22.05 takes any other value for an incomplete registration.
        plugin_id_select: 0,
        ..dbd::Cluster::default()
    };
    let cond = ClusterCond { cluster_list: Some(vec![own.name.clone()]), ..ClusterCond::default() };
    Some(DbdMessage::DbdModifyClusters(Modify { cond, rec: record }.into()))
}
