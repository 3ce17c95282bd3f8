//! Federations, and the membership, state and features of their clusters.

use std::collections::BTreeSet;

use flurm_wire::dbd::{self as wire, FederationCond};
use flurm_wire::{Errno, NO_VAL, names};

use super::{Edit, Outcome, Reply, items, no_change, require, selection, valid_name};
use crate::Refusal;
use crate::catalog::entities::Cluster;
use crate::catalog::federation::foreign_controller;

/// Maximum number of federations.
const FEDERATIONS_MAX: usize = 256;
/// The largest ID of a member: a job ID has 6 bits for it (`MAX_FED_CLUSTERS`).
const MEMBER_ID_MAX: u32 = 63;
/// Maximum number of features of a cluster.
const FEATURES_MAX: usize = 256;

/// slurmdb.h, `FEDERATION_FLAG_*`.
const FLAGS: u32 = 0x0fff_ffff;
const FLAGS_NOT_SET: u32 = 1 << 28;
const FLAGS_ADD: u32 = 1 << 29;
const FLAGS_REMOVE: u32 = 1 << 30;

/// slurmdb.h, `CLUSTER_FED_STATE_*`.
const ACTIVE: u32 = 1;
const INACTIVE: u32 = 2;
const DRAIN_AND_REMOVE: u32 = 0x30;

fn multiple_assignment() -> Refusal {
    let text = "Clusters can only be assigned to one federation";
    Refusal::new(Errno::ESLURM_FED_CLUSTER_MULTIPLE_ASSIGNMENT, text)
}

/// Returns `flags` after the change that a request carries.
const fn changed_flags(flags: u32, change: u32) -> u32 {
    if change & FLAGS_NOT_SET != 0 {
        flags
    } else if change & FLAGS_REMOVE != 0 {
        flags & !change
    } else if change & FLAGS_ADD != 0 {
        flags | change & FLAGS
    } else {
        change & FLAGS
    }
}

/// Applies a list of features. It replaces them unless its first item has a sign.
fn change_features(features: &mut BTreeSet<String>, list: &[String]) -> Result<(), Refusal> {
    if !list.first().is_some_and(|first| first.starts_with(['+', '-'])) {
        features.clear();
    }
    for item in list.iter().filter(|item| !item.is_empty()).map(|it| it.to_ascii_lowercase()) {
        if let Some(name) = item.strip_prefix('-') {
            features.remove(name);
        } else {
            let name = item.strip_prefix('+').unwrap_or(&item);
            features.insert(valid_name("feature", Some(name))?.to_owned());
        }
    }
    if features.len() > FEATURES_MAX {
        let text = format!("A cluster may have at most {FEATURES_MAX} features");
        return Err(Refusal::new(Errno::SLURM_ERROR, text));
    }
    Ok(())
}

impl Edit<'_> {
    pub(super) fn add_federations(&mut self, records: &[wire::Federation]) -> Outcome {
        require(self.is_administrator)?;
        if records.len() > 1 && records.iter().any(|it| !items(&it.cluster_list).is_empty()) {
            return Err(multiple_assignment());
        }
        for record in records {
            let name = valid_name("federation", record.name.as_deref())?.to_ascii_lowercase();
            self.catalog.header.federations.entry(name.clone()).or_default();
            if self.catalog.header.federations.len() > FEDERATIONS_MAX {
                let text = format!("There may be at most {FEDERATIONS_MAX} federations");
                return Err(Refusal::new(Errno::SLURM_ERROR, text));
            }
            let info = self.change_federation(&name, record)?;
            self.record(names::DBD_ADD_FEDERATIONS, name, &info)?;
        }
        Ok(Reply::Done)
    }

    pub(super) fn modify_federations(
        &mut self,
        cond: &FederationCond,
        record: &wire::Federation,
    ) -> Outcome {
        require(self.is_administrator)?;
        let assigns = !items(&record.cluster_list).is_empty();
        if !assigns && record.flags & FLAGS_NOT_SET != 0 {
            return Err(no_change());
        }
        let federations = self.catalog.select_federations(cond);
        if assigns && federations.len().max(items(&cond.federation_list).len()) > 1 {
            return Err(multiple_assignment());
        }
        for name in &federations {
            let info = self.change_federation(name, record)?;
            self.record(names::DBD_MODIFY_FEDERATIONS, selection("name", [name]), &info)?;
        }
        Ok(Reply::List(federations))
    }

    /// No record refers to a federation, so a removed one is erased.
    pub(super) fn remove_federations(&mut self, cond: &FederationCond) -> Outcome {
        require(self.is_administrator)?;
        let federations = self.catalog.select_federations(cond);
        for name in &federations {
            self.remove_members(name, |_| true);
            self.catalog.header.federations.remove(name);
            self.record(names::DBD_REMOVE_FEDERATIONS, selection("name", [name]), &[])?;
        }
        Ok(Reply::List(federations))
    }

    /// Applies the flags and clusters of a request, and returns them for the transaction log. A
    /// cluster without a sign makes the list replace the members.
    fn change_federation(
        &mut self,
        name: &str,
        record: &wire::Federation,
    ) -> Result<Vec<String>, Refusal> {
        let mut info = Vec::new();
        let stored = self.catalog.header.federations.get_mut(name);
        if let Some(it) = stored.filter(|_| record.flags & FLAGS_NOT_SET == 0) {
            it.flags = changed_flags(it.flags, record.flags);
            info.push(format!("flags={}", it.flags));
        }
        let listed: Vec<&str> =
            items(&record.cluster_list).iter().filter_map(|it| it.name.as_deref()).collect();
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for item in &listed {
            match item.strip_prefix('-') {
                Some(cluster) => removed.push(self.cluster(Some(cluster))?),
                None => added.push(self.cluster(item.strip_prefix('+').or(Some(item)))?),
            }
        }
        let replaces = listed.iter().any(|item| !item.starts_with(['+', '-']));
        self.remove_members(name, |it| match replaces {
            true => !added.contains(it),
            false => removed.contains(it),
        });
        let mut last_id = 0;
        for cluster in &added {
            last_id = self.join(cluster, name, last_id)?;
        }
        info.extend((!listed.is_empty()).then(|| format!("clusters='{}'", listed.join(","))));
        Ok(info)
    }

    fn remove_members(&mut self, federation: &str, leaves: impl Fn(&String) -> bool) {
        let members = self.catalog.members(federation).map(|(name, _)| name.clone());
        for name in members.filter(leaves).collect::<Vec<_>>() {
            self.live_cluster(&name).leave_federation();
        }
    }

    fn live_cluster(&mut self, name: &str) -> &mut Cluster {
        self.catalog.clusters.get_mut(name).expect("the name is from the catalog")
    }

    /// Makes a cluster an active member unless it is a member, and returns its ID. As in slurmdbd,
    /// the clusters of one request get ascending IDs, so the search begins after `last_id`.
    fn join(&mut self, name: &str, federation: &str, last_id: u32) -> Result<u32, Refusal> {
        let taken: BTreeSet<u32> =
            self.catalog.members(federation).map(|(_, it)| it.fed_id).collect();
        let cluster = self.live_cluster(name);
        if cluster.federation == federation {
            return Ok(cluster.fed_id);
        }
        if cluster.control_port != 0 && !cluster.can_federate {
            let remedy = "start a current flurmctld there first";
            return Err(foreign_controller(name, federation, remedy));
        }
        let mut ids = (last_id + 1..=MEMBER_ID_MAX).chain(1..=last_id);
        let id = ids.find(|id| !taken.contains(id)).ok_or_else(|| {
            Refusal::new(Errno::ESLURM_FED_CLUSTER_MAX_CNT, "Too many clusters in federation")
        })?;
        (cluster.federation, cluster.fed_id, cluster.fed_state) = (federation.into(), id, ACTIVE);
        Ok(id)
    }

    /// Returns whether `record` reports the end of a drain that has since been cancelled or changed.
    /// Only a controller sends `INACTIVE` with a flag; sacctmgr has no name for that state.
    pub(super) fn is_stale_drain_report(&self, name: &str, record: &wire::Cluster) -> bool {
        let flags = record.fed_state & DRAIN_AND_REMOVE;
        let is_report = flags != 0 && record.fed_state == INACTIVE | flags;
        let current = self.catalog.clusters.get(name).map(|it| it.fed_state & DRAIN_AND_REMOVE);
        is_report && current != Some(flags)
    }

    /// Applies the federation, state and features of a request to a cluster, and returns them for
    /// the transaction log. An empty name leaves the federation.
    pub(super) fn change_membership(
        &mut self,
        name: &str,
        record: &wire::Cluster,
    ) -> Result<Vec<String>, Refusal> {
        let federation = record.fed_name.as_deref().map(str::to_ascii_lowercase);
        let state = Some(record.fed_state).filter(|state| !matches!(*state, 0 | NO_VAL));
        if let Some(state) = state.filter(|state| state & !DRAIN_AND_REMOVE > INACTIVE) {
            return Err(Refusal::new(Errno::SLURM_ERROR, format!("Invalid FedState {state:#x}")));
        }
        if let Some(federation) = federation.as_deref().filter(|it| !it.is_empty()) {
            if !self.catalog.header.federations.contains_key(federation) {
                let text = format!("The federation {federation} doesn't exist");
                return Err(Refusal::new(Errno::ESLURM_BAD_NAME, text));
            }
            self.join(name, federation, 0)?;
        }
        let (cluster, mut info) = (self.live_cluster(name), Vec::new());
        cluster.fed_state = state.unwrap_or(cluster.fed_state);
        if let Some(federation) = &federation {
            if federation.is_empty() {
                cluster.leave_federation();
            }
            info.push(format!("federation='{federation}', fed_id={}", cluster.fed_id));
        }
        if federation.is_some() || state.is_some() {
            info.push(format!("fed_state={}", cluster.fed_state));
        }
        if let Some(list) = &record.fed_feature_list {
            change_features(&mut cluster.features, list)?;
            let features: Vec<&str> = cluster.features.iter().map(String::as_str).collect();
            info.push(format!("features='{}'", features.join(",")));
        }
        Ok(info)
    }
}
