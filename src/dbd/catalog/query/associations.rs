//! Queries of associations, and of the accounts and users that carry them.

use std::collections::BTreeMap;

use flurm_wire::dbd::{self as wire, AccountCond, UserCond, WcKeyCond, assoc_flags};
use flurm_wire::{Errno, Release};

use super::Query;
use crate::catalog::filter::{AssocFilter, Wanted, account_flags};
use crate::catalog::present;
use crate::catalog::records::{DELETED, USERS_ARE_COORDINATORS, flag};
use crate::{Refusal, history, private};

/// In an account condition, asks for associations.
const WITH_ASSOCIATIONS: u32 = 1 << 1;
/// In an account condition, asks for coordinators.
const WITH_COORDINATORS: u32 = 1 << 2;

fn grouped<T>(records: Vec<T>, name: impl Fn(&T) -> &Option<String>) -> BTreeMap<String, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<T>>::new();
    for record in records {
        groups.entry(name(&record).clone().unwrap_or_default()).or_default().push(record);
    }
    groups
}

impl Query<'_> {
    pub(super) fn associations(
        &mut self,
        filter: &AssocFilter,
    ) -> Result<Vec<wire::Association>, Refusal> {
        let (catalog, cx) = (self.catalog, self.cx);
        let with_usage = filter.has(assoc_flags::WITH_USAGE | assoc_flags::WITH_NG_USAGE);
        let is_private = self.hides(private::USERS) || with_usage && self.hides(private::USAGE);
        let coordinated = is_private.then(|| catalog.coordinated_accounts(cx.caller));
        let mut records = Vec::new();
        for (cluster, tree) in catalog.select_trees(&filter.clusters) {
            let mut ids = filter.select(tree);
            if let Some(coordinated) = &coordinated {
                ids.retain(|id| {
                    let it = tree.get(*id);
                    it.is_some_and(|it| {
                        it.user == cx.caller.name || coordinated.contains(&it.account)
                    })
                });
            }
            let mut usage = match with_usage && !ids.is_empty() {
                true => Some(self.usage(filter, cluster, &ids)?),
                false => None,
            };
            for mut record in
                ids.iter().filter_map(|id| filter.view().association(cluster, tree, *id))
            {
                record.accounting_list =
                    usage.as_mut().map(|all| all.remove(&record.id).unwrap_or_default());
                records.push(record);
            }
        }
        Ok(records)
    }

    fn usage(
        &mut self,
        filter: &AssocFilter,
        cluster: &str,
        ids: &[u32],
    ) -> Result<BTreeMap<u32, Vec<wire::AccountingRecord>>, Refusal> {
        let (catalog, cx) = (self.catalog, self.cx);
        let (start, end) = filter.period;
        if filter.has(assoc_flags::QOS_USAGE) {
            let qos: Vec<u32> = filter.qos.0.iter().filter_map(|id| id.parse().ok()).collect();
            return Ok(history::qos_usage(cx, catalog, self.tx, cluster, ids, &qos, start, end)?);
        }
        Ok(history::association_usage(cx, catalog, self.tx, cluster, ids, start, end)?)
    }

    pub(super) fn accounts(&mut self, cond: &AccountCond) -> Result<Vec<wire::Account>, Refusal> {
        let (catalog, cx) = (self.catalog, self.cx);
        let mut accounts = catalog.select_accounts(cond);
        if self.hides(private::ACCOUNTS) {
            let coordinated = catalog.coordinated_accounts(cx.caller);
            if coordinated.is_empty() || cx.settings.disable_coordinators {
                return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, "Access/permission denied"));
            }
            accounts.retain(|(name, _)| coordinated.contains(*name));
        }
        let mut associations = BTreeMap::new();
        if (cond.with_assocs != 0 || account_flags(cond) & WITH_ASSOCIATIONS != 0)
            && !accounts.is_empty()
        {
            let mut filter = AssocFilter::new(cx, cond.assoc_cond.as_ref());
            filter.accounts = Wanted(accounts.iter().map(|(name, _)| (*name).to_owned()).collect());
            let with_deleted = cond.with_deleted != 0 || account_flags(cond) & DELETED != 0;
            filter.flags |= flag(with_deleted, assoc_flags::WITH_DELETED);
            associations = grouped(self.associations(&filter)?, |it| &it.acct);
        }
        let mut coordinators = BTreeMap::<&str, Vec<wire::Coordinator>>::new();
        let with_coords = cond.with_coords != 0 || account_flags(cond) & WITH_COORDINATORS != 0;
        if with_coords {
            for (user, _) in catalog.users.iter() {
                for (account, reason) in catalog.coordinated_by(user) {
                    let coordinator =
                        wire::Coordinator { name: present(user), direct: reason as u16 };
                    coordinators.entry(account).or_default().push(coordinator);
                }
            }
        }
        let has_flags = cx.caller.release() >= Release::V24_05;
        let records = accounts.into_iter().map(|(name, it)| wire::Account {
            name: present(name),
            description: Some(it.description.clone()),
            organization: Some(it.organization.clone()),
            flags: flag(it.deleted, DELETED)
                | flag(it.users_are_coordinators && has_flags, USERS_ARE_COORDINATORS),
            assoc_list: associations.remove(name),
            // slurmrestd 22.05 crashes on an absent list.
            coordinators: with_coords.then(|| coordinators.remove(name).unwrap_or_default()),
        });
        Ok(records.collect())
    }

    /// Default accounts and wckeys are filled only if the request asks for associations or wckeys,
    /// or for the defaults alone. Those are then the defaults on the caller's cluster.
    pub(super) fn users(&mut self, cond: &UserCond) -> Result<Vec<wire::User>, Refusal> {
        let (catalog, cx) = (self.catalog, self.cx);
        let mut users = catalog.select_users(cx, cond);
        if self.hides(private::USERS) {
            users.retain(|(name, _)| *name == cx.caller.name);
        }
        let mut filter = AssocFilter::new(cx, cond.assoc_cond.as_ref());
        let (with_assocs, with_wckeys) = (cond.with_assocs != 0, cond.with_wckeys != 0);
        let only_defaults = filter.has(assoc_flags::ONLY_DEFS);
        if only_defaults && !with_assocs && !with_wckeys && filter.clusters.is_all() {
            filter.clusters.0.insert(cx.caller.cluster.to_ascii_lowercase());
        }
        filter.has_user_list = true;
        filter.flags |= flag(cond.with_deleted != 0, assoc_flags::WITH_DELETED);
        let (mut associations, mut wckeys) = (BTreeMap::new(), BTreeMap::new());
        if with_assocs || only_defaults {
            associations = grouped(self.associations(&filter)?, |it| &it.user);
        }
        if with_wckeys || only_defaults {
            let cond = WcKeyCond {
                user_list: Some(filter.users.0.into_iter().collect()),
                cluster_list: Some(filter.clusters.0.into_iter().collect()),
                only_defs: only_defaults.into(),
                ..WcKeyCond::default()
            };
            wckeys = grouped(self.wckeys(&cond)?, |it| &it.user);
        }
        let records = users.into_iter().map(|(name, user)| {
            let (associations, wckeys) = (associations.remove(name), wckeys.remove(name));
            let default = associations.iter().flatten().find(|it| it.is_def == 1);
            let default_wckey = wckeys.iter().flatten().find(|it| it.is_def == 1);
            let default_wckey = default_wckey.and_then(|it| it.name.clone()).unwrap_or_default();
            let mut default_qos = associations.iter().flatten().map(|it| it.def_qos_id);
            wire::User {
                default_acct: default.and_then(|it| it.acct.clone()),
                default_wckey: (with_wckeys || only_defaults).then_some(default_wckey),
                def_qos_id: default_qos.find(|id| *id != 0).unwrap_or(0),
                assoc_list: associations.filter(|_| with_assocs),
                wckey_list: wckeys.filter(|_| with_wckeys),
                ..catalog.user_record(name, user, cond.with_coords != 0)
            }
        });
        Ok(records.collect())
    }
}
