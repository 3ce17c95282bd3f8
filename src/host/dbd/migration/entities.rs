//! Reads the entities that sacctmgr manages.

use flurm_dbd::catalog::{Entities, Listed};
use flurm_rt::Env;
use flurm_wire::dbd::{
    AccountCond, AssocCond, Association, ClusterCond, FederationCond, QosCond, ResourceCond,
    TresCond, UserCond, WcKey, WcKeyCond, assoc_flags,
};

use super::source::{QueryError, Source, list};

/// Runs a query with and without deleted entities; `$deleted` is 1 and then 0.
macro_rules! listed {
    ($source:expr, |$deleted:ident| $query:ident($cond:expr) => $reply:ident) => {{
        let cond = |$deleted: u16| $cond;
        Listed {
            all: list!($source, $query(cond(1)) => $reply).await?,
            live: list!($source, $query(cond(0)) => $reply).await?,
        }
    }};
}

/// Returns a condition with `assoc_flags`, which releases before 24.11 have as separate fields.
pub(super) fn association_cond(cluster: &str, flags: u32) -> AssocCond {
    let has = |flag| u16::from(flags & flag != 0);
    AssocCond {
        cluster_list: Some(vec![cluster.into()]),
        flags,
        with_deleted: has(assoc_flags::WITH_DELETED),
        with_usage: has(assoc_flags::WITH_USAGE),
        with_raw_qos: has(assoc_flags::RAW_QOS),
        without_parent_info: has(assoc_flags::WITHOUT_PARENT_INFO),
        without_parent_limits: has(assoc_flags::WITHOUT_PARENT_LIMITS),
        ..AssocCond::default()
    }
}

pub(super) fn wckey_cond(cluster: &str, with_deleted: u16) -> WcKeyCond {
    WcKeyCond { cluster_list: Some(vec![cluster.into()]), with_deleted, ..WcKeyCond::default() }
}

/// Returns the entities, and the clusters whose history can be read.
pub(super) async fn read<E: Env>(
    source: &mut Source<E>,
    omissions: &mut Vec<String>,
) -> Result<(Entities, Vec<String>), QueryError> {
    let resources = |with_deleted, with_clusters| ResourceCond {
        with_deleted,
        with_clusters,
        ..ResourceCond::default()
    };
    // The only deleted TRES is a placeholder for the first dynamic ID.
    let tres = TresCond::default();
    let mut all = Entities {
        tres: list!(source, DbdGetTres(tres) => DbdGotTres).await?,
        clusters: listed!(source, |with_deleted| DbdGetClusters(
            ClusterCond { with_deleted, ..ClusterCond::default() }
        ) => DbdGotClusters),
        qos: listed!(source, |with_deleted| DbdGetQos(
            Some(QosCond { with_deleted, flags: with_deleted, ..QosCond::default() })
        ) => DbdGotQos),
        accounts: listed!(source, |with_deleted| DbdGetAccounts(
            AccountCond { with_deleted, flags: with_deleted.into(), ..AccountCond::default() }
        ) => DbdGotAccounts),
        users: listed!(source, |with_deleted| DbdGetUsers(
            UserCond { with_deleted, with_coords: 1, ..UserCond::default() }
        ) => DbdGotUsers),
        resources: listed!(source, |deleted| DbdGetRes(resources(deleted, 0)) => DbdGotRes),
        resource_parts: list!(source, DbdGetRes(resources(0, 1)) => DbdGotRes).await?,
        ..Entities::default()
    };
    let federations = FederationCond::default();
    for it in list!(source, DbdGetFederations(federations) => DbdGotFederations).await? {
        let name = it.name.unwrap_or_default();
        omissions.push(format!("federation {name}: add it again once its clusters run flurmctld"));
    }
    let mut readable = Vec::new();
    for (cluster, is_deleted) in all.clusters.entries(|it| it.name.clone()) {
        let name = cluster.name.clone().unwrap_or_default();
        match of_cluster(source, &name).await {
            Ok((associations, wckeys)) if !associations.all.is_empty() => {
                all.associations.all.extend(associations.all);
                all.associations.live.extend(associations.live);
                all.wckeys.all.extend(wckeys.all);
                all.wckeys.live.extend(wckeys.live);
                readable.push(name);
            }
            Ok(_) | Err(QueryError::Refused { .. }) if is_deleted => {
                omissions.push(format!("history of deleted cluster {name}: slurmdbd lists none"));
            }
            Ok(_) => {
                let cause = format!("cluster {name} has no associations; see slurmdbd's log");
                return Err(QueryError::Failed { request: "DBD_GET_ASSOCS", cause });
            }
            Err(error) => return Err(error),
        }
    }
    Ok((all, readable))
}

async fn of_cluster<E: Env>(
    source: &mut Source<E>,
    cluster: &str,
) -> Result<(Listed<Association>, Listed<WcKey>), QueryError> {
    let own = assoc_flags::RAW_QOS | assoc_flags::WITHOUT_PARENT_LIMITS;
    let associations = listed!(source, |deleted| DbdGetAssocs(
        Some(association_cond(cluster, own | u32::from(deleted)))
    ) => DbdGotAssocs);
    let wckeys =
        listed!(source, |deleted| DbdGetWckeys(wckey_cond(cluster, deleted)) => DbdGotWckeys);
    Ok((associations, wckeys))
}
