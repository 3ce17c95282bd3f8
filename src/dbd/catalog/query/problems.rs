//! `sacctmgr show problem`.

use std::collections::BTreeSet;

use flurm_wire::dbd::Association;
use flurm_wire::{Errno, Release};

use super::Query;
use crate::Refusal;
use crate::catalog::filter::AssocFilter;
use crate::catalog::present;

/// `slurmdb_problem_type_t`, which a reply carries in the ID of an association.
#[derive(Clone, Copy)]
enum Problem {
    AccountWithoutAssociations = 1,
    AccountWithoutUsers = 2,
    UserWithoutAssociations = 3,
    UserWithoutUid = 4,
}

impl Problem {
    fn record(self, cluster: &str, account: &str, user: &str) -> Association {
        let (cluster, acct, user) = (present(cluster), present(account), present(user));
        Association { id: self as u32, cluster, acct, user, ..Association::default() }
    }
}

impl Query<'_> {
    pub(super) fn problems(
        &self,
        filter: &AssocFilter,
        unknown_users: &BTreeSet<String>,
    ) -> Result<Vec<Association>, Refusal> {
        let catalog = self.catalog;
        if !catalog.is_operator(self.cx.caller) {
            return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, "Access/permission denied"));
        }
        let trees = catalog.select_trees(&filter.clusters);
        let accounts =
            catalog.accounts.iter().filter(|(name, it)| !it.deleted && filter.accounts.has(name));
        let accounts: Vec<&str> = accounts.map(|(name, _)| &**name).collect();
        let mut problems = Vec::new();
        for account in &accounts {
            if trees.iter().all(|(_, tree)| tree.account(account).is_none()) {
                problems.push(Problem::AccountWithoutAssociations.record("", account, ""));
            }
        }
        // Before 23.11, an account that has only subaccounts is no problem.
        let subaccounts_count = self.cx.caller.release() < Release::V23_11;
        for (cluster, tree) in trees.iter().filter(|_| filter.users.is_all()) {
            for account in &accounts {
                let Some(id) = tree.account(account) else { continue };
                let mut children = tree.children(id, true).filter_map(|child| tree.get(child));
                if !children.any(|it| !it.deleted && (subaccounts_count || !it.user.is_empty())) {
                    problems.push(Problem::AccountWithoutUsers.record(cluster, account, ""));
                }
            }
        }
        for user in catalog.user_names().iter().filter(|name| filter.users.has_exactly(name)) {
            if unknown_users.contains(user) {
                problems.push(Problem::UserWithoutUid.record("", "", user));
            } else if trees.iter().all(|(_, tree)| tree.of_user(user).all(|(_, it)| it.deleted)) {
                problems.push(Problem::UserWithoutAssociations.record("", "", user));
            }
        }
        Ok(problems)
    }
}
