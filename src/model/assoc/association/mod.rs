//! The accounting configuration and its lookup tables.

mod charge;
mod repricing;
mod reset;
mod resolve;

use std::collections::BTreeMap;

use flurm_conf::associations::{AdminLevel, Association, Associations, Rights};
use serde::{Deserialize, Serialize};

/// Removes the entries that `keep` rejects.
fn retain<K: Ord + Clone, V: Clone>(map: &mut imbl::OrdMap<K, V>, keep: impl Fn(&K, &V) -> bool) {
    let rejected = map.iter().filter(|(key, value)| !keep(key, value));
    for key in Vec::from_iter(rejected.map(|(key, _)| key.clone())) {
        map.remove(&key);
    }
}

/// `AccountingStorageEnforce` as Slurm's bits (slurm.h, `ACCOUNTING_ENFORCE_*`).
pub mod enforce {
    /// A job needs an association.
    pub const ASSOCIATIONS: u16 = 1 << 0;
    /// Association and QOS limits are enforced.
    pub const LIMITS: u16 = 1 << 1;
    /// A job needs a wckey that its user has.
    pub const WCKEYS: u16 = 1 << 2;
    /// A job starts only if it can run to its time limit within the remaining usage limits.
    pub const SAFE: u16 = 1 << 4;
    /// A job needs a QOS that its association allows.
    pub const QOS: u16 = 1 << 3;
}

/// The origin of the associations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssociationSource {
    /// A configuration of format 13 or older. The rules of that format apply, so that its log
    /// replays unchanged.
    #[default]
    Unspecified,
    /// Neither a file nor an accounting storage.
    None,
    /// associations.conf.
    File,
    /// The accounting storage, through [`crate::AssociationAct`].
    Storage,
}

/// Accounting configuration: associations, QOS, privileges and their enforcement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounting {
    /// `AccountingStorageEnforce` as bits of [`enforce`].
    pub enforce: u16,
    /// Accounts, users and QOS.
    pub associations: Associations,
    /// UIDs by user name.
    pub uids: BTreeMap<String, u32>,
    /// Admin levels and account coordinators.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub rights: Rights,
    /// The origin of `associations` and `rights`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub source: AssociationSource,
    /// `AccountingStorageTRES` in lower case, without the built-in TRES.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub tres: Vec<String>,
    /// `TrackWCKey`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub tracks_wckeys: bool,
    /// Remote licenses in use outside this cluster beyond the share of others, as of the last change
    /// of `LastConsumed`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub license_deficits: BTreeMap<String, u32>,
}

impl Accounting {
    /// Whether the rules added in format 14 apply.
    pub(crate) fn is_current(&self) -> bool {
        self.source != AssociationSource::Unspecified
    }

    /// The `AdminLevel` of a user, if any.
    pub fn admin_level(&self, uid: u32) -> Option<AdminLevel> {
        let mut levels = self.rights.admins.iter();
        levels.find(|(name, _)| self.is(name, uid)).map(|(_, level)| *level)
    }

    /// Whether a user coordinates an account or one of its ancestors.
    pub fn coordinates(&self, uid: u32, account: &str) -> bool {
        let users = self.rights.coordinators.get(account);
        users.is_some_and(|users| users.iter().any(|name| self.is(name, uid)))
    }

    fn is(&self, name: &str, uid: u32) -> bool {
        self.uids.get(name) == Some(&uid)
    }
}

/// An association's account, user and partition; the last two may be empty.
pub(crate) type Key = (String, String, String);

/// Lookup tables for associations, their parents and user names.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Directory {
    indexes: BTreeMap<Key, usize>,
    parents: Vec<Option<usize>>,
    names: BTreeMap<u32, String>,
    /// Whether any association or QOS limits the number of accruing jobs.
    pub(crate) limits_accrual: bool,
    /// Whether any limits the number of pending and running jobs.
    pub(crate) limits_submissions: bool,
    /// Whether any has `GrpTRESMins`, `GrpWall` or `MaxTRESMinsPerJob`.
    pub(crate) limits_usage: bool,
    /// Whether any has a `MinPrioThreshold`.
    pub(crate) has_priority_thresholds: bool,
}

impl Directory {
    pub(crate) fn of(accounting: &Accounting) -> Self {
        let list = &accounting.associations.list;
        let indexes: BTreeMap<Key, usize> =
            list.iter().enumerate().map(|(at, one)| (key_of(one), at)).collect();
        // Only an earlier association can be a parent, which excludes cycles.
        let parent = |(at, one): (usize, &Association)| {
            let parent = (one.parent.clone(), String::new(), String::new());
            indexes.get(&parent).copied().filter(|parent| *parent < at)
        };
        let parents = list.iter().enumerate().map(parent).collect();
        let names = accounting.uids.iter().map(|(name, uid)| (*uid, name.clone())).collect();
        let of_qos = accounting.associations.qos.iter().map(|qos| &qos.limits);
        let all = list.iter().map(|one| &one.limits).chain(of_qos);
        Self {
            indexes,
            parents,
            names,
            limits_accrual: all.clone().any(crate::assoc::accrual::limits_accrual),
            limits_submissions: all
                .clone()
                .any(crate::assoc::limits::submitted::limits_submissions),
            limits_usage: all.clone().any(|one| {
                one.grp_wall_min.is_some()
                    || !one.grp_tres_mins.is_empty()
                    || !one.max_tres_mins_per_job.is_empty()
            }),
            has_priority_thresholds: all.clone().any(|one| one.min_priority.is_some()),
        }
    }
}

pub(crate) fn key_of(one: &Association) -> Key {
    (one.account.clone(), one.user.clone(), one.partition.clone())
}
