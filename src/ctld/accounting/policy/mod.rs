//! Converts the tables of the accounting storage to replicated associations.

mod convert;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use flurm_conf::associations::{Associations, Limits, Tres, qos_flags};
use flurm_model::{AssociationAct, AssociationChanges, AssociationSource, Cluster};
use flurm_wire::dbd::{self, Update, Updated, update_kinds};

pub use convert::associations;

use super::Tables;

/// Returns the users whose uids [`changes`] needs.
pub fn user_names(associations: &Associations) -> BTreeSet<String> {
    flurm_model::user_names(associations).into_iter().cloned().collect()
}

/// Returns the difference between the replicated associations and `wanted`; `None` if there is none,
/// or if the storage is not their source. Users that are absent from `uids` keep theirs.
///
/// A large difference comes in parts: commit the result and call this again until it returns `None`.
pub fn changes(
    cluster: &Cluster,
    wanted: &Associations,
    uids: &BTreeMap<String, u32>,
) -> Option<AssociationAct> {
    let accounting = &cluster.settings().accounting;
    if accounting.source != AssociationSource::Storage {
        return None;
    }
    AssociationChanges::between(accounting, wanted, uids).map(AssociationAct::Change)
}

/// Returns the usage resets among `updates` (`sacctmgr modify … set RawUsage=`).
pub fn usage_resets(
    cluster: &Cluster,
    tables: &Tables,
    updates: &[Update],
) -> Option<AssociationAct> {
    let own = &cluster.settings().cluster_name;
    let is_local = |one: &&dbd::Association| {
        one.cluster.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(own))
    };
    let key = |sent: &dbd::Association| {
        let stored = || tables.associations.iter().find(|one| one.id == sent.id);
        let one = convert::identity(if sent.acct.is_some() { sent } else { stored()? });
        Some((one.account, one.user, one.partition))
    };
    let name = |sent: &dbd::Qos| {
        let stored = || tables.qos.iter().find(|qos| qos.id == sent.id)?.name.clone();
        Some(sent.name.clone().or_else(stored)?.to_ascii_lowercase())
    };
    let (mut associations, mut qos) = (Vec::new(), Vec::new());
    for update in updates {
        match (update.kind, &update.records) {
            (update_kinds::REMOVE_ASSOC_USAGE, Updated::Associations(Some(list))) => {
                associations.extend(list.iter().filter(is_local).filter_map(key));
            }
            (update_kinds::UPDATE_QOS_USAGE, Updated::Qos(Some(list))) => {
                qos.extend(list.iter().filter_map(|one| Some((name(one)?, 0))));
            }
            (update_kinds::UPDATE_QOS_USAGE, Updated::QosWithUsage(Some(list))) => {
                let raw = |one: &dbd::QosWithUsage| one.usage.usage_raw.value() as u64;
                qos.extend(list.iter().filter_map(|one| Some((name(&one.qos)?, raw(one)))));
            }
            _ => {}
        }
    }
    let is_empty = associations.is_empty() && qos.is_empty();
    (!is_empty).then_some(AssociationAct::ResetUsage { associations, qos })
}

/// Returns a warning for each kind of limit or flag that has no effect, with its first owner.
pub fn unenforced(associations: &Associations) -> Vec<String> {
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    let mut note = |what: String, owner: &dyn Fn() -> String| {
        found.entry(what).or_insert_with(owner);
    };
    for qos in &associations.qos {
        let owner = || format!("QOS {}", qos.name);
        uncounted(&qos.limits).for_each(|what| note(what, &owner));
        for flag in qos.flags.iter().filter(|flag| !qos_flags::ALL.contains(&flag.as_str())) {
            note(format!("the unknown flag {flag} is ignored"), &owner);
        }
    }
    for one in &associations.list {
        let owner = || match one.user.is_empty() {
            true => format!("account {}", one.account),
            false => format!("user {} in account {}", one.user, one.account),
        };
        uncounted(&one.limits).for_each(|what| note(what, &owner));
        if !one.limits.max_tres_run_mins.is_empty() {
            note("MaxTRESRunMins of an association is ignored, as in Slurm".to_owned(), &owner);
        }
    }
    found.into_iter().map(|(what, owner)| format!("{owner}: {what}")).collect()
}

/// Describes the limits on TRES that jobs are not allocated, such as energy.
fn uncounted(limits: &Limits) -> impl Iterator<Item = String> {
    let tables: [&Tres; 11] = [
        &limits.grp_tres,
        &limits.grp_tres_mins,
        &limits.grp_tres_run_mins,
        &limits.max_tres_per_job,
        &limits.max_tres_per_node,
        &limits.max_tres_per_user,
        &limits.max_tres_per_account,
        &limits.max_tres_mins_per_job,
        &limits.min_tres_per_job,
        &limits.max_tres_run_mins,
        &limits.max_tres_run_mins_per_account,
    ];
    let is_counted = flurm_conf::associations::is_allocated_tres;
    let names = tables.into_iter().flatten().filter(move |(name, _)| !is_counted(name));
    names.map(|(name, _)| format!("limits on the TRES {name} are not enforced"))
}
