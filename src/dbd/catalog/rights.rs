//! Admin levels and coordinators.

use std::collections::{BTreeMap, BTreeSet};

use super::Catalog;
use super::entities::Level;
use crate::Caller;

/// The reason for which a user coordinates an account, with the numbers of `COORD_SET_*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The user coordinates an ancestor.
    Inherited = 0,
    /// `sacctmgr add coordinator`.
    Direct = 1,
    /// The account has the flag `UsersAreCoords`.
    Member = 2,
}

impl Catalog {
    fn level(&self, caller: &Caller) -> Level {
        if caller.is_daemon {
            return Level::Administrator;
        }
        self.users.get(&caller.name).filter(|user| !user.deleted).map_or(Level::None, |it| it.level)
    }

    /// Returns whether the caller is a daemon, an operator or an administrator.
    pub fn is_operator(&self, caller: &Caller) -> bool {
        self.level(caller) >= Level::Operator
    }

    /// Returns whether the caller is a daemon or an administrator.
    pub fn is_administrator(&self, caller: &Caller) -> bool {
        self.level(caller) == Level::Administrator
    }

    /// Returns the accounts that the caller coordinates, with their descendants on all clusters.
    pub fn coordinated_accounts(&self, caller: &Caller) -> BTreeSet<String> {
        self.coordinated_by(&caller.name).into_keys().map(str::to_owned).collect()
    }

    /// Like [`Self::coordinated_by`], in slurmdbd's order: appointments by name, then the others by age.
    pub(super) fn coordinated_in_order<'a>(&'a self, name: &'a str) -> Vec<(&'a str, Reason)> {
        let mut accounts = Vec::from_iter(self.coordinated_by(name));
        accounts.sort_by_cached_key(|(account, reason)| {
            let id = || self.trees.iter().find_map(|(_, tree)| tree.account(account));
            (*reason != Reason::Direct).then(id)
        });
        accounts
    }

    pub(super) fn coordinated_by<'a>(&'a self, name: &'a str) -> BTreeMap<&'a str, Reason> {
        let Some(user) = self.users.get(name).filter(|user| !user.deleted) else {
            return BTreeMap::new();
        };
        let mut accounts: BTreeMap<&str, Reason> =
            user.coordinates.iter().map(|account| (&**account, Reason::Direct)).collect();
        for (_, tree) in self.trees.iter() {
            for (_, own) in tree.of_user(name).filter(|(_, it)| !it.deleted) {
                if tree.get(own.parent).is_some_and(|parent| parent.users_are_coordinators) {
                    accounts.entry(&own.account).or_insert(Reason::Member);
                }
            }
        }
        let tops: Vec<&str> = accounts.keys().copied().collect();
        for (_, tree) in self.trees.iter() {
            let ids = tops.iter().filter_map(|top| tree.account(top));
            let below = ids.flat_map(|id| tree.subtree(id, false)).filter_map(|id| tree.get(id));
            for association in below.filter(|it| !it.deleted) {
                accounts.entry(&association.account).or_insert(Reason::Inherited);
            }
        }
        accounts
    }
}
