//! The entities that a condition selects. Queries, changes and removals share these rules.

use std::collections::BTreeSet;

use flurm_base::ArcMap;
use flurm_wire::dbd::{
    AccountCond, AssocCond, ClusterCond, FederationCond, QosCond, ResourceCond, UserCond,
    WcKeyCond, assoc_flags,
};
use flurm_wire::{List, NO_VAL, NO_VAL16, Release, dbd::RES_FLAG_NOTSET};

use super::entities::{Account, Association, Cluster, Qos, Resource, User, WcKey};
use super::limits::Effective;
use super::records::{DELETED, USERS_ARE_COORDINATORS, USERS_ARE_NOT_COORDINATORS, View};
use super::tree::Tree;
use super::{Catalog, user_key};
use crate::Context;

/// In a QOS condition, stands for the preempt mode 0.
const PREEMPT_MODE_COND_OFF: u16 = 0x10;

/// The values that a condition accepts; empty accepts all.
#[derive(Clone, Debug, Default)]
pub(super) struct Wanted(pub BTreeSet<String>);

impl Wanted {
    /// Values that are compared without regard to case, as in slurmdbd's SQL.
    pub(super) fn of(list: &List<String>) -> Self {
        Self(list.iter().flatten().map(|it| it.to_ascii_lowercase()).collect())
    }

    pub(super) fn users(cx: &Context<'_>, list: &List<String>) -> Self {
        Self(list.iter().flatten().map(|name| user_key(cx, name)).collect())
    }

    pub(super) fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, value: &str) -> bool {
        self.is_all() || self.0.contains(&value.to_ascii_lowercase())
    }

    pub(super) fn has_exactly(&self, value: &str) -> bool {
        self.is_all() || self.0.contains(value)
    }

    pub(super) fn has_number(&self, value: u32) -> bool {
        self.is_all() || self.0.contains(&value.to_string())
    }

    /// Returns the entries with the wanted keys in the order of SQL, without visiting others.
    fn entries<'a, V: Clone>(&self, map: &'a ArcMap<String, V>) -> Vec<(&'a str, &'a V)> {
        let mut entries: Vec<_> = match self.is_all() {
            true => map.shared().iter().collect(),
            false => self.0.iter().filter_map(|key| map.shared().entry(key)).collect(),
        };
        entries.sort_by_cached_key(|(name, _)| collated(name));
        entries.into_iter().map(|(name, value)| (&**name, &**value)).collect()
    }
}

/// Returns the key by which MariaDB sorts a text.
pub(super) fn collated(text: &str) -> String {
    text.to_ascii_uppercase()
}

/// Sorts associations as the slurmdbd of `release` lists them.
pub(super) fn sort_associations(ids: &mut [u32], tree: &Tree, release: Release) {
    if ids.len() > 1 && release < Release::V23_11 {
        ids.sort_by_cached_key(|id| tree.numbers(*id));
    } else {
        ids.sort_by_cached_key(|id| collated(&tree.lineage(*id)));
    }
}

/// An association condition of any release.
#[derive(Clone, Debug)]
pub(super) struct AssocFilter {
    pub clusters: Wanted,
    pub accounts: Wanted,
    /// An empty name selects the associations of accounts.
    pub users: Wanted,
    /// Whether the condition has a list of users. If that is empty, it selects all users.
    pub has_user_list: bool,
    pub partitions: Wanted,
    pub qos: Wanted,
    parents: Wanted,
    ids: Wanted,
    default_qos: Wanted,
    /// Bits of [`assoc_flags`].
    pub flags: u32,
    pub period: (i64, i64),
    release: Release,
}

impl AssocFilter {
    pub(super) fn new(cx: &Context<'_>, cond: Option<&AssocCond>) -> Self {
        let all = AssocCond::default();
        let cond = cond.unwrap_or(&all);
        let fields = [
            (cond.with_deleted, assoc_flags::WITH_DELETED),
            (cond.with_usage, assoc_flags::WITH_USAGE),
            (cond.only_defs, assoc_flags::ONLY_DEFS),
            (cond.with_raw_qos, assoc_flags::RAW_QOS),
            (cond.with_sub_accts, assoc_flags::SUB_ACCTS),
            (cond.without_parent_info, assoc_flags::WITHOUT_PARENT_INFO),
            (cond.without_parent_limits, assoc_flags::WITHOUT_PARENT_LIMITS),
        ];
        Self {
            clusters: Wanted::of(&cond.cluster_list),
            accounts: Wanted::of(&cond.acct_list),
            users: Wanted::users(cx, &cond.user_list),
            has_user_list: cond.user_list.is_some(),
            partitions: Wanted::of(&cond.partition_list),
            qos: Wanted::of(&cond.qos_list),
            parents: Wanted::of(&cond.parent_acct_list),
            ids: Wanted::of(&cond.id_list),
            default_qos: Wanted::of(&cond.def_qos_id_list),
            flags: fields.iter().filter(|it| it.0 != 0).fold(cond.flags, |all, it| all | it.1),
            period: (cond.usage_start.0, cond.usage_end.0),
            release: cx.caller.release(),
        }
    }

    pub(super) const fn has(&self, flags: u32) -> bool {
        self.flags & flags != 0
    }

    pub(super) const fn view(&self) -> View {
        View {
            release: self.release,
            raw_qos: self.has(assoc_flags::RAW_QOS),
            without_parent_limits: self.has(assoc_flags::WITHOUT_PARENT_LIMITS),
            without_parent: self.has(assoc_flags::WITHOUT_PARENT_INFO),
        }
    }

    /// Returns the IDs of the selected associations in the order of a listing.
    pub(super) fn select(&self, tree: &Tree) -> Vec<u32> {
        let mut ids = self.candidates(tree);
        ids.sort_unstable();
        ids.dedup();
        ids.retain(|id| tree.get(*id).is_some_and(|it| self.accepts(tree, *id, it)));
        sort_associations(&mut ids, tree, self.release);
        ids
    }

    /// Returns a superset of the selection, from the narrowest index.
    fn candidates(&self, tree: &Tree) -> Vec<u32> {
        let accounts = self.accounts.0.iter();
        let own = accounts.clone().filter_map(|name| tree.find(name, "", "")).map(|(id, _)| id);
        if !self.ids.is_all() {
            self.ids.0.iter().filter_map(|id| id.parse().ok()).collect()
        } else if !self.users.is_all() && !self.users.0.contains("") {
            self.users.0.iter().flat_map(|user| tree.of_user(user)).map(|(id, _)| id).collect()
        } else if self.accounts.is_all() {
            tree.associations().iter().map(|(id, _)| *id).collect()
        } else if self.has(assoc_flags::SUB_ACCTS) {
            own.flat_map(|id| tree.subtree(id, true)).collect()
        } else if self.users.0.len() == 1 {
            own.collect()
        } else {
            accounts.flat_map(|name| tree.of_account(name)).map(|(id, _)| id).collect()
        }
    }

    fn accepts(&self, tree: &Tree, id: u32, it: &Association) -> bool {
        let depth = if self.has(assoc_flags::SUB_ACCTS) { usize::MAX } else { 1 };
        let parent = tree.get(it.parent).filter(|_| it.user.is_empty());
        let filters_qos = !self.qos.is_all() && !self.has(assoc_flags::QOS_USAGE);
        let has_qos = || {
            let allowed = Effective::of(tree.ancestry(id)).allowed_qos();
            allowed.into_iter().any(|qos| self.qos.has_number(qos))
        };
        (!it.deleted || self.has(assoc_flags::WITH_DELETED))
            && !it.lifetime.erased
            && (it.is_default || !self.has(assoc_flags::ONLY_DEFS))
            && self.users.has_exactly(&it.user)
            && !(self.has_user_list && self.users.is_all() && it.user.is_empty())
            && tree.ancestry(id).take(depth).any(|(_, it)| self.accounts.has(&it.account))
            && self.partitions.has(&it.partition)
            && self.parents.has(parent.map_or("", |parent| &parent.account))
            && self.default_qos.has_number(it.default_qos.unwrap_or(0))
            && (!filters_qos || has_qos())
    }
}

impl Catalog {
    /// Returns the names and trees of the wanted clusters that are not deleted.
    pub(super) fn select_trees(&self, wanted: &Wanted) -> Vec<(&str, &Tree)> {
        let live = self.clusters.iter().filter(|(name, it)| !it.deleted && wanted.has(name));
        live.filter_map(|(name, _)| Some((&**name, self.trees.get(name)?))).collect()
    }

    pub(super) fn select_clusters(&self, cond: &ClusterCond) -> Vec<(&str, &Cluster)> {
        let (names, versions) =
            (Wanted::of(&cond.cluster_list), Wanted::of(&cond.rpc_version_list));
        let federations = Wanted::of(&cond.federation_list);
        let mut clusters = Wanted::default().entries(&self.clusters);
        clusters.retain(|(name, it)| {
            (!it.deleted || cond.with_deleted != 0)
                && federations.has(&it.federation)
                && names.has(name)
                && versions.has_number(it.rpc_version.into())
                && (cond.classification == 0 || cond.classification & it.classification != 0)
                && (cond.flags == NO_VAL || cond.flags & it.flags != 0)
        });
        clusters
    }

    /// Returns the names of the selected federations. A list of clusters selects by membership.
    pub(super) fn select_federations(&self, cond: &FederationCond) -> Vec<String> {
        let (names, clusters) = (Wanted::of(&cond.federation_list), Wanted::of(&cond.cluster_list));
        let selected = self.header.federations.keys().filter(|name| {
            names.has(name)
                && (clusters.is_all() || self.members(name).any(|it| clusters.has(it.0)))
        });
        let mut selected: Vec<String> = selected.cloned().collect();
        selected.sort_by_cached_key(|name| collated(name));
        selected
    }

    pub(super) fn select_accounts(&self, cond: &AccountCond) -> Vec<(&str, &Account)> {
        let names =
            cond.assoc_cond.as_ref().map(|it| Wanted::of(&it.acct_list)).unwrap_or_default();
        let descriptions = Wanted::of(&cond.description_list);
        let organizations = Wanted::of(&cond.organization_list);
        let mut accounts = names.entries(&self.accounts);
        accounts.retain(|(_, it)| {
            (!it.deleted || cond.with_deleted != 0 || account_flags(cond) & DELETED != 0)
                && !it.lifetime.erased
                && descriptions.has(&it.description)
                && organizations.has(&it.organization)
                && users_are_coordinators(account_flags(cond))
                    .is_none_or(|is| is == it.users_are_coordinators)
        });
        accounts
    }

    pub(super) fn select_users(&self, cx: &Context<'_>, cond: &UserCond) -> Vec<(&str, &User)> {
        let filter = AssocFilter::new(cx, cond.assoc_cond.as_ref());
        let trees = self.select_trees(&filter.clusters);
        let (accounts, wckeys) =
            (Wanted::of(&cond.def_acct_list), Wanted::of(&cond.def_wckey_list));
        let has_account = |name: &str| {
            let mut own = trees.iter().flat_map(|(_, tree)| tree.of_user(name));
            own.any(|(_, it)| it.is_default && accounts.has(&it.account))
        };
        let has_wckey = |name: &str| {
            let mut own = trees.iter().flat_map(|(_, tree)| tree.wckeys_of(name));
            own.any(|(_, it)| it.is_default && wckeys.has(&it.name))
        };
        let mut users = filter.users.entries(&self.users);
        users.retain(|(name, it)| {
            (!it.deleted || cond.with_deleted != 0)
                && !it.lifetime.erased
                && (cond.admin_level == 0 || cond.admin_level == it.level as u16)
                && (accounts.is_all() || has_account(name))
                && (wckeys.is_all() || has_wckey(name))
        });
        users
    }

    pub(super) fn select_qos(&self, cond: Option<&QosCond>) -> Vec<(u32, &Qos)> {
        let all = QosCond::default();
        let cond = cond.unwrap_or(&all);
        let (names, ids) = (Wanted::of(&cond.name_list), Wanted::of(&cond.id_list));
        let descriptions = Wanted::of(&cond.description_list);
        let selected = self.qos.iter().filter(|(id, it)| {
            let mode = if it.preempt_mode == 0 { PREEMPT_MODE_COND_OFF } else { it.preempt_mode };
            (!it.deleted || cond.with_deleted != 0 || u32::from(cond.flags) & DELETED != 0)
                && !it.lifetime.erased
                && names.has(&it.name)
                && ids.has_number(**id)
                && descriptions.has(&it.description)
                && (matches!(cond.preempt_mode, 0 | NO_VAL16) || cond.preempt_mode & mode != 0)
        });
        selected.map(|(id, qos)| (*id, qos)).collect()
    }

    /// Like [`Self::select_qos`], in slurmdbd's order: by name if the condition has names.
    pub(super) fn list_qos(&self, cond: Option<&QosCond>) -> Vec<(u32, &Qos)> {
        let mut selected = self.select_qos(cond);
        if cond.and_then(|it| it.name_list.as_ref()).is_some_and(|names| !names.is_empty()) {
            selected.sort_by_cached_key(|(_, it)| collated(&it.name));
        }
        selected
    }

    /// Returns each selected resource with the selected clusters among its own.
    pub(super) fn select_resources(&self, cond: &ResourceCond) -> Vec<(u32, &Resource, Vec<&str>)> {
        let (names, servers) = (Wanted::of(&cond.name_list), Wanted::of(&cond.server_list));
        let (ids, kinds) = (Wanted::of(&cond.id_list), Wanted::of(&cond.type_list));
        let (clusters, parts) = (Wanted::of(&cond.cluster_list), Wanted::of(&cond.allowed_list));
        let descriptions = Wanted::of(&cond.description_list);
        let managers = Wanted::of(&cond.manager_list);
        let selected = self.resources.iter().filter(|(id, it)| {
            (!it.deleted || cond.with_deleted != 0)
                && names.has(&it.name)
                && servers.has(&it.server)
                && ids.has_number(**id)
                && kinds.has_number(it.kind)
                && descriptions.has(&it.description)
                && managers.has(&it.manager)
                && (cond.flags & RES_FLAG_NOTSET != 0 || cond.flags & it.flags != 0)
        });
        let with_clusters = selected.map(|(id, it)| {
            let own = it
                .allowed
                .iter()
                .filter(|(name, part)| clusters.has(name) && parts.has_number(**part));
            (*id, it, own.map(|(name, _)| &**name).collect())
        });
        with_clusters.collect()
    }
}

/// Returns the wckeys of one cluster that a condition selects, ordered by name and user.
pub(super) fn select_wckeys<'a>(
    cx: &Context<'_>,
    tree: &'a Tree,
    cond: &WcKeyCond,
) -> Vec<(u32, &'a WcKey)> {
    let (names, ids) = (Wanted::of(&cond.name_list), Wanted::of(&cond.id_list));
    let users = Wanted::users(cx, &cond.user_list);
    let mut wckeys: Vec<(u32, &WcKey)> = if users.is_all() {
        tree.wckeys().iter().map(|(id, it)| (*id, it)).collect()
    } else {
        let ids = users.0.iter().flat_map(|user| tree.wckeys_of(user)).map(|(id, _)| id);
        ids.filter_map(|id| Some((id, tree.wckeys().get(&id)?))).collect()
    };
    wckeys.retain(|(id, it)| {
        (!it.deleted || cond.with_deleted != 0)
            && (it.is_default || cond.only_defs == 0)
            && (names.has(&it.name) || it.name.strip_prefix('*').is_some_and(|it| names.has(it)))
            && ids.has_number(*id)
    });
    wckeys.sort_by_cached_key(|(_, it)| (collated(&it.name), collated(&it.user)));
    wckeys
}

/// Returns the flags of an account condition. From 24.05 on, clients send `NO_VAL` if they have no
/// condition.
pub(super) const fn account_flags(cond: &AccountCond) -> u32 {
    if cond.flags == NO_VAL { 0 } else { cond.flags }
}

/// Returns what the flags of a request say about `UsersAreCoords`.
pub(super) const fn users_are_coordinators(flags: u32) -> Option<bool> {
    if flags & USERS_ARE_NOT_COORDINATORS != 0 {
        Some(false)
    } else if flags & USERS_ARE_COORDINATORS != 0 {
        Some(true)
    } else {
        None
    }
}
