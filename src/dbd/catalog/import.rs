//! The mirror of associations.conf.

use std::collections::{BTreeMap, BTreeSet};

use flurm_conf::associations::{self as file, AdminLevel, Associations, qos_flags};

use super::entities::{
    ABSOLUTE, Account, Association, Count, LICENSE, Level, Lifetime, Limits, PerTres, Qos, ROOT,
    Resource, User,
};
use super::{Catalog, NORMAL, present};
use crate::Context;

/// `PreemptMode` names and their bits. `off` has a bit because 0 means the cluster's mode.
const PREEMPT_MODES: [(&str, u16); 7] = [
    ("suspend", 0x1),
    ("requeue", 0x2),
    ("cancel", 0x8),
    ("off", 0x10),
    ("priority", 0x2000),
    ("within", 0x4000),
    ("gang", 0x8000),
];
/// `Classification` names, by a part that identifies them, and their numbers.
const CLASSIFICATIONS: [(&str, u16); 4] =
    [("capapac", 3), ("capab", 1), ("capac", 2), ("*", 0x100)];

impl Catalog {
    /// Makes the entities of `cluster` equal those of associations.conf. Those that stay keep their
    /// IDs, and [`Self::change`] refuses to change them.
    ///
    /// With `None` the file is gone: the entities stay and can be changed again.
    pub fn import(&mut self, cx: &Context<'_>, cluster: &str, file: Option<&Associations>) {
        self.header.mirrors_file = file.is_some();
        let Some(file) = file else { return };
        self.add_cluster(cx, cluster, 0);
        if let Some(it) = self.clusters.get_mut(cluster) {
            let name = file.classification.to_ascii_lowercase();
            let (classes, secret) = CLASSIFICATIONS.split_at(3);
            let number = |known: &[(&str, u16)]| {
                known.iter().find(|it| name.contains(it.0)).map_or(0, |it| it.1)
            };
            it.classification = number(classes) | number(secret);
        }
        let qos = self.import_qos(file);
        self.import_associations(cluster, file, &qos);
        self.import_accounts(file);
        self.import_users(file);
        self.import_wckeys(cluster, file);
        self.import_resources(cx, cluster, file);
    }

    /// Returns the IDs of the QOS by name.
    fn import_qos<'a>(&mut self, file: &'a Associations) -> BTreeMap<&'a str, u32> {
        let used = file.list.iter().flat_map(|it| it.qos.iter().chain(&it.qos_default));
        let names = file.qos.iter().map(|it| &it.name).chain(used).map(|it| &**it);
        let mut ids = BTreeMap::new();
        for name in [NORMAL].into_iter().chain(names) {
            ids.entry(name).or_insert_with(|| self.add_qos(name, ""));
        }
        let kept: BTreeSet<u32> = ids.values().copied().collect();
        let gone = self.qos.iter().filter(|(id, it)| !it.deleted && !kept.contains(id));
        self.delete_qos(&gone.map(|(id, _)| *id).collect());
        let defined: BTreeMap<&str, &file::Qos> =
            file.qos.iter().map(|it| (&*it.name, it)).collect();
        for (name, id) in &ids {
            let bare = file::Qos::named(name);
            let it = defined.get(name).copied().unwrap_or(&bare);
            let mut limits = self.import_limits(&it.limits);
            let own = [(Count::Priority, it.priority), (Count::GraceTime, it.grace_s)];
            limits.counts.extend(own.into_iter().filter(|it| it.1 != 0));
            limits.counts.extend(it.exempt_s.map(|seconds| (Count::PreemptExemptTime, seconds)));
            let flags = (0..).zip(qos_flags::ALL).filter(|(_, flag)| it.has(flag));
            let modes = PREEMPT_MODES
                .iter()
                .filter(|mode| it.preempt_mode.split(',').any(|it| it == mode.0));
            let qos = Qos {
                lifetime: Lifetime::default(),
                deleted: false,
                name: it.name.clone(),
                description: present(&it.description).unwrap_or_else(|| it.name.clone()),
                flags: flags.fold(0, |all, (bit, _)| all | 1 << bit),
                limits,
                preempts: it.preempts.iter().filter_map(|name| ids.get(&**name)).copied().collect(),
                preempt_mode: modes.fold(0, |all, mode| all | mode.1),
                usage_factor: Some(u64::from(it.usage_thousandths) * 1000),
                usage_threshold: it.usage_threshold_millionths,
                limit_factor: it.limit_factor_millionths,
            };
            self.qos.insert(*id, qos);
        }
        ids
    }

    /// Adds the TRES that the limits name.
    fn import_limits(&mut self, it: &file::Limits) -> Limits {
        let (mut limits, mut tres) = (Limits::default(), BTreeMap::new());
        macro_rules! import {
            (count, $field:ident, $stored:ident) => {
                limits.counts.extend(it.$field.map(|count| (Count::$stored, count)))
            };
            (tres, $field:ident, $stored:ident) => {
                tres.insert(PerTres::$stored, &it.$field)
            };
        }
        flurm_conf::for_each_limit!(stored, import);
        // New TRES get their IDs in the order of `PerTres`.
        for (limit, counts) in tres {
            for (name, count) in counts {
                let (kind, name) = name.split_once('/').unwrap_or((name, ""));
                limits.tres.entry(limit).or_default().insert(self.add_tres(kind, name).0, *count);
            }
        }
        limits
    }

    fn import_associations(
        &mut self,
        cluster: &str,
        file: &Associations,
        qos: &BTreeMap<&str, u32>,
    ) {
        let is_root = |it: &&file::Association| it.account == ROOT && it.user.is_empty();
        let bare_root = file::Association { account: ROOT.into(), ..file::Association::default() };
        let root = file.list.iter().find(is_root).unwrap_or(&bare_root);
        let root_user =
            file::Association { user: ROOT.into(), parent: ROOT.into(), ..bare_root.clone() };
        // A file that 0.4.0 has read may have no list at the root. It then allows every QOS, and
        // relative lists start from `normal`, so only their results carry over.
        let allows_all = root.qos.is_empty() && !root.allows_no_qos;
        let mut kept = BTreeSet::new();
        for it in [root, &root_user].into_iter().chain(file.list.iter().filter(|it| !is_root(it))) {
            let default = file.default_accounts.get(&it.user).map_or(ROOT, |account| account);
            let mut new = Association {
                account: it.account.clone(),
                user: it.user.clone(),
                partition: it.partition.to_ascii_lowercase(),
                parent: self.tree_mut(cluster).account(&it.parent).unwrap_or(0),
                is_default: !it.user.is_empty() && it.account == default,
                shares: Some(it.shares).filter(|shares| *shares != 1),
                limits: self.import_limits(&it.limits),
                default_qos: it.qos_default.as_deref().and_then(|name| qos.get(name).copied()),
                comment: it.comment.clone(),
                ..Association::default()
            };
            if it.priority != 0 && !it.inherits_priority {
                new.limits.counts.insert(Count::Priority, it.priority);
            }
            let signed = |sign| {
                it.qos_changes.iter().filter_map(move |name| qos.get(name.strip_prefix(sign)?))
            };
            if is_root(&it) && allows_all {
                new.qos.list.extend(qos.values());
            } else if !it.qos_changes.is_empty() && !allows_all && !is_root(&it) {
                new.qos.added.extend(signed('+'));
                new.qos.removed.extend(signed('-'));
            } else if it.allows_no_qos {
                new.qos.removed.extend(qos.values());
            } else {
                new.qos.list.extend(it.qos.iter().filter_map(|name| qos.get(&**name)));
            }
            kept.insert(self.tree_mut(cluster).add(new));
        }
        let tree = self.tree_mut(cluster);
        for (id, _) in tree.associations().clone().iter().filter(|(id, _)| !kept.contains(id)) {
            tree.delete(*id);
        }
    }

    /// Accounts that have associations on other clusters stay.
    fn import_accounts(&mut self, file: &Associations) {
        for (name, _) in self.accounts.clone().iter() {
            let is_used = self.trees.iter().any(|(_, tree)| tree.account(name).is_some());
            if let Some(account) = self.accounts.get_mut(name).filter(|_| !is_used) {
                account.deleted = true;
            }
        }
        for it in file.list.iter().filter(|it| it.user.is_empty() && it.account != ROOT) {
            let described = file.accounts.get(&it.account).cloned().unwrap_or_default();
            let above = if it.parent == ROOT { &it.account } else { &it.parent };
            let account = Account {
                description: present(&described.description).unwrap_or_else(|| it.account.clone()),
                organization: present(&described.organization).unwrap_or_else(|| above.clone()),
                ..Account::default()
            };
            self.accounts.insert(it.account.clone(), account);
        }
    }

    /// Users that have associations on other clusters stay, but only the file grants rights.
    fn import_users(&mut self, file: &Associations) {
        let known = self.users.iter().map(|(name, _)| name);
        let listed = file.list.iter().map(|it| &it.user).filter(|name| !name.is_empty());
        let names: BTreeSet<String> = known.chain(listed).cloned().chain([ROOT.into()]).collect();
        for name in names {
            let is_used =
                self.trees.iter().any(|(_, tree)| tree.of_user(&name).any(|(_, it)| !it.deleted));
            let described = file.users.get(&name).cloned().unwrap_or_default();
            let level = match described.admin_level {
                _ if name == ROOT => Level::Administrator,
                Some(AdminLevel::Administrator) => Level::Administrator,
                Some(AdminLevel::Operator) => Level::Operator,
                None => Level::None,
            };
            self.users.insert(
                name,
                User {
                    lifetime: Lifetime::default(),
                    deleted: !is_used,
                    level,
                    coordinates: described.coordinates,
                },
            );
        }
    }

    /// The wckeys with a leading `*`, which job records added, stay with their user.
    fn import_wckeys(&mut self, cluster: &str, file: &Associations) {
        let users = self.users.clone();
        let tree = self.tree_mut(cluster);
        for (id, it) in tree.wckeys().clone().iter() {
            let listed = file.users.get(&it.user).map(|user| &user.wckeys);
            let is_listed = listed.is_some_and(|names| names.contains_key(&it.name));
            let is_recorded =
                it.name.starts_with('*') && users.get(&it.user).is_some_and(|it| !it.deleted);
            if !is_listed && !is_recorded {
                tree.delete_wckey(*id);
            }
        }
        for (user, described) in &file.users {
            let mut default = 0;
            for name in described.wckeys.keys() {
                let (id, _) = tree.add_wckey(user, name);
                if described.default_wckey.as_ref() == Some(name) {
                    default = id;
                }
            }
            tree.set_default_wckey(user, default);
        }
    }

    fn import_resources(&mut self, cx: &Context<'_>, cluster: &str, file: &Associations) {
        let mut kept = BTreeSet::new();
        for it in &file.remote {
            let (id, old) = self.resource_named(&it.name, &it.server);
            let mut new = Resource {
                description: it.description.clone(),
                manager: it.server_type.clone(),
                kind: LICENSE,
                flags: if it.is_absolute { ABSOLUTE } else { 0 },
                count: it.count,
                last_consumed: it.last_consumed,
                ..old.clone()
            };
            new.allowed.insert(cluster.into(), it.allowed);
            if new != old {
                self.resources.insert(id, Resource { modified: cx.now.secs(), ..new });
            }
            kept.insert(id);
        }
        for (id, _) in self.resources.clone().iter().filter(|(id, _)| !kept.contains(id)) {
            if let Some(it) = self.resources.get_mut(id) {
                it.allowed.remove(cluster);
                it.deleted |= it.allowed.is_empty();
            }
        }
    }
}
