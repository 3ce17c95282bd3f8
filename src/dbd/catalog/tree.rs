//! The associations and wckeys of one cluster, with their indexes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use crate::catalog::next_id;
use flurm_base::{ArcMap, CowSet};

use super::entities::{Association, ROOT, WcKey};

/// Maximum number of associations from the root to a leaf.
pub(super) const DEPTH_MAX: usize = 256;

/// The associations and wckeys of a cluster. The ancestors of a live association are live.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    associations: ArcMap<u32, Association>,
    /// Account, user, partition and ID. Renaming a user can give a deleted association the names
    /// of a live one.
    by_account: CowSet<(String, String, String, u32)>,
    /// User and ID of user associations.
    by_user: CowSet<(String, u32)>,
    /// Parent, whether the child is a user, and child.
    children: CowSet<(u32, bool, u32)>,
    /// `lft` and `rgt` by ID, computed on first use.
    numbers: Arc<OnceLock<BTreeMap<u32, (u32, u32)>>>,
    wckeys: ArcMap<u32, WcKey>,
    wckeys_by_user: CowSet<(String, u32)>,
}

impl Tree {
    pub(super) const fn associations(&self) -> &ArcMap<u32, Association> {
        &self.associations
    }

    pub(super) fn get(&self, id: u32) -> Option<&Association> {
        self.associations.get(&id)
    }

    fn entry(&self, id: u32) -> Option<(u32, &Association)> {
        Some((id, self.get(id)?))
    }

    /// Inserts or replaces an association.
    pub(super) fn put(&mut self, id: u32, new: Association) {
        let names =
            |it: &Association| (it.account.clone(), it.user.clone(), it.partition.clone(), id);
        let place = |it: &Association| (it.parent, !it.user.is_empty(), id);
        let old = self.associations.get(&id);
        if old.is_none_or(|old| names(old) != names(&new) || old.parent != new.parent) {
            if let Some(old) = old {
                self.by_account.remove(&names(old));
                self.by_user.remove(&(old.user.clone(), id));
                self.children.remove(&place(old));
            }
            self.by_account.insert(names(&new));
            if !new.user.is_empty() {
                self.by_user.insert((new.user.clone(), id));
            }
            self.children.insert(place(&new));
            self.numbers = Arc::default();
        } else if old.is_some_and(|old| old.lifetime.erased != new.lifetime.erased) {
            self.numbers = Arc::default();
        }
        self.associations.insert(id, new);
    }

    /// Stores an association under the ID that its names had before, or a new one.
    pub(super) fn add(&mut self, new: Association) -> u32 {
        let former = self.find(&new.account, &new.user, &new.partition);
        let former = former.filter(|(_, it)| !it.lifetime.erased);
        let id = former.map_or_else(|| next_id(&self.associations), |(id, _)| id);
        self.put(id, new);
        id
    }

    /// Changes an association, if it exists.
    pub(super) fn update(&mut self, id: u32, change: impl FnOnce(&mut Association)) {
        if let Some(mut association) = self.get(id).cloned() {
            change(&mut association);
            self.put(id, association);
        }
    }

    /// Marks an association as deleted. It keeps only its names and its place.
    pub(super) fn delete(&mut self, id: u32) {
        self.update(id, |it| {
            let Association { account, user, partition, parent, .. } = std::mem::take(it);
            *it = Association {
                deleted: true,
                account,
                user,
                partition,
                parent,
                ..Association::default()
            };
        });
    }

    /// Returns the ID of the root association; 0 if the cluster is deleted.
    pub(super) fn root(&self) -> u32 {
        self.account(ROOT).unwrap_or(0)
    }

    pub(super) fn default_account(&self, user: &str) -> Option<String> {
        self.of_user(user).find(|(_, it)| it.is_default).map(|(_, it)| it.account.clone())
    }

    /// Marks exactly the live associations of a user in `account` as the default.
    pub(super) fn set_default_account(&mut self, user: &str, account: &str) {
        let wrong = self
            .of_user(user)
            .filter(|(_, it)| it.is_default != (!it.deleted && it.account == account));
        for id in wrong.map(|(id, _)| id).collect::<Vec<_>>() {
            self.update(id, |it| it.is_default = !it.is_default);
        }
    }

    /// Marks a user's association as a default, in place of those in other accounts.
    pub(super) fn set_default_association(&mut self, id: u32) {
        let Some(chosen) = self.get(id) else { return };
        let former = self.of_user(&chosen.user);
        let former = former.filter(|(_, it)| it.is_default && it.account != chosen.account);
        for other in former.map(|(other, _)| other).collect::<Vec<_>>() {
            self.update(other, |it| it.is_default = false);
        }
        self.update(id, |it| it.is_default = true);
    }

    /// Returns the association with these names; a deleted one only if none is live.
    pub(super) fn find(
        &self,
        account: &str,
        user: &str,
        partition: &str,
    ) -> Option<(u32, &Association)> {
        let keys = self.by_account.range((account.into(), user.into(), partition.into(), 0)..);
        let keys = keys.take_while(|key| (&*key.0, &*key.1, &*key.2) == (account, user, partition));
        keys.filter_map(|key| self.entry(key.3))
            .min_by_key(|(_, it)| (it.deleted, it.lifetime.erased))
    }

    /// Returns the ID of the live association with these names.
    pub(super) fn live(&self, account: &str, user: &str, partition: &str) -> Option<u32> {
        self.find(account, user, partition).filter(|(_, it)| !it.deleted).map(|(id, _)| id)
    }

    /// Returns the ID of an account's own live association.
    pub(super) fn account(&self, account: &str) -> Option<u32> {
        self.live(account, "", "")
    }

    /// Returns the associations of an account and of its users, including deleted ones.
    pub(super) fn of_account<'a>(
        &'a self,
        account: &'a str,
    ) -> impl Iterator<Item = (u32, &'a Association)> {
        let keys = self.by_account.range((account.into(), String::new(), String::new(), 0)..);
        keys.take_while(move |key| key.0 == account).filter_map(|key| self.entry(key.3))
    }

    /// Returns the associations of a user in the order of their IDs, including deleted ones.
    pub(super) fn of_user<'a>(
        &'a self,
        user: &'a str,
    ) -> impl Iterator<Item = (u32, &'a Association)> {
        let keys = self.by_user.range((user.into(), 0)..);
        keys.take_while(move |key| key.0 == user).filter_map(|key| self.entry(key.1))
    }

    /// Returns an association and its ancestors, ending with the root.
    pub(super) fn ancestry(&self, id: u32) -> impl Iterator<Item = (u32, &Association)> {
        std::iter::successors(self.entry(id), |(_, it)| self.entry(it.parent)).take(DEPTH_MAX)
    }

    /// Returns the IDs of the subaccounts and then, if `with_users`, of the users.
    pub(super) fn children(&self, id: u32, with_users: bool) -> impl Iterator<Item = u32> {
        let keys = self.children.range((id, false, 0)..);
        keys.take_while(move |key| key.0 == id && (with_users || !key.1)).map(|key| key.2)
    }

    /// Returns `id` and its descendants, including deleted ones; parents precede their children.
    pub(super) fn subtree(&self, id: u32, with_users: bool) -> Vec<u32> {
        let mut ids: Vec<u32> = self.get(id).map(|_| id).into_iter().collect();
        let mut at = 0;
        while let Some(&parent) = ids.get(at) {
            // The filter ends a cycle in a damaged database.
            ids.extend(self.children(parent, with_users).filter(|child| *child != id));
            at += 1;
        }
        ids
    }

    /// Returns the path by which releases from 23.11 on order and nest associations.
    pub(super) fn lineage(&self, id: u32) -> String {
        let path: Vec<_> = self.ancestry(id).filter(|(_, it)| it.parent != 0).collect();
        let mut parts = vec!["/"];
        for (_, it) in path.iter().rev() {
            match (&*it.user, &*it.partition) {
                ("", _) => parts.extend([&it.account, "/"]),
                (user, "") => parts.extend(["0-", user, "/"]),
                (user, partition) => parts.extend(["0-", user, "/", partition, "/"]),
            }
        }
        parts.concat()
    }

    /// Returns `lft` and `rgt`, the nested-set numbers of earlier releases. The newest child comes
    /// first, as in slurmdbd, and an erased association leaves no gap.
    pub(super) fn numbers(&self, id: u32) -> (u32, u32) {
        let numbers = self.numbers.get_or_init(|| {
            let mut numbers = BTreeMap::new();
            let mut stack: Vec<_> = self.children(0, false).map(|root| (root, None)).collect();
            let mut next = 1_u32;
            while let Some((id, lft)) = stack.pop() {
                if let Some(lft) = lft {
                    numbers.insert(id, (lft, next));
                } else {
                    stack.push((id, Some(next)));
                    let start = stack.len();
                    stack.extend(self.children(id, true).map(|child| (child, None)));
                    stack[start..].sort_unstable();
                }
                let is_listed = self.get(id).is_some_and(|it| !it.lifetime.erased);
                next = next.saturating_add(is_listed.into());
            }
            numbers
        });
        numbers.get(&id).copied().unwrap_or_default()
    }

    pub(super) const fn wckeys(&self) -> &ArcMap<u32, WcKey> {
        &self.wckeys
    }

    /// Inserts or replaces a wckey.
    pub(super) fn put_wckey(&mut self, id: u32, new: WcKey) {
        if let Some(old) = self.wckeys.get(&id) {
            self.wckeys_by_user.remove(&(old.user.clone(), id));
        }
        self.wckeys_by_user.insert((new.user.clone(), id));
        self.wckeys.insert(id, new);
    }

    pub(super) fn delete_wckey(&mut self, id: u32) {
        if let Some(wckey) = self.wckeys.get_mut(&id) {
            (wckey.deleted, wckey.is_default) = (true, false);
        }
    }

    /// Returns the wckeys of a user in the order of their IDs, including deleted ones.
    pub(super) fn wckeys_of<'a>(&'a self, user: &'a str) -> impl Iterator<Item = (u32, &'a WcKey)> {
        let keys = self.wckeys_by_user.range((user.into(), 0)..);
        let keys = keys.take_while(move |key| key.0 == user);
        keys.filter_map(|key| Some((key.1, self.wckeys.get(&key.1)?)))
    }

    /// Returns the ID of a user's wckey and whether it was added or revived.
    pub(super) fn add_wckey(&mut self, user: &str, name: &str) -> (u32, bool) {
        let named = self.wckeys_of(user).filter(|(_, it)| it.name.eq_ignore_ascii_case(name));
        let id = match named.min_by_key(|(_, it)| it.deleted) {
            Some((id, it)) if !it.deleted => return (id, false),
            Some((id, _)) => id,
            None => next_id(&self.wckeys),
        };
        self.put_wckey(id, WcKey { user: user.into(), name: name.into(), ..WcKey::default() });
        (id, true)
    }

    /// Makes `id` the only default wckey of its user.
    pub(super) fn set_default_wckey(&mut self, user: &str, id: u32) {
        let wrong = self.wckeys_of(user).filter(|(key, it)| it.is_default != (*key == id));
        let wrong: Vec<_> = wrong.map(|(key, it)| (key, it.clone())).collect();
        for (key, wckey) in wrong {
            self.put_wckey(key, WcKey { is_default: key == id, ..wckey });
        }
    }

    /// Gives a user without a default wckey the newest one. A leading `*` marks a wckey that was
    /// recorded for a job which named none.
    pub(super) fn ensure_default_wckey(&mut self, user: &str) {
        let named = self.wckeys_of(user).filter(|(_, it)| !it.deleted && !it.name.starts_with('*'));
        if let Some((id, _)) = named.max_by_key(|(_, it)| it.is_default) {
            self.set_default_wckey(user, id);
        }
    }
}
