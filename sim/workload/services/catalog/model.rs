//! Accounts, users and QOS as sacctmgr(1) changes and shows them.

use std::collections::{BTreeMap, BTreeSet};

use crate::site::Role;

/// An account and a user. The user is empty for the account's own association.
pub(crate) type Key = (String, &'static str);

/// A number of an association.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    Fairshare,
    GrpJobs,
    GrpSubmitJobs,
    GrpWall,
    GrpCpus,
    MaxJobs,
    MaxSubmitJobs,
    MaxWall,
    MaxCpus,
    Priority,
}

impl Setting {
    pub(crate) const ALL: [Self; 10] = [
        Self::Fairshare,
        Self::GrpJobs,
        Self::GrpSubmitJobs,
        Self::GrpWall,
        Self::GrpCpus,
        Self::MaxJobs,
        Self::MaxSubmitJobs,
        Self::MaxWall,
        Self::MaxCpus,
        Self::Priority,
    ];

    fn is_inherited(self) -> bool {
        self >= Self::MaxJobs
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Edit {
    AddAccount {
        name: String,
        parent: String,
    },
    Move {
        name: String,
        parent: String,
    },
    /// Of an account without subaccounts.
    RemoveAccount(String),
    AddMember(Key),
    RemoveMember(Key),
    /// `None` clears it.
    Set(Key, Setting, Option<u32>),
    SetRole(&'static str, Role),
    AddCoordinator(Key),
    RemoveCoordinator(Key),
    /// With its priority.
    AddQos(String, u32),
    SetQos(String, u32),
    RemoveQos(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Catalog {
    /// The parent of each account other than `root`.
    pub(crate) parents: BTreeMap<String, String>,
    pub(crate) associations: BTreeMap<Key, BTreeMap<Setting, u32>>,
    pub(crate) coordinators: BTreeSet<Key>,
    pub(crate) qos: BTreeMap<String, u32>,
    pub(crate) roles: BTreeMap<&'static str, Role>,
}

impl Catalog {
    /// An account and its ancestors.
    pub(crate) fn path<'c>(&'c self, account: &'c String) -> impl Iterator<Item = &'c String> {
        std::iter::successors(Some(account), |it| self.parents.get(*it))
    }

    pub(crate) fn coordinates(&self, user: &'static str, account: &String) -> bool {
        self.path(account).any(|it| self.coordinators.contains(&(it.clone(), user)))
    }

    /// The value that applies to an association.
    pub(crate) fn value(&self, key: &Key, setting: Setting) -> Option<u32> {
        let above = self.path(&key.0).filter(|_| setting.is_inherited()).map(|it| (it.clone(), ""));
        let value = std::iter::once(key.clone())
            .chain(above)
            .find_map(|key| self.associations.get(&key)?.get(&setting).copied());
        value.or((setting == Setting::Fairshare).then_some(1))
    }

    /// Whether a user's limit would exceed both its present value and that of the account.
    fn rises_above_parent(&self, key: &Key, setting: Setting, value: u32) -> bool {
        let is_limit = setting.is_inherited() && setting != Setting::Priority && !key.1.is_empty();
        let exceeds = |key: &Key| self.value(key, setting).is_some_and(|limit| value > limit);
        is_limit && exceeds(key) && exceeds(&(key.0.clone(), ""))
    }

    /// Returns `None` for those edits of a coordinator that have further conditions.
    pub(crate) fn allows(&self, user: &'static str, edit: &Edit) -> Option<bool> {
        let role = self.roles.get(user).copied().unwrap_or(Role::SlurmUser);
        match edit {
            Edit::SetRole(..) | Edit::AddQos(..) | Edit::SetQos(..) | Edit::RemoveQos(_) => {
                Some(role >= Role::Administrator)
            }
            _ if role >= Role::Operator => Some(true),
            Edit::AddAccount { parent: account, .. }
            | Edit::AddMember((account, _))
            | Edit::RemoveMember((account, _))
            | Edit::AddCoordinator((account, _))
            | Edit::RemoveCoordinator((account, _)) => Some(self.coordinates(user, account)),
            Edit::Set(key, setting, Some(value))
                if self.rises_above_parent(key, *setting, *value) =>
            {
                Some(false)
            }
            Edit::Move { name, .. } | Edit::RemoveAccount(name) | Edit::Set((name, _), ..) => {
                (!self.coordinates(user, name)).then_some(false)
            }
        }
    }

    pub(crate) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::AddAccount { name, parent } | Edit::Move { name, parent } => {
                self.associations.entry((name.clone(), "")).or_default();
                self.parents.insert(name, parent);
            }
            Edit::RemoveAccount(name) => {
                self.parents.remove(&name);
                self.associations.retain(|key, _| key.0 != name);
                self.coordinators.retain(|key| key.0 != name);
            }
            Edit::AddMember(key) => {
                self.roles.entry(key.1).or_insert(Role::User);
                self.associations.entry(key).or_default();
            }
            Edit::RemoveMember(key) => _ = self.associations.remove(&key),
            Edit::Set(key, setting, value) => {
                let settings = self.associations.entry(key).or_default();
                settings.remove(&setting);
                settings.extend(value.map(|value| (setting, value)));
            }
            Edit::SetRole(user, role) => _ = self.roles.insert(user, role),
            Edit::AddCoordinator(key) => _ = self.coordinators.insert(key),
            Edit::RemoveCoordinator(key) => _ = self.coordinators.remove(&key),
            Edit::AddQos(name, priority) | Edit::SetQos(name, priority) => {
                _ = self.qos.insert(name, priority)
            }
            Edit::RemoveQos(name) => _ = self.qos.remove(&name),
        }
    }
}
