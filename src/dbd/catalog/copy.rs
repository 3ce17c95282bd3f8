//! The catalog as a copy of slurmdbd's entities, with their IDs.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::StoreError;
use flurm_wire::{INFINITE, NO_VAL, dbd as wire};
use serde::{Deserialize, Serialize};

use super::entities::{
    Account, Association, Cluster, Count, Level, Lifetime, Limits, Qos, QosAccess, Resource, Tres,
    User, WcKey,
};
use super::records::{MILLION, USERS_ARE_COORDINATORS};
use super::rights::Reason;
use super::{CLUSTER_ID_MAX, Catalog};

/// The flags of a QOS that are stored.
const QOS_FLAGS: u32 = (1 << 11) - 1;
const CLUSTER_DELETED: u32 = 1 << 1;
const CLUSTER_FEDERATED: u32 = 1 << 11;
/// The flags of a cluster that a reply derives.
const DERIVED_CLUSTER_FLAGS: u32 = CLUSTER_DELETED | CLUSTER_FEDERATED;

/// The progress of `flurm migrate accounting` in a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// The store is not a copy.
    #[default]
    None,
    /// slurmdbd may have more records. The store is read-only, so controllers keep theirs.
    Unfinished,
    /// The final run has ended.
    Finished,
    /// A daemon has written since, so another run would overwrite newer data.
    InUse,
}

/// The replies to a query with and without deleted entities. Not every release flags those.
#[derive(Clone, Debug, Default)]
pub struct Listed<T> {
    /// All entities.
    pub all: Vec<T>,
    /// Those that are not deleted.
    pub live: Vec<T>,
}

impl<T> Listed<T> {
    /// Returns each entity, and whether it is deleted.
    pub fn entries<K: Ord>(&self, key: impl Fn(&T) -> K) -> impl Iterator<Item = (&T, bool)> {
        let live: BTreeSet<K> = self.live.iter().map(&key).collect();
        self.all.iter().map(move |it| (it, !live.contains(&key(it))))
    }
}

/// Everything that sacctmgr manages, as slurmdbd lists it.
#[derive(Clone, Debug, Default)]
pub struct Entities {
    /// TRES.
    pub tres: Vec<wire::Tres>,
    /// Clusters.
    pub clusters: Listed<wire::Cluster>,
    /// QOS.
    pub qos: Listed<wire::Qos>,
    /// Accounts.
    pub accounts: Listed<wire::Account>,
    /// Users, with the accounts that they coordinate.
    pub users: Listed<wire::User>,
    /// Associations, with raw QOS lists and without the limits of their parents.
    pub associations: Listed<wire::Association>,
    /// Wckeys.
    pub wckeys: Listed<wire::WcKey>,
    /// Resources.
    pub resources: Listed<wire::Resource>,
    /// The resources that clusters have a part of, with those parts.
    pub resource_parts: Vec<wire::Resource>,
}

fn text(value: &Option<String>) -> String {
    value.clone().unwrap_or_default()
}

impl Catalog {
    /// The progress of a copy from slurmdbd.
    pub const fn copy_state(&self) -> CopyState {
        self.header.copy
    }

    /// Sets the progress of a copy from slurmdbd.
    pub const fn set_copy_state(&mut self, state: CopyState) {
        self.header.copy = state;
    }

    /// Admits a write by a daemon, unless the store holds an unfinished copy.
    pub fn admit_write(&mut self) -> Result<(), StoreError> {
        match self.header.copy {
            CopyState::Unfinished => {
                let cause = "it is read-only until `flurm migrate accounting --final` has ended";
                return Err(StoreError::Unavailable(cause.into()));
            }
            CopyState::Finished => self.header.copy = CopyState::InUse,
            CopyState::None | CopyState::InUse => {}
        }
        Ok(())
    }

    /// Replaces all entities.
    pub fn replace(&mut self, source: &Entities) {
        *self = Self { version: self.version, header: self.header.clone(), ..Self::empty() };
        for it in &source.tres {
            self.tres.insert(it.id, Tres { kind: text(&it.r#type), name: text(&it.name) });
        }
        self.copy_clusters(&source.clusters);
        for (it, deleted) in source.qos.entries(|it| it.id) {
            self.qos.insert(it.id, qos(it, deleted));
        }
        for (it, deleted) in source.accounts.entries(|it| it.name.clone()) {
            let account = Account {
                lifetime: Lifetime::default(),
                deleted,
                description: text(&it.description),
                organization: text(&it.organization),
                users_are_coordinators: it.flags & USERS_ARE_COORDINATORS != 0,
            };
            self.accounts.insert(text(&it.name), account);
        }
        for (it, deleted) in source.users.entries(|it| it.name.clone()) {
            self.users.insert(text(&it.name), user(it, deleted));
        }
        self.copy_associations(&source.associations);
        for (it, deleted) in source.wckeys.entries(|it| (it.cluster.clone(), it.id)) {
            let is_default = it.is_def == 1 && !deleted;
            let wckey = WcKey { deleted, user: text(&it.user), name: text(&it.name), is_default };
            self.tree_mut(&text(&it.cluster)).put_wckey(it.id, wckey);
        }
        for (it, deleted) in source.resources.entries(|it| it.id) {
            self.resources.insert(it.id, resource(it, deleted, &source.resource_parts));
        }
    }

    /// Clusters have IDs from 24.11 on. The others get free ones.
    fn copy_clusters(&mut self, clusters: &Listed<wire::Cluster>) {
        let taken: BTreeSet<u16> = clusters.all.iter().map(|it| it.id).collect();
        let mut free = (1..=CLUSTER_ID_MAX).filter(|id| !taken.contains(id));
        for (it, deleted) in clusters.entries(|it| it.name.clone()) {
            let cluster = Cluster {
                deleted,
                id: if it.id == 0 { free.next().unwrap_or(0) } else { it.id },
                classification: it.classification,
                control_host: text(&it.control_host),
                control_port: u16::try_from(it.control_port).unwrap_or(0),
                rpc_version: it.rpc_version,
                dimensions: it.dimensions,
                flags: it.flags & !DERIVED_CLUSTER_FLAGS,
                plugin_id_select: set(it.plugin_id_select).unwrap_or(0),
                features: it.fed_feature_list.iter().flatten().cloned().collect(),
                // The members of a copied federation would run slurmctld, and be refused.
                ..Cluster::default()
            };
            self.clusters.insert(text(&it.name), cluster);
        }
    }

    /// Parents are found by name, because older releases report no ID for a deleted one.
    fn copy_associations(&mut self, associations: &Listed<wire::Association>) {
        let accounts = associations.all.iter().filter(|it| it.user.is_none());
        let accounts: BTreeMap<_, _> =
            accounts.map(|it| ((&it.cluster, &it.acct), it.id)).collect();
        for (it, deleted) in associations.entries(|it| (it.cluster.clone(), it.id)) {
            let parent = if it.user.is_some() { &it.acct } else { &it.parent_acct };
            let association = Association {
                lifetime: Lifetime::default(),
                deleted,
                account: text(&it.acct),
                user: text(&it.user),
                partition: text(&it.partition),
                parent: accounts.get(&(&it.cluster, parent)).copied().unwrap_or(0),
                is_default: it.is_def == 1 && !deleted,
                shares: Some(it.shares_raw).filter(|shares| *shares != 1),
                limits: Limits::of_reply(it),
                qos: qos_access(it.qos_list.as_deref().unwrap_or_default()),
                default_qos: set(it.def_qos_id).filter(|id| *id != 0),
                comment: text(&it.comment),
                users_are_coordinators: it.flags & USERS_ARE_COORDINATORS != 0,
            };
            self.tree_mut(&text(&it.cluster)).put(it.id, association);
        }
    }
}

fn set(number: u32) -> Option<u32> {
    (number != NO_VAL && number != INFINITE).then_some(number)
}

fn qos_access(items: &[String]) -> QosAccess {
    let mut access = QosAccess::default();
    for item in items {
        let (ids, digits) = match (item.strip_prefix('+'), item.strip_prefix('-')) {
            (Some(digits), _) => (&mut access.added, digits),
            (_, Some(digits)) => (&mut access.removed, digits),
            _ => (&mut access.list, item.as_str()),
        };
        ids.extend(digits.parse::<u32>());
    }
    access
}

fn qos(it: &wire::Qos, deleted: bool) -> Qos {
    let factor = |value: f64| {
        (0.0..f64::from(NO_VAL)).contains(&value).then(|| (value * MILLION).round() as u64)
    };
    let mut limits = Limits::of_reply(it);
    // A reply has 0 for these two where they are not set.
    limits
        .counts
        .retain(|limit, n| *n != 0 || ![Count::Priority, Count::GraceTime].contains(limit));
    Qos {
        lifetime: Lifetime::default(),
        deleted,
        name: text(&it.name),
        description: text(&it.description),
        flags: it.flags & QOS_FLAGS,
        limits,
        preempts: it.preempt_bitstr.iter().flat_map(|bits| bits.iter()).collect(),
        preempt_mode: it.preempt_mode,
        usage_factor: factor(it.usage_factor),
        usage_threshold: factor(it.usage_thres),
        limit_factor: factor(it.limit_factor),
    }
}

fn user(it: &wire::User, deleted: bool) -> User {
    let levels = [Level::Operator, Level::Administrator];
    let direct = it.coord_accts.iter().flatten().filter(|it| it.direct == Reason::Direct as u16);
    User {
        lifetime: Lifetime::default(),
        deleted,
        level: levels.into_iter().find(|level| *level as u16 == it.admin_level).unwrap_or_default(),
        coordinates: direct.map(|account| text(&account.name)).collect(),
    }
}

fn resource(it: &wire::Resource, deleted: bool, parts: &[wire::Resource]) -> Resource {
    let own = parts.iter().filter(|other| other.id == it.id);
    let own = own.flat_map(|it| it.clus_res_list.iter().flatten().chain(&it.clus_res_rec));
    Resource {
        deleted,
        name: text(&it.name),
        server: text(&it.server),
        description: text(&it.description),
        manager: text(&it.manager),
        kind: it.r#type,
        flags: it.flags,
        count: it.count,
        last_consumed: set(it.last_consumed).unwrap_or(0),
        modified: it.last_update.0,
        allowed: own.map(|part| (text(&part.cluster), part.allowed)).collect(),
    }
}
