//! The `NodeSet` resource.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Conditions, PodOptions, one};

/// Identical workers. Each is a pod and a dynamic node named NAME-0, NAME-1 and so on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema, CustomResource)]
#[kube(
    group = "flurm.dev",
    version = "v1alpha1",
    kind = "NodeSet",
    doc = "Workers of a FlurmCluster.",
    namespaced,
    category = "flurm",
    status = "NodeSetStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn = r#"{"name":"Desired","type":"integer","jsonPath":".spec.replicas"}"#,
    printcolumn = r#"{"name":"Ready","type":"integer","jsonPath":".status.readyReplicas"}"#,
    printcolumn = r#"{"name":"Updated","type":"integer","jsonPath":".status.updatedReplicas"}"#,
    printcolumn = r#"{"name":"Progress","type":"string","jsonPath":".status.conditions[?(@.type==\"Progressing\")].reason"}"#,
    printcolumn = r#"{"name":"Age","type":"date","jsonPath":".metadata.creationTimestamp"}"#
)]
#[serde(rename_all = "camelCase")]
pub struct NodeSetSpec {
    /// The FlurmCluster, in the same namespace.
    #[schemars(length(min = 1, max = 40), extend("x-kubernetes-validations" = [{
        "rule": "self == oldSelf",
        "message": "cluster cannot be changed",
    }]))]
    pub cluster: String,
    /// The number of workers. Scale-in removes the highest ordinals once their jobs have ended.
    #[serde(default = "one")]
    #[schemars(range(max = 10_000))]
    pub replicas: u32,
    /// How many workers a rollout may take out of service at a time.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 10_000))]
    pub max_unavailable: u32,
    /// Another image, which must be derived from FLURM's. By default that of the controllers.
    #[schemars(regex(pattern = r"^\S+$"))]
    pub image: Option<String>,
    /// The CPUs that each worker offers to jobs.
    #[schemars(range(min = 1, max = 65_533))]
    pub cpus: u32,
    /// The memory that each worker offers to jobs.
    #[serde(rename = "memoryMiB")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub memory_mib: u32,
    /// Its generic resources, such as gpu:8.
    #[schemars(regex(pattern = "^[A-Za-z0-9_.:,-]+$"))]
    pub gres: Option<String>,
    /// Its features, in addition to the name of the NodeSet.
    #[serde(default)]
    #[schemars(inner(regex(pattern = "^[A-Za-z0-9_.-]+$")))]
    pub features: Vec<String>,
    /// Runs the workers in privileged containers, which cgroup limits for jobs need.
    #[serde(default)]
    pub privileged: bool,
    /// Settings of the pods.
    #[serde(default)]
    pub pod: PodOptions,
}

/// The observed state of a node set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSetStatus {
    /// The generation of the spec that was last seen.
    pub observed_generation: i64,
    /// Valid, Ready and Progressing.
    pub conditions: Conditions,
    /// The number of pods.
    pub replicas: u32,
    /// Those that have registered.
    pub ready_replicas: u32,
    /// Those that match the spec.
    pub updated_replicas: u32,
    /// The label selector of the pods.
    pub selector: String,
}
