//! The `FlurmCluster` resource.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Conditions, PodOptions, one};

/// A FLURM cluster: its controllers, configuration, accounting, backups and login pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema, CustomResource)]
#[kube(
    group = "flurm.dev",
    version = "v1alpha1",
    kind = "FlurmCluster",
    doc = "A FLURM cluster. Its workers are described by NodeSets.",
    namespaced,
    category = "flurm",
    status = "FlurmClusterStatus",
    scale(
        spec_replicas_path = ".spec.controllers.replicas",
        status_replicas_path = ".status.voters"
    ),
    printcolumn = r#"{"name":"Ready","type":"string","jsonPath":".status.conditions[?(@.type==\"Ready\")].status"}"#,
    printcolumn = r#"{"name":"Voters","type":"integer","jsonPath":".status.voters"}"#,
    printcolumn = r#"{"name":"Leader","type":"string","jsonPath":".status.leader"}"#,
    printcolumn = r#"{"name":"Progress","type":"string","jsonPath":".status.conditions[?(@.type==\"Progressing\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.keySecret) ? has(oldSelf.keySecret) && self.keySecret == oldSelf.keySecret : !has(oldSelf.keySecret)",
    "message": "keySecret cannot be changed",
}]))]
pub struct FlurmClusterSpec {
    /// The image of all pods. A change starts a rolling upgrade.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^\S+$"))]
    pub image: String,
    /// Raises the cluster version once every daemon supports a higher one. This cannot be undone.
    #[serde(default)]
    pub finalize_upgrades: bool,
    /// The controllers.
    #[serde(default)]
    pub controllers: Controllers,
    /// A Secret with the key `slurm.key`. By default the operator generates one.
    #[schemars(length(min = 1, max = 253))]
    pub key_secret: Option<String>,
    /// Further lines of slurm.conf. Without a PartitionName line, partition `main` has all nodes.
    #[serde(default)]
    pub slurm_conf: String,
    /// Further lines of flurm.conf.
    #[serde(default)]
    pub flurm_conf: String,
    /// Other files in /etc/slurm by name, such as gres.conf or job_submit.lua.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The accounting storage.
    #[serde(default)]
    pub accounting: Accounting,
    /// Scheduled backups of the replicated state and of embedded accounting.
    pub backup: Option<Backup>,
    /// Pods with Slurm's commands.
    pub login: Option<Login>,
}

/// The controllers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Controllers {
    /// 1, 3, 5 or 7. Members are added and removed one at a time.
    #[schemars(extend("enum" = [1, 3, 5, 7]))]
    pub replicas: u32,
    /// Whether the controllers must or only should run on different Kubernetes nodes.
    pub anti_affinity: AntiAffinity,
    /// Each controller's volume.
    pub storage: Storage,
    /// Settings of the pods.
    pub pod: PodOptions,
}

impl Default for Controllers {
    fn default() -> Self {
        Self {
            replicas: 3,
            anti_affinity: AntiAffinity::Required,
            storage: Storage::default(),
            pod: PodOptions::default(),
        }
    }
}

/// How strictly controllers are kept apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "documented variants would make the schema a oneOf")]
pub enum AntiAffinity {
    Required,
    Preferred,
}

/// A controller's volume, which should be a local disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.size == oldSelf.size && (has(self.storageClassName) ? has(oldSelf.storageClassName) && self.storageClassName == oldSelf.storageClassName : !has(oldSelf.storageClassName))",
    "message": "size and storageClassName cannot be changed; resize the claims instead",
}]))]
pub struct Storage {
    /// Its size, such as 10Gi.
    #[schemars(length(max = 16), regex(pattern = "^[1-9][0-9]*[MGT]i?$"))]
    pub size: String,
    /// Its storage class.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Deletes the volumes and the generated key when the cluster is deleted.
    pub delete_with_cluster: bool,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: "10Gi".to_owned(), storage_class_name: None, delete_with_cluster: false }
    }
}

/// The accounting storage: embedded in the controllers, unless `postgres` is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.postgres) == has(oldSelf.postgres)",
    "message": "a cluster cannot change between embedded and PostgreSQL accounting",
}]))]
pub struct Accounting {
    /// Runs flurmdbd on this database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres: Option<Postgres>,
    /// Further lines of slurmdbd.conf, such as PurgeJobAfter.
    pub slurmdbd_conf: String,
}

/// An existing PostgreSQL database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Postgres {
    /// The server's name or address.
    #[schemars(regex(pattern = "^[A-Za-z0-9_.:-]+$"))]
    pub host: String,
    /// Its port; 5432 by default.
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<u16>,
    /// The database.
    #[schemars(regex(pattern = "^[A-Za-z0-9_.-]+$"))]
    pub database: String,
    /// The role.
    #[schemars(regex(pattern = "^[A-Za-z0-9_.@-]+$"))]
    pub user: String,
    /// Its password.
    pub password_secret: SecretKey,
    /// Settings of the flurmdbd pod.
    #[serde(default)]
    pub pod: PodOptions,
}

/// One entry of a Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretKey {
    /// The Secret.
    pub name: String,
    /// The key in it.
    pub key: String,
}

/// Scheduled runs of `flurm backup`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// A schedule in cron format.
    pub schedule: String,
    /// The PersistentVolumeClaim that receives the files.
    #[schemars(length(min = 1))]
    pub claim_name: String,
    /// How many backups are kept.
    #[serde(default = "seven")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep: u32,
    /// Settings of the pods.
    #[serde(default)]
    pub pod: PodOptions,
}

const fn seven() -> u32 {
    7
}

/// Pods that run sackd, for `kubectl exec`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    /// Their number.
    #[serde(default = "one")]
    #[schemars(range(max = 1000))]
    pub replicas: u32,
    /// Another image, which must be derived from FLURM's.
    #[schemars(regex(pattern = r"^\S+$"))]
    pub image: Option<String>,
    /// Settings of the pods.
    #[serde(default)]
    pub pod: PodOptions,
}

/// The observed state of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct FlurmClusterStatus {
    /// The generation of the spec that was last seen.
    pub observed_generation: i64,
    /// Valid, Ready and Progressing.
    pub conditions: Conditions,
    /// The number of controllers in slurm.conf.
    pub members: u32,
    /// The number of Raft voters.
    pub voters: u32,
    /// The leader's pod.
    pub leader: Option<String>,
    /// The image that all controllers run, and that workers follow.
    pub image: Option<String>,
    /// The cluster version.
    pub cluster_version: u32,
    /// The revision of the configuration that was last applied.
    pub applied_revision: i64,
}
