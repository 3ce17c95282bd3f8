//! New associations, and the default accounts that follow from them.

use std::collections::BTreeMap;

use flurm_wire::dbd::{self as wire, AddAssocCond};
use flurm_wire::{Errno, Release, names};

use super::modify_associations::Settings;
use super::{Edit, Outcome, Reply, check_combinations, items, line, require, valid_name};
use crate::Refusal;
use crate::catalog::entities::{Association, ROOT};
use crate::catalog::tree::DEPTH_MAX;
use crate::catalog::user_key;

const DEFAULT_QOS_FORBIDDEN: &str = "This request would make it so some associations would not have \
                                     access to their default qos.";

/// By cluster and user: the association for a user without a default, and whether the request chose it.
type Defaults = BTreeMap<(String, String), (Association, bool)>;

fn propose_default(defaults: &mut Defaults, cluster: &str, new: &Association, is_chosen: bool) {
    if !new.user.is_empty() {
        let key = (cluster.into(), new.user.clone());
        let entry = defaults.entry(key).or_insert_with(|| (new.clone(), is_chosen));
        if is_chosen && !(entry.1 && entry.0.account == new.account) {
            *entry = (new.clone(), true);
        }
    }
}

/// Drops repeated names. They add nothing, so the meter would not charge for their combinations.
fn distinct(names: &[String]) -> Vec<&String> {
    let mut seen = std::collections::BTreeSet::new();
    names.iter().filter(|name| seen.insert(*name)).collect()
}

impl Edit<'_> {
    /// An association that exists takes the settings of the record and keeps its parent.
    pub(super) fn add_associations<'r>(
        &mut self,
        records: impl Iterator<Item = &'r wire::Association>,
    ) -> Outcome {
        require(self.manages_any())?;
        let mut defaults = Defaults::new();
        for record in records {
            let cluster = self.cluster(record.cluster.as_deref())?;
            let user = record.user.as_deref().unwrap_or_default();
            let partition = record.partition.as_deref().filter(|_| !user.is_empty());
            let names = self.names(record.acct.as_deref(), user, partition.unwrap_or_default())?;
            let settings = Settings::new(record, self)?;
            let tree = self.catalog.tree_mut(&cluster);
            if let Some(id) = tree.live(&names.account, &names.user, &names.partition) {
                self.modify_association(&cluster, id, &settings)?;
                self.record_associations(
                    names::DBD_MODIFY_ASSOCS,
                    &cluster,
                    &[id],
                    &settings.info,
                )?;
            } else {
                let parent = record.parent_acct.as_deref().filter(|it| !it.is_empty());
                let parent = if user.is_empty() { parent.unwrap_or(ROOT) } else { &names.account };
                self.add_association(&cluster, &names, parent, &settings)?;
            }
            propose_default(&mut defaults, &cluster, &names, record.is_def == 1);
        }
        self.settle_defaults(defaults);
        Ok(Reply::Done)
    }

    /// Adds each combination of the condition's clusters, accounts, users and partitions that does
    /// not exist yet, and reports it. Returns whether any of the accounts exists.
    pub(super) fn add_combinations(
        &mut self,
        cond: &AddAssocCond,
        default_account: Option<&str>,
    ) -> Result<bool, Refusal> {
        let clusters = self.clusters(&cond.cluster_list)?;
        let (accounts, users) = (items(&cond.acct_list), items(&cond.user_list));
        let partitions = if users.is_empty() { &[] } else { items(&cond.partition_list) };
        check_combinations(&[clusters.len(), accounts.len(), users.len(), partitions.len()])?;
        if self.follows_26_05() && !users.is_empty() {
            require(accounts.iter().all(|account| self.manages(&account.to_ascii_lowercase())))?;
        }
        let none = [String::new()];
        let partitions = distinct(if partitions.is_empty() { &none } else { partitions });
        let members = distinct(if users.is_empty() { &none } else { users });
        let mut filled = std::collections::BTreeSet::new();
        let settings = Settings::new(&cond.assoc, self)?;
        let (mut defaults, mut report, mut has_account) = (Defaults::new(), String::new(), false);
        for (cluster, account) in
            clusters.iter().flat_map(|it| accounts.iter().map(move |account| (it, account)))
        {
            self.meter.check_reply(report.len())?;
            let exists =
                self.catalog.tree_mut(cluster).account(&account.to_ascii_lowercase()).is_some();
            has_account |= exists;
            let parent = match (users.is_empty(), exists) {
                (true, true) => {
                    report += &format!("Already existing account {account} on cluster {cluster}\n");
                    continue;
                }
                (false, false) => {
                    report += &format!("No account {account} on cluster {cluster}, skipping.\n");
                    continue;
                }
                (true, false) => cond.assoc.parent_acct.as_deref().unwrap_or(ROOT),
                (false, true) if !filled.insert((cluster, account.to_ascii_lowercase())) => {
                    continue;
                }
                (false, true) => account,
            };
            for (user, partition) in members
                .iter()
                .flat_map(|it| partitions.iter().map(move |partition| (it, partition)))
            {
                let new = self.names(Some(account), user, partition)?;
                if self
                    .catalog
                    .tree_mut(cluster)
                    .live(&new.account, &new.user, &new.partition)
                    .is_some()
                {
                    continue;
                }
                self.add_association(cluster, &new, parent, &settings)?;
                let is_chosen = default_account.is_some_and(|it| it.eq_ignore_ascii_case(account));
                propose_default(&mut defaults, cluster, &new, is_chosen);
                if report.is_empty() {
                    report += " Associations =\n";
                }
                report += &format!("  {}\n", line(cluster, &new, 20));
            }
        }
        self.settle_defaults(defaults);
        self.report += &report;
        Ok(has_account)
    }

    /// Returns an association with only its names, validated and in their stored form.
    fn names(
        &self,
        account: Option<&str>,
        user: &str,
        partition: &str,
    ) -> Result<Association, Refusal> {
        for (kind, name) in [("user", user), ("partition", partition)] {
            if !name.is_empty() {
                valid_name(kind, Some(name))?;
            }
        }
        Ok(Association {
            account: valid_name("account", account)?.to_ascii_lowercase(),
            user: user_key(self.cx, user),
            partition: partition.to_ascii_lowercase(),
            ..Association::default()
        })
    }

    fn add_association(
        &mut self,
        cluster: &str,
        names: &Association,
        parent: &str,
        settings: &Settings<'_>,
    ) -> Result<(), Refusal> {
        let parent = parent.to_ascii_lowercase();
        require(self.manages(&parent))?;
        let tree = self.catalog.tree_mut(cluster);
        let Some(parent_id) = tree.account(&parent) else {
            let text = format!("No parent account '{parent}' on cluster '{cluster}'");
            return Err(Refusal::new(Errno::ESLURM_INVALID_PARENT_ACCOUNT, text));
        };
        check_depth(tree.ancestry(parent_id).count() + 1)?;
        let mut new = Association { parent: parent_id, ..names.clone() };
        // Clients of slurmrestd may post an association before its user or account.
        let may_precede = self.has_revised_rules()
            && (self.is_operator || self.follows_26_05() && !new.user.is_empty());
        if new.user.is_empty() {
            self.check_former_owner(&new.account)?;
            let account = self.catalog.accounts.get(&new.account).filter(|it| !it.deleted);
            if account.is_none() && !may_precede {
                let text = format!("No account '{}'", new.account);
                return Err(Refusal::new(Errno::ESLURM_INVALID_ACCOUNT, text));
            }
            new.users_are_coordinators = account.is_some_and(|it| it.users_are_coordinators);
        } else if !may_precede && self.catalog.users.get(&new.user).is_none_or(|it| it.deleted) {
            return Err(Refusal::new(
                Errno::ESLURM_USER_ID_MISSING,
                format!("No user '{}'", new.user),
            ));
        }
        settings.apply(&mut new, &self.catalog)?;
        self.check_coordinator(cluster, None, &new, settings)?;
        self.meter.entity(cluster, &new)?;
        let id = self.catalog.tree_mut(cluster).add(new);
        if !names.user.is_empty() {
            self.check_default_qos(cluster, &[id]).map_err(|refusal| match refusal {
                Refusal::Request { errno, .. } if self.release() <= Release::V24_11 => {
                    Refusal::new(errno, format!("{DEFAULT_QOS_FORBIDDEN}\n"))
                }
                Refusal::Request { errno, .. } => Refusal::new(errno, DEFAULT_QOS_FORBIDDEN),
                other => other,
            })?;
        }
        let place = match names.user.is_empty() {
            true => format!("acct='{}', parent_acct='{parent}'", names.account),
            false => {
                format!("acct='{parent}', user='{}', partition='{}'", names.user, names.partition)
            }
        };
        let info = [&[place], &settings.info[..]].concat();
        self.record_associations(names::DBD_ADD_ASSOCS, cluster, &[id], &info)?;
        Ok(())
    }

    /// Gives each user one default account. A coordinator cannot replace an existing default.
    fn settle_defaults(&mut self, defaults: Defaults) {
        let marks_one_partition = self.follows_26_05();
        for ((cluster, user), (new, is_chosen)) in defaults {
            let tree = self.catalog.tree_mut(&cluster);
            let current = tree.default_account(&user).filter(|_| !(is_chosen && self.is_operator));
            if !marks_one_partition {
                tree.set_default_account(&user, &current.unwrap_or(new.account));
            } else if current.is_none()
                && let Some(id) = tree.live(&new.account, &user, &new.partition)
            {
                tree.set_default_association(id);
            }
        }
    }
}

/// Refuses an association with `depth` levels from the root.
pub(super) fn check_depth(depth: usize) -> Result<(), Refusal> {
    if depth <= DEPTH_MAX {
        return Ok(());
    }
    let text = format!("The hierarchy may have at most {DEPTH_MAX} levels");
    Err(Refusal::new(Errno::ESLURM_INVALID_PARENT_ACCOUNT, text))
}
