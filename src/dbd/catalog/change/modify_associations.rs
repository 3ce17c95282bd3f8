//! Changes to the settings and the parents of associations.

use std::collections::{BTreeMap, BTreeSet};

use flurm_wire::dbd::{self as wire, AssocCond, assoc_flags};
use flurm_wire::{Errno, INFINITE, NO_VAL, Release, names};

use super::moves::Move;
use super::{Edit, Outcome, Reply, line, no_change, require, set_text};
use crate::Refusal;
use crate::catalog::Catalog;
use crate::catalog::entities::{Association, Count, Limits, PerTres};
use crate::catalog::filter::{AssocFilter, sort_associations, users_are_coordinators};
use crate::catalog::limits::{self, Effective, QosChange};
use crate::catalog::tree::Tree;

/// The values that a request gives to associations.
pub(super) struct Settings<'r> {
    record: &'r wire::Association,
    pub qos: QosChange,
    /// `Some(None)` clears it.
    pub default_qos: Option<Option<u32>>,
    /// The values for the transaction log; empty if there are none.
    pub info: Vec<String>,
}

impl<'r> Settings<'r> {
    pub(super) fn new(record: &'r wire::Association, edit: &Edit<'_>) -> Result<Self, Refusal> {
        edit.check_tres_limits(record)?;
        let catalog = &edit.catalog;
        let mut qos = QosChange::parse(record.qos_list.as_deref(), catalog)?;
        if !edit.has_revised_rules() {
            qos.order.clear();
        }
        let default_qos = match record.def_qos_id {
            0 | NO_VAL => None,
            INFINITE => Some(None),
            id => Some(Some(catalog.live_qos(id)?)),
        };
        let mut info = Vec::new();
        match record.shares_raw {
            NO_VAL => {}
            INFINITE => info.push("shares=1".into()),
            shares => info.push(format!("shares={shares}")),
        }
        info.extend(limits::describe(record));
        info.extend(
            default_qos
                .map(|id| id.map_or("def_qos_id=NULL".into(), |id| format!("def_qos_id={id}"))),
        );
        let list = record.qos_list.as_ref().filter(|_| !qos.is_empty());
        info.extend(list.map(|list| format!("qos='{}'", list.join(","))));
        info.extend(
            users_are_coordinators(record.flags).map(|it| format!("users_are_coords={it}")),
        );
        set_text("comment", &mut String::new(), &record.comment, &mut info)?;
        Ok(Self { record, qos, default_qos, info })
    }

    pub(super) fn apply(&self, it: &mut Association, catalog: &Catalog) -> Result<(), Refusal> {
        match self.record.shares_raw {
            NO_VAL => {}
            1 | INFINITE => it.shares = None,
            shares => it.shares = Some(shares),
        }
        self.qos.apply(&mut it.qos);
        if !self.qos.order.is_empty() {
            it.qos.append_to_order(&self.qos.order);
        }
        it.default_qos = self.default_qos.unwrap_or(it.default_qos);
        if let Some(comment) = &self.record.comment {
            it.comment.clone_from(comment);
        }
        if let Some(is_set) =
            users_are_coordinators(self.record.flags).filter(|_| it.user.is_empty())
        {
            it.users_are_coordinators = is_set;
        }
        it.limits.apply(self.record, catalog)
    }
}

/// The parts of a change that reach the children of an association.
#[derive(Clone)]
struct Reach {
    counts: Vec<Count>,
    qos: bool,
    /// The `+=` and `-=` of QOS. A child's opposite one overrides each.
    qos_changes: BTreeMap<u32, bool>,
    default_qos: bool,
    /// TRES limits are merged, and a move concerns all descendants.
    everything: bool,
}

impl Reach {
    fn of(settings: &Settings<'_>, is_move: bool) -> Self {
        Self {
            counts: limits::requested_counts(settings.record)
                .filter(|it| it.is_inherited())
                .collect(),
            qos: !settings.qos.is_empty(),
            qos_changes: BTreeMap::new(),
            default_qos: settings.default_qos.is_some(),
            everything: is_move
                || limits::requested_tres(settings.record).any(PerTres::is_inherited),
        }
    }

    /// Like [`Self::of`], as slurmdbd 26.05 lists it: without the values that change nothing.
    fn effective(settings: &Settings<'_>, is_move: bool, old: &Limits, new: &Limits) -> Self {
        let mut inherited = limits::requested_tres(settings.record).filter(|it| it.is_inherited());
        Self {
            qos: settings.qos.replacement.is_some(),
            qos_changes: settings.qos.changes.clone(),
            everything: is_move || inherited.any(|it| old.tres.get(&it) != new.tres.get(&it)),
            ..Self::of(settings, is_move)
        }
    }

    /// Returns the parts that `child` does not override; `None` if there are none.
    fn through(&self, child: &Association) -> Option<Self> {
        let mut rest = self.clone();
        rest.counts.retain(|limit| !child.limits.counts.contains_key(limit));
        rest.qos &= child.qos.list.is_empty();
        rest.default_qos &= child.default_qos.is_none();
        rest.qos_changes.retain(|id, is_added| {
            let opposite = if *is_added { &child.qos.removed } else { &child.qos.added };
            child.qos.list.is_empty() && !opposite.contains(id)
        });
        let has_qos = rest.qos || !rest.qos_changes.is_empty();
        let is_left = rest.everything || has_qos || rest.default_qos || !rest.counts.is_empty();
        (is_left && !child.deleted).then_some(rest)
    }

    /// Lists the descendants of `id` that are affected. Before 23.11 only users are listed.
    fn list(&self, cluster: &str, tree: &Tree, id: u32, release: Release, lines: &mut Vec<String>) {
        let mut children: Vec<u32> = tree.children(id, true).collect();
        children.retain(|child| tree.get(*child).and_then(|it| self.through(it)).is_some());
        sort_associations(&mut children, tree, release);
        for (child, it) in children.into_iter().filter_map(|child| Some((child, tree.get(child)?)))
        {
            if !it.user.is_empty() || release >= Release::V23_11 {
                lines.push(line(cluster, it, 20));
            }
            if let Some(rest) = self.through(it) {
                rest.list(cluster, tree, child, release, lines);
            }
        }
    }
}

impl Edit<'_> {
    /// Without a list of users, the condition selects the associations of accounts.
    pub(super) fn modify_associations(
        &mut self,
        cond: &AssocCond,
        record: &wire::Association,
    ) -> Outcome {
        let mut filter = AssocFilter::new(self.cx, Some(cond));
        filter.flags &= !assoc_flags::WITH_DELETED;
        if !filter.has_user_list {
            filter.users.0.insert(String::new());
        }
        let is_own = filter.users.0.iter().eq([&self.cx.caller.name]);
        require(self.manages_any() || is_own)?;
        let (is_def, def_qos_id) = (record.is_def, record.def_qos_id);
        let defaults = wire::Association { is_def, def_qos_id, ..wire::Association::default() };
        let record = if self.manages_any() { record } else { &defaults };
        let mut settings = Settings::new(record, self)?;
        let parent = record.parent_acct.as_deref().map(str::to_ascii_lowercase);
        let has_values = !settings.info.is_empty() || is_def == 1;
        if !has_values && parent.is_none() {
            return Err(no_change());
        }
        settings.info.extend((is_def == 1).then(|| "is_def=1".into()));
        settings.info.extend(parent.iter().map(|parent| format!("parent_acct='{parent}'")));
        let (mut lines, mut reply_bytes) = (Vec::new(), 0);
        for cluster in self.cluster_names(&filter.clusters) {
            let (mut changed, mut default_accounts) = (Vec::new(), BTreeMap::new());
            for id in filter.select(self.catalog.tree_mut(&cluster)) {
                match self.check_move(&cluster, id, parent.as_deref())? {
                    Move::Proceeds => {}
                    Move::Skips => continue,
                    Move::Stops(line) => {
                        lines.push(line);
                        break;
                    }
                }
                let (it, listed) =
                    self.modify_and_list(&cluster, id, &settings, parent.as_deref(), has_values)?;
                if listed.is_empty() {
                    continue;
                }
                changed.push(id);
                reply_bytes += listed.iter().map(String::len).sum::<usize>();
                self.meter.check_reply(reply_bytes)?;
                lines.extend(listed);
                if is_def == 1 && !it.user.is_empty() && self.follows_26_05() {
                    self.catalog.tree_mut(&cluster).set_default_association(id);
                } else if is_def == 1 && !it.user.is_empty() {
                    default_accounts.insert(it.user, it.account);
                }
            }
            let tree = self.catalog.tree_mut(&cluster);
            for (user, account) in default_accounts {
                tree.set_default_account(&user, &account);
            }
            if !settings.qos.is_empty() || settings.default_qos.is_some() {
                self.check_default_qos_below(&cluster, &changed)?;
            }
            if !changed.is_empty() {
                let info = &settings.info;
                self.record_associations(names::DBD_MODIFY_ASSOCS, &cluster, &changed, info)?;
            }
        }
        if lines.is_empty() { Err(no_change()) } else { Ok(Reply::List(lines)) }
    }

    /// Checks the default QOS of the `changed` associations and of those that inherit from them.
    fn check_default_qos_below(&mut self, cluster: &str, changed: &[u32]) -> Result<(), Refusal> {
        let is_corrected = self.has_corrected_rules();
        let tree = self.catalog.tree_mut(cluster);
        let children = changed.iter().flat_map(|id| tree.children(*id, true));
        let users = children
            .filter(|id| tree.get(*id).is_some_and(|it| !it.deleted && !it.user.is_empty()));
        let mut affected: BTreeSet<u32> = users.chain(changed.iter().copied()).collect();
        for id in changed.iter().filter(|_| is_corrected) {
            let below = tree.subtree(*id, true);
            self.meter.charge(below.len())?;
            affected.extend(below.iter().filter(|id| tree.get(**id).is_some_and(|it| !it.deleted)));
        }
        self.check_default_qos(cluster, &Vec::from_iter(affected))
    }

    /// Changes and moves one association. Returns it with the lines for it and the descendants that
    /// are affected; there are none if it had no values and did not move.
    fn modify_and_list(
        &mut self,
        cluster: &str,
        id: u32,
        settings: &Settings<'_>,
        parent: Option<&str>,
        has_values: bool,
    ) -> Result<(Association, Vec<String>), Refusal> {
        let (release, mut lines) = (self.release(), vec![self.place(cluster, id, 20)]);
        let old = self.catalog.tree_mut(cluster).get(id).ok_or_else(no_change)?.limits.clone();
        let it = self.modify_association(cluster, id, settings)?;
        let is_move = match parent {
            Some(parent) if it.user.is_empty() => self.move_account(cluster, id, parent)?,
            _ => false,
        };
        if !has_values && !is_move {
            return Ok((it, Vec::new()));
        }
        let reach = if self.follows_26_05() {
            Reach::effective(settings, is_move, &old, &it.limits)
        } else {
            Reach::of(settings, is_move && release >= Release::V23_11)
        };
        reach.list(cluster, self.catalog.tree_mut(cluster), id, release, &mut lines);
        Ok((it, lines))
    }

    /// Applies settings to one association and returns it. That takes a coordinator of its parent,
    /// unless users change their own defaults.
    pub(super) fn modify_association(
        &mut self,
        cluster: &str,
        id: u32,
        settings: &Settings<'_>,
    ) -> Result<Association, Refusal> {
        let tree = self.catalog.tree_mut(cluster);
        let old = tree.get(id).cloned().ok_or_else(no_change)?;
        let above = tree.get(old.parent).unwrap_or(&old).account.clone();
        let mut new = old.clone();
        settings.apply(&mut new, &self.catalog)?;
        let is_only_default = new == Association { default_qos: new.default_qos, ..old.clone() };
        require(self.manages(&above) || old.user == self.cx.caller.name && is_only_default)?;
        self.check_coordinator(cluster, Some(id), &new, settings)?;
        self.meter.entity(cluster, &new)?;
        // The values are parsed again for each association.
        self.meter.charge(settings.info.iter().map(String::len).sum())?;
        self.catalog.tree_mut(cluster).put(id, new.clone());
        Ok(new)
    }

    /// Refuses a coordinator who grants a QOS that the parent lacks, or raises a limit above the
    /// parent's or above its current value. `id` is `None` for a new association.
    pub(super) fn check_coordinator(
        &self,
        cluster: &str,
        id: Option<u32>,
        new: &Association,
        settings: &Settings<'_>,
    ) -> Result<(), Refusal> {
        let Some(tree) = self.catalog.trees.get(cluster).filter(|_| !self.is_operator) else {
            return Ok(());
        };
        let above = if new.parent == 0 { id.unwrap_or(0) } else { new.parent };
        let inherited = Effective::of(tree.ancestry(above));
        if self.follows_26_05() && !settings.qos.is_empty() {
            // slurmdbd looks for each item with its sign in the list of an account that exists.
            let mut changes = settings.qos.changes.iter();
            require(changes.all(|(qos, sign)| inherited.qos.changes.get(qos) == Some(sign)))?;
            require(!settings.qos.order.is_empty() && (id.is_some() || !new.user.is_empty()))?;
        }
        let allowed = inherited.allowed_qos();
        require(settings.qos.granted().all(|qos| allowed.contains(&qos)))?;
        let before = Effective::of(tree.ancestry(id.unwrap_or(0))).limits;
        let mut after =
            Effective::of([(0, new)].into_iter().chain(tree.ancestry(new.parent))).limits;
        let mut parents = Limits::default();
        // A `Grp` limit above the parent's is harmless, because that one still applies.
        let with_groups = !self.has_revised_rules();
        tree.ancestry(new.parent).for_each(|(_, it)| parents.inherit(&it.limits, with_groups));
        // A higher `MinPrioThreshold` is the stricter one.
        let threshold = |limits: &Limits| limits.counts.get(&Count::MinPrioThreshold).copied();
        let mut is_lowered = false;
        if self.has_corrected_rules() {
            let least = threshold(&parents).min(threshold(&before).or(threshold(&parents)));
            is_lowered = threshold(&after) < least;
            after.counts.remove(&Count::MinPrioThreshold);
        }
        if is_lowered || after.rises_above(&before, &before) || after.rises_above(&before, &parents)
        {
            let errno = match self.release() >= Release::V23_11 {
                true => Errno::ESLURM_COORD_NO_INCREASE_JOB_LIMIT,
                false => Errno::ESLURM_ACCESS_DENIED,
            };
            return Err(Refusal::new(
                errno,
                "Coordinators can not increase job limits beyond the parent ones",
            ));
        }
        Ok(())
    }

    /// Refuses associations that may not use their default QOS. Before 23.11 sacctmgr checks this
    /// itself after the request, which suffices for operators.
    pub(super) fn check_default_qos(&self, cluster: &str, ids: &[u32]) -> Result<(), Refusal> {
        let is_old = self.release() < Release::V23_11;
        let Some(tree) = self.catalog.trees.get(cluster).filter(|_| !(is_old && self.is_operator))
        else {
            return Ok(());
        };
        let mut ids = ids.to_vec();
        ids.retain(|id| Effective::of(tree.ancestry(*id)).forbidden_default().is_some());
        sort_associations(&mut ids, tree, self.release());
        let lines = ids.iter().filter_map(|id| {
            let qos = self.catalog.qos.get(&Effective::of(tree.ancestry(*id)).default_qos?)?;
            Some(format!("  DefQOS = {:<10} {}\n", qos.name, line(cluster, tree.get(*id)?, 20)))
        });
        let lines: String = lines.collect();
        if lines.is_empty() {
            return Ok(());
        }
        let errno =
            if is_old { Errno::ESLURM_INVALID_QOS } else { Errno::ESLURM_NO_REMOVE_DEFAULT_QOS };
        let heading = "\n These associations don't have access to their default qos.\n \
                       Please give them access before they the default can be set to this.\n";
        Err(Refusal::new(errno, format!("{heading}{lines}")))
    }
}
