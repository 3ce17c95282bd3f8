//! Usage that an administrator resets, or whose association is moved, renamed or removed.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Time;
use flurm_conf::associations::{Association, Associations};

use super::resolve::DEPTH_MAX;
use super::{Key, key_of};
use crate::{AssociationSource, CLUSTER_VERSION_LIMITS, Cluster, Settings, Usage};

fn account_key(name: &str) -> Key {
    (name.to_owned(), String::new(), String::new())
}

/// The parent of each account.
fn parents(list: &[Association]) -> BTreeMap<&str, &str> {
    let accounts = list.iter().filter(|one| one.user.is_empty());
    accounts.map(|one| (one.account.as_str(), one.parent.as_str())).collect()
}

impl Cluster {
    /// Clears all usage when `PriorityUsageResetPeriod=NOW` is configured, and at every
    /// `scontrol reconfigure` while it stays.
    pub(crate) fn reset_usage_now(&mut self, at: Time, before: &Settings, by_order: bool) {
        let is_set =
            |settings: &Settings| settings.priority.as_ref().is_some_and(|rules| rules.resets_now);
        let is_due = is_set(&self.settings) && (by_order || !is_set(before));
        if is_due && self.version() >= CLUSTER_VERSION_LIMITS {
            let root: Vec<Key> = self.associations().iter().take(1).map(key_of).collect();
            let qos: Vec<_> = self.qos_all().iter().map(|qos| (qos.name.clone(), 0)).collect();
            self.reset_usage(at, &root, &qos);
        }
    }

    /// Clears the usage of the subtrees of `associations`, and sets that of `qos`. Running jobs
    /// count from `at`.
    pub(crate) fn reset_usage(&mut self, at: Time, associations: &[Key], qos: &[(String, u64)]) {
        let (since, half_life) = (self.use_counts_since(at), self.half_life());
        let indexes = &self.index.directory.indexes;
        let tops: BTreeSet<usize> =
            associations.iter().filter_map(|key| indexes.get(key).copied()).collect();
        // Parents come first, so that nothing is subtracted twice.
        for own in 0..self.associations().len() {
            if !self.associations_up(own).any(|up| tops.contains(&up)) {
                continue;
            }
            let key = key_of(&self.associations()[own]);
            let gone =
                self.usage.insert(key, Usage::starting(at, 0)).unwrap_or_default().since(since);
            let above =
                self.associations_up(own).skip(1).map(|up| key_of(&self.associations()[up]));
            let is_top = !self.associations_up(own).skip(1).any(|up| tops.contains(&up));
            for key in above.filter(|_| is_top).collect::<Vec<_>>() {
                _ = self.usage.entry(key).and_modify(|sum| *sum = sum.minus(&gone, half_life));
            }
        }
        for (name, raw_s) in qos {
            if self.qos(name).is_some() {
                self.qos_usage.insert(name.clone(), Usage::starting(at, *raw_s));
            }
        }
    }

    /// Makes usage follow renamed users and moved accounts, and drops that of associations and QOS
    /// that the storage removed. An account keeps the usage of its removed members.
    pub(crate) fn move_usage(&mut self, at: Time, earlier: &Associations) {
        let (since, half_life) = (self.use_counts_since(at), self.half_life());
        let now = &self.settings.accounting.associations;
        let (before, after) = (parents(&earlier.list), parents(&now.list));
        // The moves are made one by one, parents first, so the tree in between has no cycle.
        let mut tree = before;
        for one in now.list.iter().filter(|one| one.user.is_empty()) {
            let (account, parent) = (one.account.as_str(), after[one.account.as_str()]);
            let Some(left) = tree.insert(account, parent).filter(|left| *left != parent) else {
                continue;
            };
            let moved = self.usage.get(&account_key(account)).map(|used| used.since(since));
            let Some(moved) = moved else { continue };
            let up = |first| {
                let names = std::iter::successors(Some(first), |name| tree.get(name).copied());
                names.take(DEPTH_MAX).map(account_key)
            };
            for key in up(left) {
                _ = self.usage.entry(key).and_modify(|sum| *sum = sum.minus(&moved, half_life));
            }
            for key in up(parent) {
                let sum = self.usage.entry(key).or_default();
                *sum = sum.since(since).plus(&moved, half_life);
            }
        }
        let indexes = &self.index.directory.indexes;
        let used = earlier.list.iter().filter(|one| one.id != 0 && !one.user.is_empty());
        let gone = used.filter(|one| !indexes.contains_key(&key_of(one)));
        let gone: BTreeMap<u32, Key> = gone.map(|one| (one.id, key_of(one))).collect();
        for one in &now.list {
            if let Some(usage) = gone.get(&one.id).and_then(|key| self.usage.remove(key)) {
                self.usage.insert(key_of(one), usage);
            }
        }
        // A mistake in associations.conf must not erase the fair-share history.
        if self.settings.accounting.source == AssociationSource::Storage {
            super::retain(&mut self.usage, |key, _| indexes.contains_key(key));
            self.qos_usage.retain(|name, _| now.qos.iter().any(|qos| qos.name == *name));
        }
    }
}
