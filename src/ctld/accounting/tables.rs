//! The tables that a controller reads from the accounting storage.

use flurm_wire::dbd::{Association, Qos, Resource, Tres, User, WcKey};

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
