//! Workload characterization keys.

use std::collections::BTreeSet;

use flurm_wire::dbd::{self as wire, AddAssocCond, WcKeyCond};
use flurm_wire::{Errno, names};

use super::{Edit, Outcome, Reply, check_combinations, items, require, selection, valid_name};
use crate::Refusal;
use crate::catalog::filter::{Wanted, select_wckeys};
use crate::catalog::{present, user_key};

impl Edit<'_> {
    pub(super) fn add_wckeys<'r>(
        &mut self,
        records: impl Iterator<Item = &'r wire::WcKey>,
    ) -> Outcome {
        require(self.is_operator)?;
        let mut owners = BTreeSet::new();
        for record in records {
            let cluster = self.cluster(record.cluster.as_deref())?;
            let user = user_key(self.cx, valid_name("user", record.user.as_deref())?);
            self.add_wckey(
                &cluster,
                &user,
                record.name.as_deref().unwrap_or_default(),
                record.is_def == 1,
            )?;
            owners.insert((cluster, user));
        }
        for (cluster, user) in owners {
            self.catalog.tree_mut(&cluster).ensure_default_wckey(&user);
        }
        Ok(Reply::Done)
    }

    /// Adds and reports the wckeys of `sacctmgr add user`. The first one becomes the default of a
    /// user who has none.
    pub(super) fn add_wckeys_cond(
        &mut self,
        cond: &AddAssocCond,
        default: Option<&str>,
    ) -> Result<(), Refusal> {
        let (users, wckeys) = (items(&cond.user_list), items(&cond.wckey_list));
        let Some(first) = wckeys.first() else { return Ok(()) };
        require(self.is_operator)?;
        let clusters = self.clusters(&cond.cluster_list)?;
        check_combinations(&[clusters.len(), users.len(), wckeys.len()])?;
        let mut lines = String::new();
        for (cluster, user) in
            clusters.iter().flat_map(|it| users.iter().map(move |user| (it, user)))
        {
            let user = user_key(self.cx, user);
            let has_default =
                self.catalog.tree_mut(cluster).wckeys_of(&user).any(|(_, it)| it.is_default);
            let default = default.or((!has_default).then_some(&**first));
            for name in wckeys {
                if self.add_wckey(cluster, &user, name, default == Some(name))? {
                    lines += &format!("  C = {cluster:<10.10} W = {name:<10.10} U = {user:<9.9}\n");
                }
            }
            self.catalog.tree_mut(cluster).ensure_default_wckey(&user);
        }
        if !lines.is_empty() {
            self.report += &format!(" Wckey(s)\n{lines}");
        }
        Ok(())
    }

    /// Returns whether anything changed. The name may be empty: it is that of jobs without a wckey.
    fn add_wckey(
        &mut self,
        cluster: &str,
        user: &str,
        name: &str,
        is_default: bool,
    ) -> Result<bool, Refusal> {
        if !name.is_empty() {
            valid_name("wckey", Some(name))?;
        }
        let tree = self.catalog.tree_mut(cluster);
        self.meter.search(tree.wckeys_of(user).count())?;
        let (id, is_new) = tree.add_wckey(user, name);
        self.meter.entity(cluster, &tree.wckeys().get(&id))?;
        let becomes_default = is_default && tree.wckeys().get(&id).is_some_and(|it| !it.is_default);
        if becomes_default {
            tree.set_default_wckey(user, id);
        }
        if is_new || becomes_default {
            let info =
                [format!("wckey_name='{name}', user='{user}', is_def={}", u8::from(is_default))];
            let entry = self.record(names::DBD_ADD_WCKEYS, format!("id_wckey={id}"), &info)?;
            (entry.clusters, entry.users) = (present(cluster), present(user));
        }
        Ok(is_new || becomes_default)
    }

    pub(super) fn remove_wckeys(&mut self, cond: &WcKeyCond) -> Outcome {
        require(self.is_operator)?;
        let mut lines = Vec::new();
        for cluster in self.cluster_names(&Wanted::of(&cond.cluster_list)) {
            let tree = self.catalog.tree_mut(&cluster);
            let mut ids = Vec::new();
            for (id, it) in
                select_wckeys(self.cx, tree, cond).into_iter().filter(|(_, it)| !it.deleted)
            {
                lines.push(format!("C = {cluster:<10} W = {:<20} U = {:<9}", it.name, it.user));
                ids.push(id);
            }
            ids.iter().for_each(|id| tree.delete_wckey(*id));
            if !ids.is_empty() && self.follows_26_05() {
                let removed = BTreeSet::from_iter(&ids);
                let jobs = self.active_jobs(&cluster, |job| removed.contains(&job.wckey))?;
                if !jobs.is_empty() {
                    return Ok(Reply::Blocked(Errno::ESLURM_JOBS_RUNNING_ON_ASSOC, jobs));
                }
            }
            if !ids.is_empty() {
                self.record(names::DBD_REMOVE_WCKEYS, selection("id_wckey", &ids), &[])?.clusters =
                    Some(cluster);
            }
        }
        Ok(Reply::List(lines))
    }
}
