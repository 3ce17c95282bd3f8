//! Compares two replicated configurations.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::hostlist;
use flurm_conf::associations::Association;
use flurm_model::{Accounting, AssociationSource, Config, Settings};

use super::fields::{field, opaque, unnamed};
use super::{Change, Field, Subject, Verb, keys};

/// Returns every difference between two configurations, except in their numbers.
pub(super) fn changes(old: &Config, new: &Config) -> Vec<Change> {
    let both = [old, new];
    let mut all: Vec<Change> =
        settings(&old.settings, &new.settings).into_iter().map(Change::setting).collect();
    let controllers = both.map(|config| {
        let present = config.settings.controllers.iter().filter(|it| !it.left);
        present.map(|it| (it.name.clone(), it)).collect()
    });
    all.extend(by_name(Subject::Controller, controllers, keys::controller));
    let nodes = both.map(|it| it.nodes.iter().map(|it| (it.name.to_string(), it)).collect());
    all.extend(group_nodes(by_name(Subject::Node, nodes, keys::node)));
    let partitions =
        both.map(|it| it.partitions.iter().map(|it| (it.name.to_string(), it)).collect());
    all.extend(by_name(Subject::Partition, partitions, keys::partition));
    if is_reordered(both.map(|it| it.nodes.iter().map(|it| it.name.as_str()).collect())) {
        all.push(Change::setting(opaque("order of nodes")));
    }
    if is_reordered(both.map(|it| it.partitions.iter().map(|it| it.name.as_str()).collect())) {
        all.push(Change::setting(opaque("order of partitions")));
    }
    all.extend(associations(&old.settings.accounting, &new.settings.accounting));
    all
}

fn settings(old: &Settings, new: &Settings) -> Vec<Field> {
    let [old_rest, new_rest] = [old, new].map(|settings| {
        let mut rest = settings.clone();
        rest.licenses = configured_licenses(settings);
        rest.zone.clone_from(&new.zone);
        (rest.files, rest.controllers, rest.priority) = Default::default();
        let own = &mut rest.accounting;
        (own.associations, own.rights, own.uids, own.license_deficits) = Default::default();
        rest
    });
    let mut found = keys::settings(&old_rest, &new_rest);
    match (&old.priority, &new.priority) {
        (Some(old), Some(new)) => found.extend(keys::priority(old, new)),
        (old, new) => {
            let name =
                |is_set| format!("priority/{}", if is_set { "multifactor" } else { "basic" });
            found.extend(field("PriorityType", &name(old.is_some()), &name(new.is_some())));
        }
    }
    found.extend((old.zone != new.zone).then(|| opaque("time zone")));
    found
}

/// The licenses that the files define, without those of the accounting storage.
pub(super) fn configured_licenses(settings: &Settings) -> Vec<(String, u32)> {
    let accounting = &settings.accounting;
    let mut licenses = settings.licenses.clone();
    if accounting.source == AssociationSource::Storage {
        let remote = accounting.associations.remote.iter().map(|it| it.license().0);
        let remote: BTreeSet<String> = remote.collect();
        licenses.retain(|(name, _)| !remote.contains(name));
    }
    licenses
}

fn associations(old: &Accounting, new: &Accounting) -> Vec<Change> {
    // sacctmgr manages these, and a configuration keeps them.
    if new.source == AssociationSource::Storage {
        return Vec::new();
    }
    let both = [old, new];
    let list = both.map(|it| it.associations.list.iter().map(|it| (name_of(it), it)).collect());
    let qos = both.map(|it| it.associations.qos.iter().map(|it| (it.name.clone(), it)).collect());
    let mut all = by_name(Subject::Association, list, keys::association);
    all.extend(by_name(Subject::Qos, qos, keys::qos));
    let [old_rest, new_rest] = both.map(|it| {
        let mut rest = it.associations.clone();
        (rest.list, rest.qos, rest.rights) = (Vec::new(), Vec::new(), it.rights.clone());
        rest
    });
    let mut fields = unnamed(&old_rest, &new_rest);
    fields.iter_mut().for_each(|it| it.key.insert_str(0, "associations.conf "));
    for (user, uid) in &old.uids {
        let now = new.uids.get(user);
        fields.extend(now.and_then(|now| field(&format!("uid of {user}"), uid, now)));
    }
    all.extend(fields.into_iter().map(Change::setting));
    all
}

fn name_of(it: &Association) -> String {
    let parts = [("Account", &it.account), ("User", &it.user), ("Partition", &it.partition)];
    let given = parts.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

fn by_name<T: PartialEq>(
    subject: Subject,
    [old, new]: [BTreeMap<String, &T>; 2],
    compare: fn(&T, &T) -> Vec<Field>,
) -> Vec<Change> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let change = |name: &String| {
        let (verb, fields) = match (old.get(name), new.get(name)) {
            (Some(old), Some(new)) if old == new => return None,
            (Some(old), Some(new)) => (Verb::Changed, compare(old, new)),
            (None, _) => (Verb::Added, Vec::new()),
            (_, None) => (Verb::Removed, Vec::new()),
        };
        Some(Change::new(subject, name, verb, fields))
    };
    names.into_iter().filter_map(change).collect()
}

/// Merges equal changes of single nodes into host lists.
pub(super) fn group_nodes(changes: Vec<Change>) -> Vec<Change> {
    let mut groups: BTreeMap<(Verb, Vec<Field>), Vec<String>> = BTreeMap::new();
    for change in changes {
        groups.entry((change.verb, change.fields)).or_default().push(change.name);
    }
    let merge = |((verb, fields), names): (_, Vec<String>)| {
        let names = hostlist::compress(names.iter().map(String::as_str));
        Change::new(Subject::Node, names, verb, fields)
    };
    groups.into_iter().map(merge).collect()
}

/// Whether the names that are in both lists have a different order.
fn is_reordered([old, new]: [Vec<&str>; 2]) -> bool {
    let [in_old, in_new] = [&old, &new].map(|it| it.iter().copied().collect::<BTreeSet<_>>());
    let kept = old.iter().filter(|name| in_new.contains(*name));
    !kept.eq(new.iter().filter(|name| in_old.contains(*name)))
}
