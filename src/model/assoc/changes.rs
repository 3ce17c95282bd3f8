//! Changes of associations, QOS and usage that come from the accounting storage.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{AttemptId, JobId, Time};
use flurm_conf::associations::{Account, Association, Associations, Qos, ROOT, Resource, User};
use serde::{Deserialize, Serialize};

use crate::assoc::association::{Key, key_of};
use crate::cluster::apply::{Context, Outcome};
use crate::{Accounting, AssociationSource, Cluster, Event, Reply, Settings};

/// Encoded size at which a difference is cut; half of the largest Raft entry.
const CHANGES_BYTES_MAX: usize = 4 << 20;

/// Entries to set, or to remove if they have no value.
type Delta<K, V> = Vec<(K, Option<V>)>;

/// The difference between two sets of associations. Applying it twice is harmless.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssociationChanges {
    associations: Delta<Key, Association>,
    qos: Delta<String, Qos>,
    default_accounts: Delta<String, String>,
    accounts: Delta<String, Account>,
    users: Delta<String, User>,
    remote: Option<Vec<Resource>>,
    uids: BTreeMap<String, u32>,
}

/// A change that comes from the accounting storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssociationAct {
    /// Adds, modifies and removes associations.
    Change(AssociationChanges),
    /// `sacctmgr modify … set RawUsage=`.
    ResetUsage {
        /// Account, user and partition of the associations whose subtrees lose their usage.
        associations: Vec<(String, String, String)>,
        /// QOS names, each with its new raw usage in seconds.
        qos: Vec<(String, u64)>,
    },
    /// The result of [`Cluster::review_limits`].
    Review {
        /// Attempts whose association or QOS has used up a limit.
        exhausted: Vec<(JobId, AttemptId)>,
    },
}

impl AssociationChanges {
    /// Returns the changes that turn `now` into `wanted` and add `uids`; `None` if there are none.
    /// Of a large difference it returns the first part; the caller applies that and asks again.
    pub fn between(
        now: &Accounting,
        wanted: &Associations,
        uids: &BTreeMap<String, u32>,
    ) -> Option<Self> {
        Self::within(CHANGES_BYTES_MAX, now, wanted, uids)
    }

    /// Parents precede their children, and nothing is removed before everything has been added, so
    /// no job loses its association between two parts.
    pub(super) fn within(
        bytes: usize,
        now: &Accounting,
        wanted: &Associations,
        uids: &BTreeMap<String, u32>,
    ) -> Option<Self> {
        let own = &now.associations;
        let users = user_names(wanted);
        let is_new = |(name, uid): &(&String, &u32)| {
            users.contains(name) && now.uids.get(*name) != Some(*uid)
        };
        let mut room = Room(bytes);
        let mut changes = Self {
            qos: room.differing(by_name(&own.qos), by_name(&wanted.qos)),
            associations: room.differing(by_key(&own.list), by_key(&wanted.list)),
            default_accounts: room
                .differing(entries(&own.default_accounts), entries(&wanted.default_accounts)),
            accounts: room.differing(entries(&own.accounts), entries(&wanted.accounts)),
            users: room.differing(entries(&own.users), entries(&wanted.users)),
            uids: room.take(uids.iter().filter(is_new).map(|(name, uid)| (name.clone(), *uid))),
            remote: (own.remote != wanted.remote).then(|| wanted.remote.clone()),
        };
        changes.associations.extend(room.absent(by_key(&own.list), by_key(&wanted.list)));
        changes
            .default_accounts
            .extend(room.absent(entries(&own.default_accounts), entries(&wanted.default_accounts)));
        changes.accounts.extend(room.absent(entries(&own.accounts), entries(&wanted.accounts)));
        changes.users.extend(room.absent(entries(&own.users), entries(&wanted.users)));
        changes.qos.extend(room.absent(by_name(&own.qos), by_name(&wanted.qos)));
        (changes != Self::default()).then_some(changes)
    }

    fn apply_to(&self, accounting: &mut Accounting) {
        let all = &mut accounting.associations;
        if !self.associations.is_empty() {
            let mut list = all.list.drain(..).map(|one| (key_of(&one), one)).collect();
            patch(&mut list, &self.associations);
            all.list = in_tree_order(list.into_values().collect());
        }
        let mut qos = all.qos.drain(..).map(|qos| (qos.name.clone(), qos)).collect();
        patch(&mut qos, &self.qos);
        all.qos = qos.into_values().collect();
        all.qos.sort_by_key(|qos| qos.id);
        patch(&mut all.default_accounts, &self.default_accounts);
        patch(&mut all.accounts, &self.accounts);
        patch(&mut all.users, &self.users);
        if let Some(remote) = &self.remote {
            all.remote.clone_from(remote);
        }
        accounting.rights = all.derived_rights();
        accounting.uids.extend(self.uids.clone());
        let users = user_names(all);
        accounting.uids.retain(|name, _| users.contains(name));
    }
}

/// The users that have an association or privileges.
pub fn user_names(all: &Associations) -> BTreeSet<&String> {
    let members = all.list.iter().map(|one| &one.user).filter(|name| !name.is_empty());
    members.chain(all.users.keys()).collect()
}

fn by_key(list: &[Association]) -> impl Iterator<Item = (Key, &Association)> {
    list.iter().map(|one| (key_of(one), one))
}

fn by_name(list: &[Qos]) -> impl Iterator<Item = (String, &Qos)> {
    list.iter().map(|qos| (qos.name.clone(), qos))
}

fn entries<V>(map: &BTreeMap<String, V>) -> impl Iterator<Item = (String, &V)> {
    map.iter().map(|(name, value)| (name.clone(), value))
}

/// The bytes that a difference may still grow by.
struct Room(usize);

impl Room {
    /// Collects items until the room is used up. The last one may exceed it.
    fn take<T: Serialize, C: FromIterator<T>>(&mut self, items: impl Iterator<Item = T>) -> C {
        let fits = |item: &T| {
            let left = self.0.saturating_sub(flurm_base::codec::encode(item).len());
            std::mem::replace(&mut self.0, left) > 0
        };
        items.take_while(fits).collect()
    }

    /// The entries of `wanted` that are new or changed, in its order.
    fn differing<'v, K: Clone + Ord + Serialize, V: Clone + PartialEq + Serialize + 'v>(
        &mut self,
        now: impl Iterator<Item = (K, &'v V)>,
        wanted: impl Iterator<Item = (K, &'v V)>,
    ) -> Delta<K, V> {
        let now: BTreeMap<K, &V> = now.collect();
        // Of two entries with one key the first counts, or the difference would never vanish.
        let mut seen = BTreeSet::new();
        let differs =
            |(key, value): &(K, &V)| seen.insert(key.clone()) && now.get(key) != Some(value);
        self.take(wanted.filter(differs).map(|(key, value)| (key, Some(value.clone()))))
    }

    /// The removals of the keys that `wanted` lacks.
    fn absent<'v, K: Ord + Serialize, V: Serialize + 'v>(
        &mut self,
        now: impl Iterator<Item = (K, &'v V)>,
        wanted: impl Iterator<Item = (K, &'v V)>,
    ) -> Delta<K, V> {
        let wanted: BTreeSet<K> = wanted.map(|(key, _)| key).collect();
        self.take(now.filter(|(key, _)| !wanted.contains(key)).map(|(key, _)| (key, None)))
    }
}

fn patch<K: Ord + Clone, V: Clone>(map: &mut BTreeMap<K, V>, changes: &Delta<K, V>) {
    for (key, value) in changes {
        match value {
            Some(value) => map.insert(key.clone(), value.clone()),
            None => map.remove(key),
        };
    }
}

/// Orders associations depth first, as sshare lists them: an account, its users, then its
/// subaccounts. Those that the root does not reach come last.
pub fn in_tree_order(mut list: Vec<Association>) -> Vec<Association> {
    // Each level is reversed, because it is taken from a stack.
    fn rank(one: &Association) -> (bool, &str, &str, &str) {
        (one.user.is_empty(), &one.account, &one.user, &one.partition)
    }
    list.sort_by(|one, other| rank(other).cmp(&rank(one)));
    let mut ordered = Vec::with_capacity(list.len());
    let mut open = Vec::new();
    let mut children: BTreeMap<String, Vec<Association>> = BTreeMap::new();
    for one in list {
        match one.account == ROOT && one.user.is_empty() {
            true => open.push(one),
            false => children.entry(one.parent.clone()).or_default().push(one),
        }
    }
    while let Some(one) = open.pop() {
        if one.user.is_empty() {
            open.extend(children.remove(&one.account).unwrap_or_default());
        }
        ordered.push(one);
    }
    ordered.extend(children.into_values().flatten());
    ordered
}

impl Settings {
    /// Takes over what only the accounting storage may change from the previous settings.
    pub(crate) fn keep_stored_associations(&mut self, before: &Self) {
        let (own, earlier) = (&mut self.accounting, &before.accounting);
        own.license_deficits.clone_from(&earlier.license_deficits);
        if own.source != AssociationSource::Storage {
            return;
        }
        own.associations.clone_from(&earlier.associations);
        own.rights.clone_from(&earlier.rights);
        let found = std::mem::replace(&mut own.uids, earlier.uids.clone());
        own.uids.extend(found);
        self.replace_remote_licenses(&[]);
    }

    /// Replaces the licenses of `earlier` by those of the current resources.
    fn replace_remote_licenses(&mut self, earlier: &[Resource]) {
        let remote = &self.accounting.associations.remote;
        let names: BTreeSet<String> =
            earlier.iter().chain(remote).map(|one| one.license().0).collect();
        self.licenses.retain(|(name, _)| !names.contains(name));
        self.licenses.extend(remote.iter().map(Resource::license));
    }
}

impl Cluster {
    pub(crate) fn act_on_associations(
        &mut self,
        cx: &mut Context<'_>,
        act: &AssociationAct,
    ) -> Outcome {
        let at = cx.at;
        match act {
            // A reconfiguration overtook the proposal.
            AssociationAct::Change(_)
                if self.settings.accounting.source != AssociationSource::Storage =>
            {
                return Ok(Reply::Stale);
            }
            AssociationAct::Change(changes) => self.change_associations(at, changes),
            AssociationAct::Review { exhausted } => {
                self.end_exhausted(cx, exhausted);
                self.settle_accrual(at, Some(cx.events));
                return Ok(Reply::Done);
            }
            AssociationAct::ResetUsage { associations, qos } => {
                self.reset_usage(at, associations, qos)
            }
        }
        self.updated.config = self.updated.config.max(at);
        // Priorities are computed when jobs are listed.
        self.updated.jobs = self.updated.jobs.max(at);
        cx.events.push(Event::Configured);
        Ok(Reply::Done)
    }

    fn change_associations(&mut self, at: Time, changes: &AssociationChanges) {
        let deleted = changes.qos.iter().filter(|(_, qos)| qos.is_none());
        self.drop_broken_qos_lists(at, &deleted.map(|(name, _)| name.as_str()).collect());
        let earlier = self.settings.accounting.associations.clone();
        changes.apply_to(&mut self.settings.accounting);
        self.settings.replace_remote_licenses(&earlier.remote);
        let mut index = std::mem::take(&mut self.index);
        index.rebuild_associations(self);
        self.index = index;
        self.follow_associations(at, &earlier);
    }

    /// Adjusts usage, licenses, time limits and accrual after the associations changed from `earlier`.
    pub(crate) fn follow_associations(&mut self, at: Time, earlier: &Associations) {
        self.move_usage(at, earlier);
        self.measure_license_deficits(&earlier.remote);

        self.follow_limits(at, earlier);
        self.settle_accrual(at, None);
    }
}
