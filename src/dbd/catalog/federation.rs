//! Federations as controllers see them: which may join, and when they need an update.

use flurm_wire::dbd::{self as wire, Update, Updated, update_kinds};
use flurm_wire::{DbdMessage, Errno, NO_VAL};

use super::entities::Cluster;
use super::{Catalog, present};
use crate::Refusal;

/// Returns whether a request changes a federation, or a cluster's membership, state or features.
pub fn changes_federations(request: &DbdMessage) -> bool {
    match request {
        DbdMessage::DbdAddFederations(_)
        | DbdMessage::DbdModifyFederations(_)
        | DbdMessage::DbdRemoveFederations(_) => true,
        DbdMessage::DbdAddClusters(list) => list.records.iter().flatten().any(has_membership),
        DbdMessage::DbdModifyClusters(change) => sets_membership(&change.rec),
        _ => false,
    }
}

/// Returns whether a cluster record of a request has a federation, a state or features.
pub(super) fn sets_membership(record: &wire::Cluster) -> bool {
    record.fed_name.is_some()
        || record.fed_feature_list.is_some()
        || !matches!(record.fed_state, 0 | NO_VAL)
}

/// Like [`sets_membership`] for a cluster to add, where an empty name or list changes nothing.
pub(super) fn has_membership(record: &wire::Cluster) -> bool {
    record.fed_name.as_ref().is_some_and(|name| !name.is_empty())
        || record.fed_feature_list.as_ref().is_some_and(|list| !list.is_empty())
}

/// The refusal of a federation that would include the controller of `cluster`.
pub(super) fn foreign_controller(cluster: &str, federation: &str, remedy: &str) -> Refusal {
    let text = format!(
        "Cluster {cluster} cannot be in federation {federation}: its controller is slurmctld, or a \
         flurmctld without federations; {remedy}"
    );
    Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text)
}

impl Cluster {
    /// Returns the record with the cluster's controller and its place in a federation.
    pub(super) fn member_record(&self, name: &str) -> wire::Cluster {
        wire::Cluster {
            name: present(name),
            control_host: Some(self.control_host.clone()),
            control_port: self.control_port.into(),
            rpc_version: self.rpc_version,
            fed_name: Some(self.federation.clone()),
            fed_id: self.fed_id,
            fed_state: self.fed_state,
            fed_feature_list: (!self.features.is_empty())
                .then(|| self.features.iter().cloned().collect()),
            ..wire::Cluster::default()
        }
    }

    pub(super) fn leave_federation(&mut self) {
        (self.federation, self.fed_id, self.fed_state) = (String::new(), 0, 0);
    }
}

impl Catalog {
    /// Returns the clusters of a federation.
    pub(super) fn members<'a>(
        &'a self,
        federation: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Cluster)> {
        self.clusters.iter().filter(move |(_, it)| !it.deleted && it.federation == federation)
    }

    /// Refuses the registration of a slurmctld for a member of a federation.
    pub(crate) fn check_registration(
        &self,
        cluster: &str,
        can_federate: bool,
    ) -> Result<(), Refusal> {
        let member = self.clusters.get(cluster).filter(|it| !it.federation.is_empty());
        match member.filter(|_| !can_federate) {
            Some(it) => {
                let remedy = format!("run `sacctmgr modify cluster {cluster} set federation=`");
                Err(foreign_controller(cluster, &it.federation, &remedy))
            }
            None => Ok(()),
        }
    }

    fn federation_of(&self, cluster: &str) -> Option<wire::Federation> {
        let name = &self.clusters.get(cluster)?.federation;
        let flags = self.header.federations.get(name)?.flags;
        let members = self.members(name).map(|(name, it)| it.member_record(name));
        let cluster_list = Some(members.collect());
        Some(wire::Federation { present: (), name: present(name), flags, cluster_list })
    }

    /// Returns the update for the controller of `cluster` if its federation differs from that in
    /// `before`. A cluster that has left gets an empty list.
    pub(super) fn federation_update(&self, before: &Self, cluster: &str) -> Option<Update> {
        let federation = self.federation_of(cluster);
        (federation != before.federation_of(cluster)).then(|| {
            let records = Updated::Federations(Some(federation.into_iter().collect()));
            Update::new(update_kinds::UPDATE_FEDS, records)
        })
    }
}
