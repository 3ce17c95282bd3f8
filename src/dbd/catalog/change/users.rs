//! Users, their admin levels and their defaults.

use flurm_wire::dbd::{self as wire, AddAssocCond, UserCond};
use flurm_wire::{Errno, names};

use super::{Edit, Outcome, Reply, items, no_change, require, selection, valid_name};
use crate::Refusal;
use crate::catalog::entities::{Level, User, WcKey};
use crate::catalog::filter::{AssocFilter, Wanted};
use crate::catalog::tree::Tree;
use crate::catalog::{present, user_key};

const LEVEL_DENIED: &str = "Only admins/operators can add an admin/operator";

fn refused<T>(text: &str) -> Result<T, Refusal> {
    Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text))
}

/// Returns the level that a request sets, if any.
fn level(record: &wire::User) -> Result<Option<Level>, Refusal> {
    let known = [Level::None, Level::Operator, Level::Administrator];
    match known.into_iter().find(|level| *level as u16 == record.admin_level) {
        None if record.admin_level != 0 => {
            Err(Refusal::new(Errno::SLURM_ERROR, "Unknown admin level"))
        }
        level => Ok(level),
    }
}

impl Edit<'_> {
    pub(super) fn add_users(&mut self, records: &[wire::User]) -> Outcome {
        require(self.manages_any())?;
        for record in records {
            self.add_user(record.name.as_deref(), record)?;
        }
        self.add_associations(records.iter().flat_map(|record| items(&record.assoc_list)))?;
        let mut wckeys = records.iter().flat_map(|record| items(&record.wckey_list)).peekable();
        if wckeys.peek().is_some() { self.add_wckeys(wckeys) } else { Ok(Reply::Done) }
    }

    pub(super) fn add_users_cond(&mut self, cond: &AddAssocCond, record: &wire::User) -> Outcome {
        if self.has_revised_rules() && !self.is_operator && record.admin_level != 0 {
            return refused(LEVEL_DENIED);
        }
        if !self.manages_any() {
            return refused("Only admins/operators/coordinators can add accounts");
        }
        if items(&cond.user_list).is_empty() {
            return Err(Refusal::new(Errno::ESLURM_EMPTY_LIST, "The request names no user"));
        }
        let mut added = String::new();
        for name in items(&cond.user_list) {
            if self.add_user(Some(name), record)? {
                added += &format!("  {name}\n");
            }
        }
        if !items(&cond.acct_list).is_empty() {
            let logged = self.log.len();
            let has_account = self.add_combinations(cond, record.default_acct.as_deref())?;
            if !has_account || self.follows_26_05() && self.log.len() == logged {
                self.log.clear();
                return self.finish_report();
            }
        }
        if !added.is_empty() {
            let level = level(record)?.map(|level| format!("{level:?}"));
            let settings = [
                ("Default Account", &record.default_acct),
                ("Default WCKey", &record.default_wckey),
                ("Admin Level", &level),
            ];
            let settings = settings
                .iter()
                .filter_map(|(name, it)| Some(format!("  {name:<15} = {}\n", it.as_ref()?)));
            let heading =
                format!(" Adding User(s)\n{added} Settings\n{}", String::from_iter(settings));
            self.report.insert_str(0, &heading);
        }
        self.add_wckeys_cond(cond, record.default_wckey.as_deref())?;
        self.finish_report()
    }

    /// Returns whether the user is new or was deleted. An existing user keeps the admin level, and
    /// nobody grants a level above their own.
    fn add_user(&mut self, name: Option<&str>, record: &wire::User) -> Result<bool, Refusal> {
        let name = user_key(self.cx, valid_name("user", name)?);
        let level = level(record)?.unwrap_or_default();
        if level == Level::Administrator && !self.is_administrator && self.is_operator {
            return refused("You must be a super user to add an administrator");
        }
        if level != Level::None && !self.is_operator {
            return refused(LEVEL_DENIED);
        }
        let is_new = self.catalog.users.get(&name).is_none_or(|it| it.deleted);
        if is_new {
            let user = User { level, ..User::default() };
            self.meter.entity(&name, &user)?;
            self.catalog.users.insert(name.clone(), user);
            let info = [format!("admin_level={}", level as u16)];
            self.record(names::DBD_ADD_USERS, name.clone(), &info)?.users = present(&name);
        }
        for account in items(&record.coord_accts).iter().filter_map(|it| it.name.as_deref()) {
            self.appoint(&name, account)?;
        }
        Ok(is_new)
    }

    /// Returns the live users that a condition selects. It must have some criterion.
    fn live_users(&self, cond: &UserCond, filter: &AssocFilter) -> Result<Vec<String>, Refusal> {
        let has_defaults =
            !items(&cond.def_acct_list).is_empty() || !items(&cond.def_wckey_list).is_empty();
        if filter.users.is_all() && cond.admin_level == 0 && !has_defaults {
            return Err(no_change());
        }
        let live =
            self.catalog.select_users(self.cx, cond).into_iter().filter(|(_, it)| !it.deleted);
        Ok(live.map(|(name, _)| name.to_owned()).collect())
    }

    pub(super) fn modify_users(&mut self, cond: &UserCond, record: &wire::User) -> Outcome {
        let filter = AssocFilter::new(self.cx, cond.assoc_cond.as_ref());
        require(self.is_operator || filter.users.0.iter().eq([&self.cx.caller.name]))?;
        let level = level(record)?;
        // slurmrestd repeats the user's name in every update.
        let new_name = record.name.as_ref().filter(|name| {
            !self.has_revised_rules() || filter.users.0.iter().ne([&user_key(self.cx, name)])
        });
        if !self.is_operator && (level.is_some() || new_name.is_some()) {
            return refused(
                "You can only change your own default account, default wckey nothing else",
            );
        }
        if level.is_some() && !self.is_administrator {
            return refused("You must be a super user to modify a users admin level");
        }
        let texts = [
            ("name", &record.name),
            ("default_acct", &record.default_acct),
            ("default_wckey", &record.default_wckey),
        ];
        let texts =
            texts.iter().filter_map(|(name, it)| Some(format!("{name}='{}'", it.as_ref()?)));
        let info: Vec<_> =
            texts.chain(level.map(|it| format!("admin_level={}", it as u16))).collect();
        if info.is_empty() {
            return Err(no_change());
        }
        let users = self.live_users(cond, &filter)?;
        for name in &users {
            if let (Some(level), Some(user)) = (level, self.catalog.users.get_mut(name)) {
                user.level = level;
            }
        }
        if !users.is_empty() {
            self.set_defaults(&users, &filter.clusters, record)?;
        }
        match (new_name, &users[..]) {
            (None, _) | (_, []) => {}
            (Some(new), [old]) => self.rename(old, new)?,
            _ => {
                return Err(Refusal::new(
                    Errno::ESLURM_ONE_CHANGE,
                    "Can only change one at a time",
                ));
            }
        }
        self.record_users(names::DBD_MODIFY_USERS, &users, &info)?;
        Ok(Reply::List(users))
    }

    /// Sets the default account and wckey on each cluster where a user has them. sacctmgr reports
    /// the other clusters and rolls back.
    fn set_defaults(
        &mut self,
        users: &[String],
        clusters: &Wanted,
        record: &wire::User,
    ) -> Result<(), Refusal> {
        let account = record.default_acct.as_deref().map(str::to_ascii_lowercase);
        if account.as_deref() == Some("") {
            let text = "You can not remove the default account of a user";
            return Err(Refusal::new(Errno::ESLURM_NO_REMOVE_DEFAULT_ACCOUNT, text));
        }
        for cluster in self.cluster_names(clusters) {
            let tree = self.catalog.tree_mut(&cluster);
            for user in users {
                let is_member = |account: &&String| {
                    tree.of_user(user).any(|(_, it)| !it.deleted && it.account == **account)
                };
                if let Some(account) = account.as_ref().filter(is_member) {
                    tree.set_default_account(user, account);
                }
                let Some(name) = &record.default_wckey else { continue };
                let wckey = tree
                    .wckeys_of(user)
                    .find(|(_, it)| !it.deleted && it.name.eq_ignore_ascii_case(name));
                if let Some(id) = wckey.map(|(id, _)| id) {
                    tree.set_default_wckey(user, id);
                }
            }
        }
        Ok(())
    }

    /// The associations and wckeys keep their IDs, and with them their history.
    fn rename(&mut self, old: &str, new: &str) -> Result<(), Refusal> {
        let new = user_key(self.cx, valid_name("user", Some(new))?);
        let user = self.catalog.users.get(old).cloned().ok_or_else(no_change)?;
        // Otherwise an operator could pass an administrator's level to any login.
        require(self.is_administrator || user.level != Level::Administrator)?;
        let is_member = |tree: &Tree| tree.of_user(&new).any(|(_, it)| !it.deleted);
        if self.catalog.users.get(&new).is_some_and(|it| !it.deleted)
            || self.has_revised_rules()
                && self.catalog.trees.iter().any(|(_, tree)| is_member(tree))
        {
            return Err(Refusal::new(
                Errno::ESLURM_BAD_NAME,
                format!("User '{new}' exists already"),
            ));
        }
        self.catalog.users.remove(&old.to_owned());
        self.catalog.users.insert(new.clone(), user);
        for (cluster, before) in self.catalog.trees.clone().iter() {
            let tree = self.catalog.tree_mut(cluster);
            for (id, _) in before.of_user(old) {
                tree.update(id, |it| it.user.clone_from(&new));
            }
            for (id, it) in before.wckeys_of(old) {
                tree.put_wckey(id, WcKey { user: new.clone(), ..it.clone() });
            }
        }
        Ok(())
    }

    /// A coordinator may remove users whose associations and rights all lie within the coordinated
    /// accounts.
    pub(super) fn remove_users(&mut self, cond: &UserCond) -> Outcome {
        require(self.manages_any())?;
        let users = self.live_users(cond, &AssocFilter::new(self.cx, cond.assoc_cond.as_ref()))?;
        for (name, user) in
            users.iter().filter_map(|name| Some((name, self.catalog.users.get(name)?)))
        {
            let own = self.catalog.trees.iter().flat_map(|(_, tree)| tree.of_user(name));
            let mut accounts = own
                .filter(|(_, it)| !it.deleted)
                .map(|(_, it)| &it.account)
                .chain(&user.coordinates);
            require(
                self.is_operator
                    || user.level == Level::None && accounts.all(|it| self.manages(it)),
            )?;
        }
        let doomed = self.with_descendants(&Wanted::default(), |tree| {
            users.iter().flat_map(|name| tree.of_user(name)).map(|(id, _)| id).collect()
        });
        if let Some(blocked) = self.delete(&doomed)? {
            return Ok(blocked);
        }
        for (cluster, before) in self.catalog.trees.clone().iter() {
            for (id, _) in users.iter().flat_map(|name| before.wckeys_of(name)) {
                self.catalog.tree_mut(cluster).delete_wckey(id);
            }
        }
        for name in &users {
            self.catalog.users.insert(name.clone(), User { deleted: true, ..User::default() });
        }
        self.record_users(names::DBD_REMOVE_USERS, &users, &[])?;
        Ok(Reply::List(users))
    }

    fn record_users(
        &mut self,
        action: u16,
        users: &[String],
        info: &[String],
    ) -> Result<(), Refusal> {
        if !users.is_empty() {
            self.record(action, selection("name", users), info)?.users = Some(users.join(","));
        }
        Ok(())
    }
}
