//! Checks and inheritance that need the whole file.

use std::collections::{BTreeMap, BTreeSet};

use super::reader::Reader;
use super::values::unsigned;
use super::{Associations, Parsed, Qos, ROOT, Resource, User};
use crate::diagnostic::{Diagnostic, Place};

/// The QOS that every cluster has.
const NORMAL: &str = "normal";

impl Reader {
    pub(super) fn finish(mut self, whole: &Place) -> Result<Parsed, Vec<Diagnostic>> {
        if self.found == Associations::default() {
            self.report.warning(
                whole,
                "Cluster",
                "the file is empty, so nobody has an association",
            );
        }
        if !self.accounts.contains(ROOT) {
            self.account(ROOT, "", &[], whole);
        }
        self.check_qos_names();
        self.check_preempt_cycles(whole);
        self.check_users(whole);
        self.inherit();
        self.found.users.retain(|_, user| *user != User::default());
        self.found.rights = self.found.derived_rights();
        self.found.resources = self.found.remote.iter().map(Resource::license).collect();
        let warnings = self.report.into_result()?;
        Ok(Parsed { associations: self.found, warnings })
    }

    /// Older releases dump no QOS lines, so a file without any defines the QOS that it names.
    fn check_qos_names(&mut self) {
        let has_definitions = !self.found.qos.is_empty();
        if !self.found.qos.iter().any(|qos| qos.name == NORMAL) {
            self.found.qos.insert(0, Qos::named(NORMAL));
        }
        let mut known: BTreeSet<String> =
            self.found.qos.iter().map(|qos| qos.name.clone()).collect();
        for (place, name) in std::mem::take(&mut self.qos_places) {
            if !known.insert(name.clone()) {
                continue;
            }
            if has_definitions {
                self.report.error(&place, Some("QOS"), format!("unknown QOS {name}"));
                continue;
            }
            let text = format!(
                "{name} has no limits and no priority; define it with a `QOS - {name}` line"
            );
            self.report.warning(&place, "QOS", text);
            self.found.qos.push(Qos::named(&name));
        }
    }

    /// A dump of one cluster can name accounts that exist only on others.
    fn check_users(&mut self, whole: &Place) {
        for (name, user) in &mut self.found.users {
            user.coordinates.retain(|account| {
                let is_known = self.accounts.contains(account);
                if !is_known {
                    let text = format!("{name} coordinates unknown account {account}");
                    match self.is_dump {
                        true => self.report.warning(whole, "Coordinator", text),
                        false => self.report.error(whole, Some("Coordinator"), text),
                    }
                }
                is_known
            });
        }
        let members: BTreeSet<(&String, &String)> =
            self.found.list.iter().map(|one| (&one.user, &one.account)).collect();
        for (user, account) in &self.found.default_accounts {
            if !members.contains(&(user, account)) {
                let text = format!("{user} has no association with account {account}");
                self.report.warning(whole, "DefaultAccount", text);
            }
        }
    }

    /// Resolves relative QOS lists and inherited priorities. Parents precede their children.
    fn inherit(&mut self) {
        // `sacctmgr load` gives the root this list if its line has none.
        let top = (vec![NORMAL.to_owned()], 0);
        let mut of_accounts: BTreeMap<String, (Vec<String>, u32)> = BTreeMap::new();
        for one in &mut self.found.list {
            let (inherited, priority) = of_accounts.get(&one.parent).unwrap_or(&top);
            one.inherits_priority &= *priority != 0;
            if one.inherits_priority {
                one.priority = *priority;
            }
            let is_relative = one.qos.is_empty();
            let mut allowed = if is_relative { inherited.clone() } else { one.qos.clone() };
            for change in &one.qos_changes {
                allowed.retain(|name| name != unsigned(change));
                if change.starts_with('+') {
                    allowed.push(unsigned(change).to_owned());
                }
            }
            if !one.qos_changes.is_empty() || one.parent.is_empty() {
                one.allows_no_qos = allowed.is_empty();
                one.qos.clone_from(&allowed);
            }
            if !is_relative {
                one.qos_changes.clear();
            }
            if one.user.is_empty() {
                of_accounts.insert(one.account.clone(), (allowed, one.priority));
            }
        }
    }

    /// Rejects `Preempt` cycles, whose jobs would preempt each other forever.
    fn check_preempt_cycles(&mut self, whole: &Place) {
        for qos in &self.found.qos {
            let (mut open, mut seen) = (vec![qos], BTreeSet::new());
            while let Some(next) = open.pop() {
                let listed = self.found.qos.iter().filter(|one| next.preempts.contains(&one.name));
                open.extend(listed.filter(|one| seen.insert(&one.name)));
            }
            if seen.contains(&qos.name) {
                let text = format!("{} preempts itself, directly or indirectly", qos.name);
                self.report.error(whole, Some("Preempt"), text);
            }
        }
    }
}
