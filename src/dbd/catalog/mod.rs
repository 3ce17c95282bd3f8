//! The entities that sacctmgr manages.

mod change;
mod copy;
mod derived;
mod entities;
mod federation;
mod filter;
mod import;
mod limits;
mod qos_order;
mod query;
mod records;
mod rights;
mod stored;
#[cfg(test)]
mod tests;
mod tree;
mod updates;

use std::collections::BTreeSet;

use flurm_base::ArcMap;
use flurm_wire::dbd::{self as wire, RegisterController, Transaction};
use flurm_wire::{DbdMessage, Errno};

pub use self::copy::{CopyState, Entities, Listed};
use self::entities::{
    Account, Association, Cluster, Header, Level, Qos, ROOT, Resource, Tres, User,
};
pub use self::federation::changes_federations;
use self::limits::Effective;
pub(crate) use self::stored::TABLES;
use self::tree::Tree;
use crate::{Context, Refusal};

/// The TRES with IDs from 1 on that every database has.
const STATIC_TRES: [&str; 8] =
    ["cpu", "mem", "energy", "node", "billing", "fs/disk", "vmem", "pages"];
/// The ID of the first added TRES.
const TRES_ID_FIRST: u32 = 1001;
/// The largest cluster ID: a SLUID has 12 bits for it.
const CLUSTER_ID_MAX: u16 = 4095;
/// Wckeys of one user beyond which jobs add none. They must fit one Raft entry.
const USER_WCKEYS_MAX: usize = 4_096;
/// The QOS of a new database.
const NORMAL: &str = "normal";

/// Clusters, federations, accounts, users, coordinators, associations, QOS, wckeys, resources and
/// TRES.
///
/// Clones share their entities, so a clone and a small change to it are cheap at any size.
#[derive(Clone, Debug)]
pub struct Catalog {
    version: u64,
    header: Header,
    clusters: ArcMap<String, Cluster>,
    trees: ArcMap<String, Tree>,
    accounts: ArcMap<String, Account>,
    users: ArcMap<String, User>,
    qos: ArcMap<u32, Qos>,
    resources: ArcMap<u32, Resource>,
    tres: ArcMap<u32, Tres>,
}

/// The result of [`Catalog::change`].
#[derive(Clone, Debug)]
pub struct Changed {
    /// The reply to the client.
    pub reply: DbdMessage,
    /// The entries for the transaction log, without IDs. Empty if nothing changed.
    pub transactions: Vec<Transaction>,
}

/// The names of an association and its place in the hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssociationRef {
    /// The account.
    pub account: String,
    /// The user; `None` for the account itself.
    pub user: Option<String>,
    /// The partition; `None` for all.
    pub partition: Option<String>,
    /// The position in the hierarchy for releases before 23.11.
    pub lft: u32,
    /// The position in the hierarchy for later releases.
    pub lineage: String,
}

/// Returns `text` as the wire carries it: an empty string is absent.
fn present(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// Returns the stored form of a user name.
fn user_key(cx: &Context<'_>, name: &str) -> String {
    if cx.settings.preserve_user_case { name.to_owned() } else { name.to_ascii_lowercase() }
}

/// Entities are never removed from a map, so no ID is used twice.
fn next_id<V: Clone>(map: &ArcMap<u32, V>) -> u32 {
    map.keys().next_back().map_or(1, |id| id.saturating_add(1))
}

impl Catalog {
    fn empty() -> Self {
        Self {
            version: 0,
            header: Header::default(),
            clusters: ArcMap::default(),
            trees: ArcMap::default(),
            accounts: ArcMap::default(),
            users: ArcMap::default(),
            qos: ArcMap::default(),
            resources: ArcMap::default(),
            tres: ArcMap::default(),
        }
    }

    /// Returns the entities of a new database.
    fn initial() -> Self {
        let mut catalog = Self::empty();
        for (id, name) in (1..).zip(STATIC_TRES) {
            let (kind, name) = name.split_once('/').unwrap_or((name, ""));
            catalog.tres.insert(id, Tres { kind: kind.into(), name: name.into() });
        }
        let description = "Normal QOS default".into();
        catalog.qos.insert(1, Qos { name: NORMAL.into(), description, ..Qos::default() });
        catalog.users.insert(ROOT.into(), User { level: Level::Administrator, ..User::default() });
        let (description, organization) = ("default root account".into(), ROOT.into());
        let root = Account { description, organization, ..Account::default() };
        catalog.accounts.insert(ROOT.into(), root);
        catalog
    }

    /// The version that was loaded or last saved.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the names of the users that are not deleted.
    pub fn user_names(&self) -> Vec<String> {
        self.users.iter().filter(|(_, it)| !it.deleted).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the names of the clusters that are not deleted.
    pub fn cluster_names(&self) -> Vec<String> {
        self.clusters.iter().filter(|(_, it)| !it.deleted).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the ID that controllers from 24.11 on put into their SLUIDs.
    pub fn cluster_id(&self, cluster: &str) -> Option<u16> {
        self.clusters.get(cluster).filter(|it| !it.deleted).map(|it| it.id)
    }

    /// Returns the cluster, host, port and protocol version of each registered controller.
    pub fn controllers(&self) -> Vec<(String, String, u16, u16)> {
        let registered = self.clusters.iter().filter(|(_, it)| !it.deleted && it.control_port != 0);
        registered
            .map(|(name, it)| {
                (name.clone(), it.control_host.clone(), it.control_port, it.rpc_version)
            })
            .collect()
    }

    /// Returns an association, which may be deleted.
    pub fn association(&self, cluster: &str, id: u32) -> Option<AssociationRef> {
        let tree = self.trees.get(cluster)?;
        let association = tree.get(id)?;
        Some(AssociationRef {
            account: association.account.clone(),
            user: present(&association.user),
            partition: present(&association.partition),
            lft: tree.numbers(id).0,
            lineage: tree.lineage(id),
        })
    }

    /// Returns the IDs of an association and its descendants, including deleted ones.
    pub fn association_subtree(&self, cluster: &str, id: u32) -> Vec<u32> {
        self.trees.get(cluster).map(|tree| tree.subtree(id, true)).unwrap_or_default()
    }

    /// Returns the ID of the association that a job with these names is charged to.
    pub fn association_id(
        &self,
        cluster: &str,
        account: &str,
        user: &str,
        partition: &str,
    ) -> Option<u32> {
        let tree = self.trees.get(cluster)?;
        let (account, partition) = (account.to_ascii_lowercase(), partition.to_ascii_lowercase());
        tree.live(&account, user, &partition).or_else(|| tree.live(&account, user, ""))
    }

    /// Returns the name of a QOS, which may be deleted.
    pub(crate) fn qos_name(&self, id: u32) -> Option<&str> {
        self.qos.get(&id).map(|qos| qos.name.as_str())
    }

    /// Returns all TRES in the order of their IDs.
    pub fn tres(&self) -> Vec<wire::Tres> {
        let record = |(id, it): (&u32, &Tres)| wire::Tres {
            id: *id,
            r#type: present(&it.kind),
            name: present(&it.name),
            ..wire::Tres::default()
        };
        self.tres.iter().map(record).collect()
    }

    /// Returns the QOS of a job that names none: the association's default, else the only one that
    /// it allows, else `normal`.
    pub fn default_qos(&self, cluster: &str, id: u32) -> u32 {
        let effective =
            Effective::of(self.trees.get(cluster).into_iter().flat_map(|it| it.ancestry(id)));
        let allowed = effective.allowed_qos();
        let only = allowed.first().copied().filter(|_| allowed.len() == 1);
        effective.default_qos.or(only).or_else(|| Some(self.find_qos(NORMAL)?.0)).unwrap_or(0)
    }

    /// Returns the name of a user's default wckey.
    pub fn default_wckey(&self, cluster: &str, user: &str) -> Option<String> {
        let default = self.trees.get(cluster)?.wckeys_of(user).find(|(_, it)| it.is_default);
        default.map(|(_, it)| it.name.clone())
    }

    /// Returns the ID of a user's wckey unless it is unknown or deleted.
    pub fn find_wckey(&self, cluster: &str, user: &str, name: &str) -> Option<u32> {
        let mut own = self.trees.get(cluster)?.wckeys_of(user);
        own.find(|(_, it)| !it.deleted && it.name.eq_ignore_ascii_case(name)).map(|(id, _)| id)
    }

    /// Returns the ID of a job's wckey, and adds the wckey if it is unknown. Users choose these
    /// names and controllers replicate them, so one beyond the limits is not added and has ID 0.
    pub fn wckey_id(&mut self, cx: &Context<'_>, cluster: &str, user: &str, name: &str) -> u32 {
        let (user, mirrors_file) = (user_key(cx, user), self.header.mirrors_file);
        if let Some(id) = self.find_wckey(cluster, &user, name) {
            return id;
        }
        let tree = self.tree_mut(cluster);
        let count = tree.wckeys_of(&user).filter(|(_, it)| !it.deleted).count();
        if name.len() > change::NAME_MAX || count >= USER_WCKEYS_MAX {
            return 0;
        }
        let (id, is_new) = tree.add_wckey(&user, name);
        if is_new && !mirrors_file {
            tree.ensure_default_wckey(&user);
        }
        id
    }

    /// Records the controller of the caller's cluster, and adds the cluster if it is unknown.
    pub fn register(
        &mut self,
        cx: &Context<'_>,
        host: &str,
        request: &RegisterController,
        can_federate: bool,
    ) {
        let name = &cx.caller.cluster;
        self.add_cluster(cx, name, u16::try_from(request.cluster_id).unwrap_or(0));
        if let Some(cluster) = self.clusters.get_mut(name) {
            cluster.control_host = host.into();
            cluster.control_port = request.port;
            cluster.rpc_version = cx.caller.version;
            cluster.dimensions = request.dimensions;
            cluster.flags = request.flags;
            cluster.can_federate = can_federate;
            cluster.plugin_id_select = request.plugin_id_select;
        }
    }

    fn tree_mut(&mut self, cluster: &str) -> &mut Tree {
        if self.trees.get(cluster).is_none() {
            self.trees.insert(cluster.into(), Tree::default());
        }
        self.trees.get_mut(cluster).expect("the tree exists")
    }

    fn find_qos(&self, name: &str) -> Option<(u32, &Qos)> {
        let found = self
            .qos
            .iter()
            .find(|(_, it)| !it.lifetime.erased && it.name.eq_ignore_ascii_case(name));
        found.map(|(id, qos)| (*id, qos))
    }

    /// Returns `id` if it is that of a live QOS.
    fn live_qos(&self, id: u32) -> Result<u32, Refusal> {
        let live = self.qos.get(&id).filter(|it| !it.deleted).map(|_| id);
        live.ok_or_else(|| Refusal::new(Errno::ESLURM_INVALID_QOS, "Invalid qos specification"))
    }

    /// Returns the live resource with these names, or a blank one with its former or a new ID.
    fn resource_named(&self, name: &str, server: &str) -> (u32, Resource) {
        let blank = Resource { name: name.into(), server: server.into(), ..Resource::default() };
        let is_same = |it: &Resource| {
            it.name.eq_ignore_ascii_case(name) && it.server.eq_ignore_ascii_case(server)
        };
        match self.resources.iter().find(|(_, it)| is_same(it)) {
            Some((id, it)) if !it.deleted => (*id, it.clone()),
            Some((id, _)) => (*id, blank),
            None => (next_id(&self.resources), blank),
        }
    }

    /// Adds or revives a QOS unless it is live, and returns its ID.
    fn add_qos(&mut self, name: &str, description: &str) -> u32 {
        let id = match self.find_qos(name) {
            Some((id, qos)) if !qos.deleted => return id,
            Some((id, _)) => id,
            None => next_id(&self.qos),
        };
        let qos = Qos { name: name.into(), description: description.into(), ..Qos::default() };
        self.qos.insert(id, qos);
        id
    }

    /// Adds a TRES unless it exists. Returns its ID and whether it is new.
    fn add_tres(&mut self, kind: &str, name: &str) -> (u32, bool) {
        let is_same =
            |it: &Tres| it.kind.eq_ignore_ascii_case(kind) && it.name.eq_ignore_ascii_case(name);
        if let Some((id, _)) = self.tres.iter().find(|(_, it)| is_same(it)) {
            return (*id, false);
        }
        let id = next_id(&self.tres).max(TRES_ID_FIRST);
        self.tres.insert(id, Tres { kind: kind.into(), name: name.into() });
        (id, true)
    }

    /// Adds a cluster with the associations of the root account and user, unless it is live.
    fn add_cluster(&mut self, cx: &Context<'_>, name: &str, wanted_id: u16) {
        if self.cluster_id(name).is_some() {
            return;
        }
        let taken: BTreeSet<u16> = self.clusters.iter().map(|(_, it)| it.id).collect();
        let is_free = |id: &u16| (1..=CLUSTER_ID_MAX).contains(id) && !taken.contains(id);
        let former = self.clusters.get(name).map(|it| it.id);
        let id = Some(wanted_id)
            .filter(is_free)
            .or(former)
            .or_else(|| (1..=CLUSTER_ID_MAX).find(is_free));
        let cluster = Cluster { id: id.unwrap_or(0), dimensions: 1, ..Cluster::default() };
        self.clusters.insert(name.into(), cluster);

        let mut root = Association { account: ROOT.into(), ..Association::default() };
        let mut user = Association { user: ROOT.into(), is_default: true, ..root.clone() };
        for name in &cx.settings.default_qos {
            root.qos.list.insert(self.add_qos(name, "Added as default"));
        }
        if root.qos.list.is_empty() {
            root.qos.list.insert(self.add_qos(NORMAL, "Normal QOS default"));
        }
        let tree = self.tree_mut(name);
        user.parent = tree.add(root);
        tree.add(user);
    }
}
