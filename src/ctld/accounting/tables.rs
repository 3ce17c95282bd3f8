//! The tables that a controller reads from the accounting storage.

use flurm_wire::DbdMessage;
use flurm_wire::dbd::{
    AssocCond, Association, Qos, QosCond, Resource, ResourceCond, Tres, TresCond, User, UserCond,
    WcKey, WcKeyCond,
};

/// Why a reply of the accounting storage is of no use.
#[derive(Debug, thiserror::Error)]
pub enum ReplyError {
    /// The error number and comment of a refusal.
    #[error("a query was refused with error {0}: {1}")]
    Refused(u32, String),
    /// It holds no table.
    #[error("a query got an unexpected reply")]
    Unexpected,
    /// It holds no list of federations.
    #[error("the query for federations was refused")]
    NoFederations,
}

/// The replies to the queries that slurmctld makes when it connects. Associations include the limits
/// and QOS that they inherit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tables {
    /// All TRES.
    pub tres: Vec<Tres>,
    /// All QOS.
    pub qos: Vec<Qos>,
    /// All users, with the accounts that they coordinate.
    pub users: Vec<User>,
    /// The cluster's associations.
    pub associations: Vec<Association>,
    /// The cluster's wckeys.
    pub wckeys: Vec<WcKey>,
    /// The cluster's share of each resource, in `clus_res_rec` or `clus_res_list`.
    pub resources: Vec<Resource>,
}

impl Tables {
    /// The queries whose replies [`Self::absorb`] takes.
    pub fn queries(cluster: &str, with_deleted: bool) -> Vec<DbdMessage> {
        // Older releases have a field for it, and newer ones bit 0 of the flags.
        let with_deleted = u16::from(with_deleted);
        let qos = QosCond { with_deleted, flags: with_deleted, ..QosCond::default() };
        let cluster_list = || Some(vec![cluster.to_owned()]);
        let associations = AssocCond {
            cluster_list: cluster_list(),
            with_deleted,
            flags: with_deleted.into(),
            ..AssocCond::default()
        };
        let users = UserCond { with_coords: 1, ..UserCond::default() };
        let wckeys = WcKeyCond { cluster_list: cluster_list(), ..WcKeyCond::default() };
        let resources = ResourceCond {
            cluster_list: cluster_list(),
            with_clusters: 1,
            ..ResourceCond::default()
        };
        vec![
            DbdMessage::DbdGetTres(Box::new(TresCond { with_deleted: 1, ..TresCond::default() })),
            DbdMessage::DbdGetQos(Box::new(Some(qos))),
            DbdMessage::DbdGetUsers(Box::new(users)),
            DbdMessage::DbdGetAssocs(Box::new(Some(associations))),
            DbdMessage::DbdGetWckeys(Box::new(wckeys)),
            DbdMessage::DbdGetRes(Box::new(resources)),
        ]
    }

    /// Takes the records of a reply.
    ///
    /// # Errors
    /// The storage refused the query. Using part of the tables would drop limits.
    pub fn absorb(&mut self, reply: DbdMessage) -> Result<(), ReplyError> {
        match reply {
            DbdMessage::DbdGotTres(list) => {
                self.tres = list.records.unwrap_or_default();
                // A placeholder that reserves the IDs of built-in TRES.
                self.tres.retain(|it| it.r#type.as_deref() != Some("dynamic_offset"));
            }
            DbdMessage::DbdGotQos(list) => self.qos = list.records.unwrap_or_default(),
            DbdMessage::DbdGotUsers(list) => self.users = list.records.unwrap_or_default(),
            DbdMessage::DbdGotAssocs(list) => self.associations = list.records.unwrap_or_default(),
            DbdMessage::DbdGotWckeys(list) => self.wckeys = list.records.unwrap_or_default(),
            DbdMessage::DbdGotRes(list) => self.resources = list.records.unwrap_or_default(),
            DbdMessage::PersistRc(refusal) => {
                let comment = refusal.comment.unwrap_or_default();
                return Err(ReplyError::Refused(refusal.rc, comment));
            }
            _ => return Err(ReplyError::Unexpected),
        }
        Ok(())
    }
}
