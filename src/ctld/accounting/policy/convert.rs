//! The storage's records, of any release, in the form of associations.conf.

use std::collections::BTreeMap;

use flurm_base::slurm::QOS_DELETED;
use flurm_conf::associations::{
    AdminLevel, Association, Associations, Limits, Qos, Resource, Tres, User, qos_flags,
};
use flurm_wire::{NO_VAL, NO_VAL16, Release, dbd};

use crate::accounting::Tables;

// Values of slurmdb.h.
const DELETED: u32 = 1;
/// Flags that exist only in a daemon's memory, and the markers above them.
const QOS_TRANSIENT: u32 = 0xf000_0000 | 0b111 << 11;
const ADMIN_OPERATOR: u16 = 2;
const ADMIN_SUPER_USER: u16 = 3;
const RESOURCE_LICENSE: u32 = 1;
const RESOURCE_ABSOLUTE: u32 = 1;
/// `PREEMPT_MODE_*` of slurm.h.
const PREEMPT_MODES: [(u16, &str); 7] = [
    (0x8000, "gang"),
    (0x4000, "within"),
    (0x2000, "priority"),
    (0x0010, "off"),
    (0x0008, "cancel"),
    (0x0002, "requeue"),
    (0x0001, "suspend"),
];

/// Converts the tables that a storage of `release` sent. Names that they do not define are dropped.
pub fn associations(tables: &Tables, release: Release) -> Associations {
    let names = Names::of(tables);
    let live = || tables.associations.iter().filter(|one| one.flags & DELETED == 0);
    let accounts: BTreeMap<u32, &dbd::Association> = live().map(|one| (one.id, one)).collect();
    let convert = |record: &dbd::Association| {
        let mut one = names.association(record);
        if one.parent.is_empty() {
            let parent = accounts.get(&record.parent_id).filter(|_| record.parent_id != record.id);
            one.parent = parent.map(|parent| lower(&parent.acct)).unwrap_or_default();
        }
        one
    };
    let mut list = flurm_model::in_tree_order(live().map(convert).collect());
    drop_inherited(&mut list);
    let qos = tables.qos.iter().filter(|qos| qos.flags & QOS_DELETED == 0);
    let remote = tables.resources.iter().filter_map(|one| resource(one, release));
    let mut all = Associations {
        list,
        qos: qos.map(|qos| names.qos(qos)).collect(),
        default_accounts: default_accounts(tables),
        users: users(tables),
        remote: remote.collect(),
        ..Associations::default()
    };
    all.qos.sort_by_key(|qos| qos.id);
    all.remote.sort_by_key(Resource::license);
    all.rights = all.derived_rights();
    all.resources = all.remote.iter().map(Resource::license).collect();
    all
}

fn text(value: &Option<String>) -> String {
    value.clone().unwrap_or_default()
}

fn lower(value: &Option<String>) -> String {
    text(value).to_ascii_lowercase()
}

/// A count; `NO_VAL` and `INFINITE` mean unset.
fn count(value: u32) -> Option<u32> {
    (value < NO_VAL).then_some(value)
}

fn millionths(value: f64) -> Option<u64> {
    (0.0..f64::from(NO_VAL)).contains(&value).then(|| (value * 1e6).round() as u64)
}

/// An association without shares and limits.
pub(super) fn identity(record: &dbd::Association) -> Association {
    let (account, user) = (lower(&record.acct), text(&record.user));
    Association {
        parent: if user.is_empty() { lower(&record.parent_acct) } else { account.clone() },
        account,
        user,
        partition: text(&record.partition),
        id: record.id,
        ..Association::default()
    }
}

/// Reads the limits of an `association` or `qos` record.
macro_rules! limits_of {
    ($view:ident, $record:ident, $names:ident) => {{
        let mut limits = Limits::default();
        macro_rules! read {
            (count, $field:ident, $wire:ident) => {
                limits.$field = count($record.$wire)
            };
            (tres, $field:ident, $wire:ident) => {
                limits.$field = $names.tres(&$record.$wire)
            };
        }
        flurm_conf::for_each_limit!($view, read);
        limits
    }};
}

/// The names of TRES and QOS by ID.
struct Names {
    tres: BTreeMap<u32, String>,
    qos: BTreeMap<u32, String>,
}

impl Names {
    fn of(tables: &Tables) -> Self {
        let tres = |one: &dbd::Tres| match lower(&one.name) {
            name if name.is_empty() => (one.id, lower(&one.r#type)),
            name => (one.id, format!("{}/{name}", lower(&one.r#type))),
        };
        Self {
            tres: tables.tres.iter().map(tres).collect(),
            qos: tables.qos.iter().map(|qos| (qos.id, lower(&qos.name))).collect(),
        }
    }

    /// Parses `1=4,1001=2`. The first count of a TRES holds, and -1 means unset.
    fn tres(&self, list: &Option<String>) -> Tres {
        let mut all: BTreeMap<String, Option<u64>> = BTreeMap::new();
        for (id, amount) in
            list.iter().flat_map(|list| list.split(',')).filter_map(|part| part.split_once('='))
        {
            let known = id.parse().ok().and_then(|id| self.tres.get(&id).cloned());
            let amount = amount.parse().ok().filter(|amount| *amount < u64::MAX - 1);
            all.entry(known.unwrap_or_else(|| format!("#{id}"))).or_insert(amount);
        }
        all.into_iter().filter_map(|(name, amount)| Some((name, amount?))).collect()
    }

    fn qos_names(&self, ids: impl Iterator<Item = u32>) -> Vec<String> {
        let mut names: Vec<String> = ids.filter_map(|id| self.qos.get(&id).cloned()).collect();
        names.sort();
        names.dedup();
        names
    }

    fn association(&self, record: &dbd::Association) -> Association {
        let qos = self.qos_names(record.qos_list.iter().flatten().filter_map(|id| id.parse().ok()));
        Association {
            shares: count(record.shares_raw).unwrap_or(1),
            priority: count(record.priority).unwrap_or(0),
            allows_no_qos: qos.is_empty(),
            qos,
            qos_default: self.qos.get(&record.def_qos_id).cloned(),
            comment: text(&record.comment),
            limits: limits_of!(association, record, self),
            ..identity(record)
        }
    }

    fn qos(&self, record: &dbd::Qos) -> Qos {
        let listed = record.preempt_list.iter().flatten().filter_map(|id| id.parse().ok());
        let preempts = record.preempt_bitstr.iter().flat_map(|bits| bits.iter()).chain(listed);
        let mode = if record.preempt_mode >= NO_VAL16 { 0 } else { record.preempt_mode };
        let modes = PREEMPT_MODES.iter().filter(|(bit, _)| mode & bit != 0).map(|(_, word)| *word);
        let bits = (0..32).filter(|bit| record.flags & !QOS_TRANSIENT & 1 << bit != 0);
        let flag = |bit: usize| {
            qos_flags::ALL.get(bit).map_or_else(|| format!("bit {bit}"), |flag| (*flag).to_owned())
        };
        let usage = millionths(record.usage_factor).map_or(1_000, |factor| (factor + 500) / 1_000);
        Qos {
            name: lower(&record.name),
            id: record.id,
            description: text(&record.description),
            priority: count(record.priority).unwrap_or(0),
            usage_thousandths: u32::try_from(usage).unwrap_or(u32::MAX),
            limit_factor_millionths: millionths(record.limit_factor),
            usage_threshold_millionths: millionths(record.usage_thres),
            preempts: self.qos_names(preempts),
            preempt_mode: modes.collect::<Vec<_>>().join(","),
            grace_s: count(record.grace_time).unwrap_or(0),
            exempt_s: count(record.preempt_exempt_time),
            flags: bits.map(flag).collect(),
            limits: limits_of!(qos, record, self),
        }
    }
}

/// Unsets what an association has in common with its parent. The model inherits it again, and
/// changing a limit of the root then changes one association instead of all.
fn drop_inherited(list: &mut [Association]) {
    fn unset<T: Default + PartialEq>(own: &mut T, parent: &T) {
        if own == parent {
            *own = T::default();
        }
    }
    let mut accounts: BTreeMap<String, Association> = BTreeMap::new();
    for one in list {
        let complete = one.user.is_empty().then(|| one.clone());
        if let Some(parent) = accounts.get(&one.parent) {
            unset(&mut one.qos, &parent.qos);
            unset(&mut one.qos_default, &parent.qos_default);
            one.limits.drop_inherited(&parent.limits);
        }
        accounts.extend(complete.map(|one| (one.account.clone(), one)));
    }
}

/// The default is a property of an association, because it can differ between clusters.
fn default_accounts(tables: &Tables) -> BTreeMap<String, String> {
    let of_users = tables.users.iter().map(|user| (text(&user.name), lower(&user.default_acct)));
    let of_users: BTreeMap<String, String> = of_users.collect();
    let mut all = BTreeMap::new();
    for one in tables.associations.iter().filter(|one| one.flags & DELETED == 0) {
        let (user, account) = (text(&one.user), lower(&one.acct));
        if user.is_empty() {
            continue;
        }
        if one.is_def == 1 || of_users.get(&user) == Some(&account) && !all.contains_key(&user) {
            all.insert(user, account);
        }
    }
    all
}

fn users(tables: &Tables) -> BTreeMap<String, User> {
    let mut all: BTreeMap<String, User> = BTreeMap::new();
    for record in tables.users.iter().filter(|user| user.flags & DELETED == 0) {
        let direct = record.coord_accts.iter().flatten().filter(|account| account.direct != 0);
        let user = User {
            admin_level: match record.admin_level {
                ADMIN_OPERATOR => Some(AdminLevel::Operator),
                ADMIN_SUPER_USER => Some(AdminLevel::Administrator),
                _ => None,
            },
            coordinates: direct.map(|account| lower(&account.name)).collect(),
            default_wckey: Some(lower(&record.default_wckey)).filter(|name| !name.is_empty()),
            ..User::default()
        };
        all.insert(text(&record.name), user);
    }
    for record in tables.wckeys.iter().filter(|wckey| wckey.flags & DELETED == 0) {
        // The storage adds `*name` for jobs that took the default.
        let name = lower(&record.name);
        if name.is_empty() || name.starts_with('*') {
            continue;
        }
        let user = all.entry(text(&record.user)).or_default();
        if record.is_def == 1 {
            user.default_wckey = Some(name.clone());
        }
        user.wckeys.insert(name, record.id);
    }
    all.retain(|name, user| !name.is_empty() && *user != User::default());
    all
}

fn resource(record: &dbd::Resource, release: Release) -> Option<Resource> {
    let share = record.clus_res_rec.as_ref().or(record.clus_res_list.iter().flatten().next())?;
    (record.r#type == RESOURCE_LICENSE).then(|| Resource {
        name: text(&record.name),
        server: text(&record.server),
        server_type: text(&record.manager),
        description: text(&record.description),
        count: count(record.count).unwrap_or(0),
        allowed: count(share.allowed).unwrap_or(0),
        is_absolute: release >= Release::V23_02 && record.flags & RESOURCE_ABSOLUTE != 0,
        last_consumed: count(record.last_consumed).unwrap_or(0),
    })
}
