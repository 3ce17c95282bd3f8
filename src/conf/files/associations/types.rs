//! Associations, QOS, users and remote licenses, as the controllers replicate them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Limits;

/// Name of the root account.
pub const ROOT: &str = "root";
/// `Fairshare=parent` as a number (slurmdb.h, `SLURMDB_FS_USE_PARENT`).
pub const USE_PARENT: u32 = 0x7fff_ffff;

/// A user or account association.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Association {
    /// The account.
    pub account: String,
    /// Parent account; empty for the root. Equals `account` in a user association.
    pub parent: String,
    /// The user; empty for the account itself.
    pub user: String,
    /// Partition to which it applies; empty for all.
    pub partition: String,
    /// `Fairshare`, or [`USE_PARENT`].
    pub shares: u32,
    /// `Priority`, its own or inherited.
    pub priority: u32,
    /// Resource limits.
    pub limits: Limits,
    /// `QOS`: the allowed QOS; empty inherits the account's, and allows any if no ancestor has a
    /// list. Relative lists are resolved.
    pub qos: Vec<String>,
    /// `DefaultQOS`.
    pub qos_default: Option<String>,
    /// Its ID in the accounting storage; 0 if it comes from a file.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub id: u32,
    /// Whether no QOS is allowed at all, in which case `qos` is empty and inherits nothing.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub allows_no_qos: bool,
    /// The relative list from which `qos` was resolved, such as `+high` and `-low`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub qos_changes: Vec<String>,
    /// Whether `priority` is an ancestor's.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub inherits_priority: bool,
    /// `Comment`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub comment: String,
}

/// A quality of service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Qos {
    /// Its name.
    pub name: String,
    /// `Priority`.
    pub priority: u32,
    /// `UsageFactor` in thousandths.
    pub usage_thousandths: u32,
    /// Resource limits.
    pub limits: Limits,
    /// `Preempt`: the QOS whose jobs this one can preempt.
    pub preempts: Vec<String>,
    /// `PreemptMode`, in lower case; empty takes the cluster's.
    pub preempt_mode: String,
    /// `GraceTime`, seconds.
    pub grace_s: u32,
    /// `PreemptExemptTime`, seconds; `None` takes the cluster's.
    pub exempt_s: Option<u32>,
    /// `Flags`, in lower case.
    pub flags: Vec<String>,
    /// Its ID in the accounting storage; 0 if it comes from a file.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub id: u32,
    /// `Description`; empty if unset.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub description: String,
    /// `LimitFactor` in millionths: scales the TRES limits of the job's association.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub limit_factor_millionths: Option<u64>,
    /// `UsageThreshold` in millionths.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub usage_threshold_millionths: Option<u64>,
}

/// `AdminLevel`. Each level includes the privileges of the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AdminLevel {
    /// Can view and modify all jobs, and create reservations.
    Operator,
    /// Can also modify nodes and partitions.
    Administrator,
}

/// Privileged users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// Users with an `AdminLevel`.
    pub admins: BTreeMap<String, AdminLevel>,
    /// `Coordinator`: users who can manage an account's jobs, by account. Includes the coordinators
    /// of its ancestors.
    pub coordinators: BTreeMap<String, BTreeSet<String>>,
}

/// The descriptive fields of an account. Empty means unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// `Description`.
    pub description: String,
    /// `Organization`.
    pub organization: String,
}

/// The properties of a user that do not depend on an association.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// `AdminLevel`.
    pub admin_level: Option<AdminLevel>,
    /// `Coordinator`: the accounts that the user coordinates directly.
    pub coordinates: BTreeSet<String>,
    /// `WCKeys`, including the default, each with its ID in the accounting storage or 0.
    pub wckeys: BTreeMap<String, u32>,
    /// `DefaultWCKey`.
    pub default_wckey: Option<String>,
}

/// A remote license (`sacctmgr add resource`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// Its name, without the server.
    pub name: String,
    /// `Server`.
    pub server: String,
    /// `ServerType`.
    pub server_type: String,
    /// `Description`.
    pub description: String,
    /// `Count`: licenses of all clusters.
    pub count: u32,
    /// `Allowed`: this cluster's share, in percent unless `is_absolute`.
    pub allowed: u32,
    /// `Flags=Absolute`.
    pub is_absolute: bool,
    /// `LastConsumed`: licenses in use according to the license server.
    pub last_consumed: u32,
}

impl Resource {
    /// Returns the license as jobs name it, and this cluster's count.
    pub fn license(&self) -> (String, u32) {
        let part = u64::from(self.count) * u64::from(self.allowed.min(100)) / 100;
        let own = match self.is_absolute {
            true => self.allowed.min(self.count),
            false => u32::try_from(part).unwrap_or(self.count),
        };
        (format!("{}@{}", self.name, self.server), own)
    }
}

/// The contents of associations.conf, or a cluster's part of the accounting storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Associations {
    /// Account and user associations, parents first.
    pub list: Vec<Association>,
    /// QOS definitions, in file order.
    pub qos: Vec<Qos>,
    /// Each user's default account.
    pub default_accounts: BTreeMap<String, String>,
    /// Privileged users.
    #[serde(skip)]
    pub rights: Rights,
    /// Remote licenses as `name@server`, with this cluster's count. They are added to slurm.conf's
    /// `Licenses`.
    #[serde(skip)]
    pub resources: Vec<(String, u32)>,
    /// Accounts that have a description or an organization.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub accounts: BTreeMap<String, Account>,
    /// Users that have an admin level, coordinated accounts or wckeys.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub users: BTreeMap<String, User>,
    /// The definitions behind `resources`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub remote: Vec<Resource>,
    /// The cluster's `Classification`; empty if unset.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub classification: String,
}

impl Associations {
    /// Computes the privileges that follow from `users` and the account hierarchy.
    pub fn derived_rights(&self) -> Rights {
        let mut rights = Rights::default();
        for (name, user) in &self.users {
            rights.admins.extend(user.admin_level.map(|level| (name.clone(), level)));
            for account in &user.coordinates {
                rights.coordinators.entry(account.clone()).or_default().insert(name.clone());
            }
        }
        // Parents precede their children in the list.
        for account in self.list.iter().filter(|one| one.user.is_empty()) {
            if let Some(above) = rights.coordinators.get(&account.parent).cloned() {
                rights.coordinators.entry(account.account.clone()).or_default().extend(above);
            }
        }
        rights
    }
}

impl Default for Association {
    fn default() -> Self {
        Self {
            account: String::new(),
            parent: String::new(),
            user: String::new(),
            partition: String::new(),
            shares: 1,
            priority: 0,
            limits: Limits::default(),
            qos: Vec::new(),
            qos_default: None,
            id: 0,
            allows_no_qos: false,
            qos_changes: Vec::new(),
            inherits_priority: false,
            comment: String::new(),
        }
    }
}

impl Qos {
    /// Returns a QOS without limits.
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            priority: 0,
            usage_thousandths: 1_000,
            limits: Limits::default(),
            preempts: Vec::new(),
            preempt_mode: String::new(),
            grace_s: 0,
            exempt_s: None,
            flags: Vec::new(),
            id: 0,
            description: String::new(),
            limit_factor_millionths: None,
            usage_threshold_millionths: None,
        }
    }

    /// Whether a flag of [`qos_flags`] is set.
    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }
}

/// QOS flags as they appear in [`Qos::flags`].
pub mod qos_flags {
    /// Jobs are exempt from the partition's `MinNodes`.
    pub const PARTITION_MIN_NODES: &str = "partitionminnodes";
    /// Jobs are exempt from the partition's `MaxNodes`.
    pub const PARTITION_MAX_NODES: &str = "partitionmaxnodes";
    /// Jobs are exempt from the partition's `MaxTime`.
    pub const PARTITION_TIME_LIMIT: &str = "partitiontimelimit";
    /// Jobs wait while their fair-share factor is below `UsageThreshold`.
    pub const ENFORCE_USAGE_THRESHOLD: &str = "enforceusagethreshold";
    /// Backfill reserves no resources for pending jobs.
    pub const NO_RESERVE: &str = "noreserve";
    /// Jobs must name a reservation.
    pub const REQUIRES_RESERVATION: &str = "requiresreservation";
    /// A job that exceeds a limit on its own is refused.
    pub const DENY_ON_LIMIT: &str = "denyonlimit";
    /// The limits override those of the partition's QOS.
    pub const OVER_PART_QOS: &str = "overpartqos";
    /// Usage of the QOS does not decay.
    pub const NO_DECAY: &str = "nodecay";
    /// `UsageFactor` also scales the time limit in checks of TRES-minutes.
    pub const USAGE_FACTOR_SAFE: &str = "usagefactorsafe";
    /// TRES limits are percentages of the cluster or partition.
    pub const RELATIVE: &str = "relative";
    /// All flags, indexed by their bit (slurmdb.h, `QOS_FLAG_*`).
    pub const ALL: [&str; 11] = [
        PARTITION_MIN_NODES,
        PARTITION_MAX_NODES,
        PARTITION_TIME_LIMIT,
        ENFORCE_USAGE_THRESHOLD,
        NO_RESERVE,
        REQUIRES_RESERVATION,
        DENY_ON_LIMIT,
        OVER_PART_QOS,
        NO_DECAY,
        USAGE_FACTOR_SAFE,
        RELATIVE,
    ];
}
