//! Accounts and their coordinators.

use std::collections::BTreeSet;

use flurm_wire::dbd::{self as wire, AccountCond, AccountCoordinators, AddAssocCond};
use flurm_wire::{Errno, names};

use super::removal::root_is_permanent;
use super::{
    Edit, Outcome, Reply, check_combinations, items, no_change, require, selection, set_text,
    valid_name,
};
use crate::Refusal;
use crate::catalog::entities::{Account, ROOT};
use crate::catalog::filter::{AssocFilter, Wanted, users_are_coordinators};
use crate::catalog::present;
use crate::catalog::tree::Tree;

/// Applies the values of a request, and returns them for the transaction log.
fn apply(account: &mut Account, record: &wire::Account) -> Result<Vec<String>, Refusal> {
    let mut info = Vec::new();
    set_text("description", &mut account.description, &record.description, &mut info)?;
    set_text("organization", &mut account.organization, &record.organization, &mut info)?;
    if let Some(is_set) = users_are_coordinators(record.flags) {
        account.users_are_coordinators = is_set;
        info.push(format!("users_are_coords={is_set}"));
    }
    Ok(info)
}

impl Edit<'_> {
    pub(super) fn add_accounts(&mut self, records: &[wire::Account]) -> Outcome {
        require(self.manages_any())?;
        for record in records {
            let name = valid_name("account", record.name.as_deref())?.to_ascii_lowercase();
            // slurmrestd updates an account by adding it again.
            if !self.add_account(&name, None, record)? && self.is_operator {
                let info = self.modify_account(&name, record)?;
                self.record(names::DBD_ADD_ACCOUNTS, name.clone(), &info)?.accts = present(&name);
            }
        }
        self.add_associations(records.iter().flat_map(|record| items(&record.assoc_list)))
    }

    pub(super) fn add_accounts_cond(
        &mut self,
        cond: &AddAssocCond,
        record: &wire::Account,
    ) -> Outcome {
        if !self.manages_any() {
            let text = "Only admins/operators/coordinators can add accounts";
            return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text));
        }
        for name in items(&cond.acct_list) {
            let name = valid_name("account", Some(name))?.to_ascii_lowercase();
            if self.add_account(&name, cond.assoc.parent_acct.as_deref(), record)? {
                if self.report.is_empty() {
                    self.report += " Adding Account(s)\n";
                }
                self.report += &format!("  {name}\n");
            }
        }
        if !self.report.is_empty() {
            self.report += &format!(
                " Settings\n  Description     = {}\n  Organization    = {}\n",
                record.description.as_deref().unwrap_or("Account Name"),
                record.organization.as_deref().unwrap_or("Parent/Account Name"),
            );
        }
        self.add_combinations(&AddAssocCond { user_list: None, ..cond.clone() }, None)?;
        self.finish_report()
    }

    /// Returns whether the account is new or was deleted.
    fn add_account(
        &mut self,
        name: &str,
        parent: Option<&str>,
        record: &wire::Account,
    ) -> Result<bool, Refusal> {
        if self.catalog.accounts.get(name).is_some_and(|it| !it.deleted) {
            return Ok(false);
        }
        self.check_former_owner(name)?;
        let organization = parent.filter(|parent| *parent != ROOT).unwrap_or(name).into();
        let mut account = Account { description: name.into(), organization, ..Account::default() };
        apply(&mut account, record)?;
        let info = [format!(
            "description='{}', organization='{}'",
            account.description, account.organization
        )];
        self.meter.entity(name, &account)?;
        self.catalog.accounts.insert(name.into(), account);
        self.record(names::DBD_ADD_ACCOUNTS, name.into(), &info)?.accts = present(name);
        Ok(true)
    }

    /// Refuses a coordinator who adds an account that is or was outside the coordinated ones, on any
    /// cluster. Rights follow the name, so that would disclose the account's jobs and scripts.
    pub(super) fn check_former_owner(&self, account: &str) -> Result<(), Refusal> {
        // An unmetered commit must have the effect that it has in the stores of older releases.
        if self.is_operator || !self.meter.is_limited() {
            return Ok(());
        }
        let is_foreign = |tree: &Tree| {
            tree.find(account, "", "").is_some_and(|(id, _)| {
                !tree.ancestry(id).any(|(_, it)| !it.deleted && self.manages(&it.account))
            })
        };
        if self.catalog.trees.iter().any(|(_, tree)| is_foreign(tree)) {
            let text = format!(
                "Account '{account}' exists or existed outside the accounts that you coordinate; \
                 choose another name, or ask an operator to add it"
            );
            return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text));
        }
        Ok(())
    }

    fn modify_account(
        &mut self,
        name: &str,
        record: &wire::Account,
    ) -> Result<Vec<String>, Refusal> {
        let account = self.catalog.accounts.get_mut(name).ok_or_else(no_change)?;
        let info = apply(account, record)?;
        self.meter.entity(name, account)?;
        if let Some(is_set) = users_are_coordinators(record.flags) {
            for cluster in self.catalog.cluster_names() {
                let tree = self.catalog.tree_mut(&cluster);
                tree.update(tree.account(name).unwrap_or(0), |it| {
                    it.users_are_coordinators = is_set
                });
            }
        }
        Ok(info)
    }

    fn live_accounts(&self, cond: &AccountCond) -> Vec<String> {
        let live = self.catalog.select_accounts(cond).into_iter().filter(|(_, it)| !it.deleted);
        live.map(|(name, _)| name.to_owned()).collect()
    }

    pub(super) fn modify_accounts(
        &mut self,
        cond: &AccountCond,
        record: &wire::Account,
    ) -> Outcome {
        require(self.is_operator)?;
        let info = apply(&mut Account::default(), record)?;
        if info.is_empty() {
            return Err(no_change());
        }
        let accounts = self.live_accounts(cond);
        for name in &accounts {
            self.modify_account(name, record)?;
        }
        self.record_accounts(names::DBD_MODIFY_ACCOUNTS, &accounts, &info)?;
        Ok(Reply::List(accounts))
    }

    /// Subaccounts lose their associations and remain as accounts.
    pub(super) fn remove_accounts(&mut self, cond: &AccountCond) -> Outcome {
        require(self.is_operator)?;
        let accounts = self.live_accounts(cond);
        if accounts.iter().any(|name| name == ROOT) {
            return Err(root_is_permanent());
        }
        let doomed = self.with_descendants(&Wanted::default(), |tree| {
            accounts.iter().filter_map(|name| tree.account(name)).collect()
        });
        if let Some(blocked) = self.delete(&doomed)? {
            return Ok(blocked);
        }
        for name in &accounts {
            if let Some(account) = self.catalog.accounts.get_mut(name) {
                account.deleted = true;
            }
        }
        if !accounts.is_empty() {
            self.dismiss(&Wanted::default(), &Wanted(accounts.iter().cloned().collect()))?;
        }
        self.record_accounts(names::DBD_REMOVE_ACCOUNTS, &accounts, &[])?;
        Ok(Reply::List(accounts))
    }

    fn record_accounts(
        &mut self,
        action: u16,
        accounts: &[String],
        info: &[String],
    ) -> Result<(), Refusal> {
        if !accounts.is_empty() {
            self.record(action, selection("name", accounts), info)?.accts =
                Some(accounts.join(","));
        }
        Ok(())
    }

    pub(super) fn add_coordinators(&mut self, request: &AccountCoordinators) -> Outcome {
        let users = AssocFilter::new(self.cx, request.cond.assoc_cond.as_ref()).users.0;
        if users.is_empty() || request.acct_list.is_empty() {
            return Err(Refusal::new(
                Errno::SLURM_ERROR,
                "A coordinator needs a user and an account",
            ));
        }
        check_combinations(&[users.len(), request.acct_list.len()])?;
        for user in &users {
            request.acct_list.iter().try_for_each(|account| self.appoint(user, account))?;
        }
        Ok(Reply::Done)
    }

    /// Makes a user a coordinator of an account.
    pub(super) fn appoint(&mut self, user: &str, account: &str) -> Result<(), Refusal> {
        let account = account.to_ascii_lowercase();
        require(self.manages(&account))?;
        if self.catalog.accounts.get(&account).is_none_or(|it| it.deleted) {
            return Err(Refusal::new(
                Errno::ESLURM_INVALID_ACCOUNT,
                format!("No account '{account}'"),
            ));
        }
        let Some(it) = self.catalog.users.get_mut(user).filter(|it| !it.deleted) else {
            return Err(Refusal::new(Errno::ESLURM_USER_ID_MISSING, format!("No user '{user}'")));
        };
        it.coordinates.insert(account.clone());
        let entry = self.record(
            names::DBD_ADD_ACCOUNT_COORDS,
            user.into(),
            std::slice::from_ref(&account),
        )?;
        (entry.users, entry.accts) = (present(user), Some(account));
        Ok(())
    }

    pub(super) fn remove_coordinators(&mut self, request: &AccountCoordinators) -> Outcome {
        require(self.manages_any())?;
        let users = AssocFilter::new(self.cx, request.cond.assoc_cond.as_ref()).users;
        let accounts = Wanted::of(&Some(request.acct_list.clone()));
        if users.is_all() && accounts.is_all() {
            return Err(Refusal::new(
                Errno::SLURM_ERROR,
                "Name the users or the accounts of the coordinators",
            ));
        }
        self.dismiss(&users, &accounts).map(Reply::List)
    }

    /// Removes coordinators and lists them.
    fn dismiss(&mut self, users: &Wanted, accounts: &Wanted) -> Result<Vec<String>, Refusal> {
        let selected = self.catalog.users.iter().filter(|(name, _)| users.has_exactly(name));
        let pairs = selected
            .flat_map(|(name, it)| it.coordinates.iter().map(move |account| (name, account)));
        let pairs: BTreeSet<(String, String)> =
            pairs.filter(|it| accounts.has(it.1)).map(|it| (it.0.clone(), it.1.clone())).collect();
        let mut lines = Vec::new();
        for (user, account) in pairs {
            require(self.manages(&account))?;
            if let Some(it) = self.catalog.users.get_mut(&user) {
                it.coordinates.remove(&account);
            }
            lines.push(format!("U = {user:<9} A = {account:<10}"));
            let target = format!("(user='{user}') && (acct='{account}')");
            let entry = self.record(names::DBD_REMOVE_ACCOUNT_COORDS, target, &[])?;
            (entry.users, entry.accts) = (Some(user), Some(account));
        }
        Ok(lines)
    }
}
