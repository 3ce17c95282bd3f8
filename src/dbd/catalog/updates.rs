//! The updates that keep the cache of a slurmctld equal to the catalog.

use std::collections::{BTreeMap, BTreeSet};

use flurm_wire::dbd::{self as wire, Update, Updated, update_kinds as kinds};
use flurm_wire::{Bits, List, NO_VAL, Release};

use super::entities::{Resource, User};
use super::limits::spell_out_tres;
use super::records::{self, View};
use super::tree::Tree;
use super::{Catalog, next_id, present};

/// The records of one kind of entity.
struct Difference<T> {
    added: Vec<T>,
    modified: Vec<T>,
    removed: Vec<T>,
}

impl<T: PartialEq> Difference<T> {
    /// Sorts pairs of an old and a new record, each `None` unless the entity is live.
    fn of(pairs: impl Iterator<Item = (Option<T>, Option<T>)>, modify: impl Fn(T, T) -> T) -> Self {
        let mut all = Self { added: Vec::new(), modified: Vec::new(), removed: Vec::new() };
        for pair in pairs {
            match pair {
                (None, Some(new)) => all.added.push(new),
                (Some(old), Some(new)) if old != new => all.modified.push(modify(old, new)),
                (Some(old), None) => all.removed.push(old),
                _ => {}
            }
        }
        all
    }
}

fn update<T>(kind: u16, wrap: fn(List<T>) -> Updated, records: Vec<T>) -> Option<Update> {
    (!records.is_empty()).then(|| Update::new(kind, wrap(Some(records))))
}

impl Catalog {
    /// Returns the updates that take the slurmctld of `cluster` from `before` to this catalog.
    /// An entity is added before those that refer to it, and removed after them.
    pub fn updates_since(&self, before: &Self, cluster: &str, release: Release) -> Vec<Update> {
        let empty = Tree::default();
        let (old, new) = (
            before.trees.get(cluster).unwrap_or(&empty),
            self.trees.get(cluster).unwrap_or(&empty),
        );
        let mut tres = self.tres();
        tres.retain(|it| before.tres.get(&it.id).is_none());
        let qos = self.qos_difference(before, release);
        let users = self.user_difference(before, old, new);
        let associations = association_difference(cluster, old, new, release);
        let wckeys = new.wckeys().changed_since(old.wckeys()).map(|(id, old, new)| {
            let record = |it: Option<&super::entities::WcKey>| {
                it.filter(|it| !it.deleted).map(|it| records::wckey(cluster, *id, it))
            };
            (record(old), record(new))
        });
        let wckeys = Difference::of(wckeys, |_, new| new);
        let resources = self.resources.changed_since(&before.resources);
        let resources =
            resources.map(|(id, old, new)| (part(cluster, *id, old), part(cluster, *id, new)));
        let resources = Difference::of(resources, |_, new| new);
        let updates = [
            update(kinds::ADD_TRES, Updated::Tres, tres),
            update(kinds::ADD_QOS, Updated::Qos, qos.added),
            update(kinds::MODIFY_QOS, Updated::Qos, qos.modified),
            update(kinds::MODIFY_USER, Updated::Users, users.modified),
            update(kinds::ADD_USER, Updated::Users, users.added),
            update(kinds::ADD_ASSOC, Updated::Associations, associations.added),
            update(kinds::MODIFY_ASSOC, Updated::Associations, associations.modified),
            update(kinds::REMOVE_ASSOC, Updated::Associations, associations.removed),
            update(kinds::ADD_WCKEY, Updated::WcKeys, wckeys.added),
            update(kinds::MODIFY_WCKEY, Updated::WcKeys, wckeys.modified),
            update(kinds::REMOVE_WCKEY, Updated::WcKeys, wckeys.removed),
            update(kinds::ADD_COORD, Updated::Users, self.changed_coordinators(before)),
            update(kinds::REMOVE_USER, Updated::Users, users.removed),
            update(kinds::REMOVE_QOS, Updated::Qos, qos.removed),
            update(kinds::ADD_RES, Updated::Resources, resources.added),
            update(kinds::MODIFY_RES, Updated::Resources, resources.modified),
            update(kinds::REMOVE_RES, Updated::Resources, resources.removed),
            self.federation_update(before, cluster),
        ];
        updates.into_iter().flatten().collect()
    }

    fn qos_difference(&self, before: &Self, release: Release) -> Difference<wire::Qos> {
        let pairs = self.qos.changed_since(&before.qos).map(|(id, old, new)| {
            [old, new]
                .map(|it| it.filter(|it| !it.deleted).map(|it| self.qos_record(*id, it, release)))
                .into()
        });
        Difference::of(pairs, |_, mut new: wire::Qos| {
            spell_out_tres(&mut new);
            new.preempt_bitstr.get_or_insert_with(|| Bits::new(next_id(&self.qos)));
            new
        })
    }

    /// A renamed user shows in associations that changed their user.
    fn user_difference(&self, before: &Self, old: &Tree, new: &Tree) -> Difference<wire::User> {
        let changed = new.associations().changed_since(old.associations());
        let pairs = changed.filter_map(|(_, old, new)| old.zip(new));
        let renamed =
            pairs.filter(|(old, new)| old.user != new.user && !old.deleted && !new.deleted);
        let former: BTreeMap<&String, &String> =
            renamed.map(|(old, new)| (&new.user, &old.user)).collect();
        let vacated: BTreeSet<&String> = former.values().copied().collect();
        let record = |name: &str, user: Option<&User>| {
            user.filter(|it| !it.deleted).map(|it| self.user_record(name, it, false))
        };
        let pairs = self.users.written_since(&before.users).map(|(name, old, new)| {
            let old = match former.get(name) {
                Some(former) => record(former, before.users.get(*former)),
                None => record(name, old).filter(|_| !vacated.contains(name)),
            };
            (old, record(name, new))
        });
        Difference::of(pairs, |old, new| wire::User {
            old_name: old.name.filter(|name| Some(name) != new.name.as_ref()),
            ..new
        })
    }

    /// Returns the users whose coordinated accounts differ, each with all of them.
    fn changed_coordinators(&self, before: &Self) -> Vec<wire::User> {
        if self.trees.written_since(&before.trees).next().is_none()
            && self.users.written_since(&before.users).next().is_none()
        {
            return Vec::new();
        }
        let live = self.users.iter().filter(|(_, it)| !it.deleted);
        let changed =
            live.filter(|(name, _)| self.coordinated_by(name) != before.coordinated_by(name));
        changed.map(|(name, it)| self.user_record(name, it, true)).collect()
    }
}

/// Returns a resource with the part of `cluster`, if it has one.
fn part(cluster: &str, id: u32, resource: Option<&Resource>) -> Option<wire::Resource> {
    let resource = resource.filter(|it| !it.deleted)?;
    let part = wire::ClusterResource {
        cluster: present(cluster),
        allowed: *resource.allowed.get(cluster)?,
    };
    Some(wire::Resource { clus_res_rec: Some(part), ..records::resource(id, resource) })
}

/// A slurmctld holds inherited values, so a change also updates descendants. Before 23.11 a new or
/// moved association renumbers others.
fn association_difference(
    cluster: &str,
    old: &Tree,
    new: &Tree,
    release: Release,
) -> Difference<wire::Association> {
    let mut ids = BTreeSet::new();
    for (id, ..) in new.associations().changed_since(old.associations()) {
        if !ids.contains(id) {
            ids.extend(new.subtree(*id, true));
        }
    }
    if release < Release::V23_11 && !ids.is_empty() {
        let all = new.associations().iter().map(|(id, _)| *id);
        ids.extend(all.filter(|id| old.numbers(*id).0 != new.numbers(*id).0));
    }
    let mut ids = Vec::from_iter(ids);
    ids.sort_by_cached_key(|id| new.ancestry(*id).count());
    let record = |tree: &Tree, id: u32| {
        tree.get(id)
            .filter(|it| !it.deleted)
            .and_then(|_| View::full(release).association(cluster, tree, id))
    };
    let mut all =
        Difference::of(ids.iter().map(|id| (record(old, *id), record(new, *id))), modification);
    all.removed.reverse();
    all
}

/// Returns the record that turns `old` into `new`. It leaves out an unchanged parent and unchanged
/// shares, for which a slurmctld would rebuild its tree.
fn modification(old: wire::Association, mut new: wire::Association) -> wire::Association {
    spell_out_tres(&mut new);
    new.comment.get_or_insert_default();
    if new.parent_id == old.parent_id {
        (new.parent_id, new.parent_acct) = (0, None);
    }
    if new.shares_raw == old.shares_raw {
        new.shares_raw = NO_VAL;
    }
    // An empty list would mean the parent's.
    let (allowed, former) = (new.qos_list.unwrap_or_default(), old.qos_list.unwrap_or_default());
    let (sign, ids) = if allowed.is_empty() { ('-', former) } else { ('=', allowed) };
    new.qos_list = (!ids.is_empty()).then(|| ids.iter().map(|id| format!("{sign}{id}")).collect());
    new
}
