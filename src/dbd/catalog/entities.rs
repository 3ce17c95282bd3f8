//! The entities as they are stored. Field names are part of the database format: a new field needs
//! a default, and none is renamed.
//!
//! A removed entity stays, marked as deleted, because job records refer to its ID.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The root account, and the user who administers a new database.
pub(super) const ROOT: &str = "root";
/// The only kind of [`Resource`].
pub(super) const LICENSE: u32 = 1;
/// The flag of a [`Resource`] whose parts are counts.
pub(super) const ABSOLUTE: u32 = 1 << 0;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Declares a stored struct whose fields are omitted while they have their default.
macro_rules! stored {
    ($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub(super) struct $name {
            $(
                $(#[$field_doc])*
                #[serde(skip_serializing_if = "is_default")]
                pub $field: $type,
            )*
        }
    };
}

/// A limit or setting that is one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Count {
    GrpJobs,
    GrpJobsAccrue,
    GrpSubmitJobs,
    GrpWall,
    MaxJobs,
    MaxJobsAccrue,
    MaxSubmitJobs,
    MaxJobsPerAccount,
    MaxJobsAccruePerAccount,
    MaxSubmitJobsPerAccount,
    MaxWall,
    MinPrioThreshold,
    Priority,
    GraceTime,
    PreemptExemptTime,
}

/// A limit with one number per TRES.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PerTres {
    GrpTres,
    GrpTresMins,
    GrpTresRunMins,
    MaxTresPerJob,
    MaxTresPerNode,
    MaxTresPerUser,
    MaxTresPerAccount,
    MaxTresMinsPerJob,
    MaxTresRunMins,
    MaxTresRunMinsPerAccount,
    MinTresPerJob,
}

/// Counts by TRES ID.
pub(super) type TresCounts = BTreeMap<u32, u64>;

stored! {
    /// The limits that an association or QOS sets itself.
    Limits {
        counts: BTreeMap<Count, u32>,
        /// Has no empty values.
        tres: BTreeMap<PerTres, TresCounts>,
    }
}

stored! {
    /// A cluster and its registered controller.
    Cluster {
        deleted: bool,
        id: u16,
        classification: u16,
        control_host: String,
        control_port: u16,
        rpc_version: u16,
        dimensions: u16,
        flags: u32,
        plugin_id_select: u32,
        /// Whether the registered controller is a flurmctld that can join a federation.
        can_federate: bool,
        /// Empty for none.
        federation: String,
        /// Its ID in the federation, from 1.
        fed_id: u32,
        /// `CLUSTER_FED_STATE_*`.
        fed_state: u32,
        features: BTreeSet<String>,
    }
}

stored! {
    /// A federation. Its clusters name it.
    Federation {
        flags: u32,
    }
}

stored! {
    /// Decides whether an entity is still listed after its removal.
    Lifetime {
        /// Unix time at which sacctmgr added it; 0 if unknown, or if it was revived.
        created: i64,
        /// Whether it was removed while it was new and unused. No query lists it then.
        erased: bool,
    }
}

stored! {
    /// An account.
    Account {
        deleted: bool,
        lifetime: Lifetime,
        description: String,
        organization: String,
        users_are_coordinators: bool,
    }
}

/// `AdminLevel`, with the numbers of `slurmdb_admin_level_t`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Level {
    #[default]
    None = 1,
    Operator = 2,
    Administrator = 3,
}

stored! {
    /// A user.
    User {
        deleted: bool,
        lifetime: Lifetime,
        level: Level,
        /// The accounts of which the user was made a coordinator.
        coordinates: BTreeSet<String>,
    }
}

stored! {
    /// The QOS IDs that an association allows: a list, or changes to the parent's list.
    QosAccess {
        /// Empty to inherit; otherwise the other fields are empty.
        list: BTreeSet<u32>,
        added: BTreeSet<u32>,
        removed: BTreeSet<u32>,
        /// The order in which the IDs were given; empty if it is ascending.
        order: Vec<u32>,
    }
}

stored! {
    /// An account on a cluster, or a user in such an account.
    Association {
        deleted: bool,
        lifetime: Lifetime,
        account: String,
        /// Empty for the account itself.
        user: String,
        partition: String,
        /// ID of the parent; 0 for the root.
        parent: u32,
        is_default: bool,
        /// `None` for one share.
        shares: Option<u32>,
        limits: Limits,
        qos: QosAccess,
        default_qos: Option<u32>,
        comment: String,
        users_are_coordinators: bool,
    }
}

stored! {
    /// A quality of service. Factors are in millionths.
    Qos {
        deleted: bool,
        lifetime: Lifetime,
        name: String,
        description: String,
        flags: u32,
        limits: Limits,
        preempts: BTreeSet<u32>,
        preempt_mode: u16,
        usage_factor: Option<u64>,
        usage_threshold: Option<u64>,
        limit_factor: Option<u64>,
    }
}

stored! {
    /// A user's workload characterization key on a cluster.
    WcKey {
        deleted: bool,
        user: String,
        name: String,
        is_default: bool,
    }
}

stored! {
    /// A remote license.
    Resource {
        deleted: bool,
        name: String,
        server: String,
        description: String,
        manager: String,
        kind: u32,
        flags: u32,
        count: u32,
        last_consumed: u32,
        /// Unix time of the last change.
        modified: i64,
        /// Each cluster's part: a percentage, or a count with the `Absolute` flag.
        allowed: BTreeMap<String, u32>,
    }
}

stored! {
    /// A trackable resource.
    Tres {
        kind: String,
        name: String,
    }
}

stored! {
    /// The state of the catalog as a whole.
    Header {
        /// Whether associations.conf is in force.
        mirrors_file: bool,
        copy: super::CopyState,
        /// They are few, and a table for them would change the schema of stores and backups.
        federations: BTreeMap<String, Federation>,
    }
}

impl Tres {
    /// Returns the name in a TRES list, such as `cpu` or `gres/gpu`.
    pub(super) fn full_name(&self) -> String {
        if self.name.is_empty() {
            self.kind.clone()
        } else {
            format!("{}/{}", self.kind, self.name)
        }
    }
}
