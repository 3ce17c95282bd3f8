//! Settings that every kind of pod has.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings of the pods. A change replaces them in a rollout.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct PodOptions {
    /// Requests and limits of the container.
    pub resources: Resources,
    /// Labels that the Kubernetes node must have.
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the pods tolerate.
    pub tolerations: Vec<Toleration>,
    /// The pods' priority class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// When the image is pulled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<PullPolicy>,
    /// Names of the Secrets for the image's registry.
    pub image_pull_secrets: Vec<String>,
    /// Annotations of the pods.
    pub annotations: BTreeMap<String, String>,
    /// Environment variables of the container.
    pub env: BTreeMap<String, String>,
    /// Further volumes, such as home directories.
    #[schemars(length(max = 64))]
    pub volumes: Vec<Volume>,
}

/// Quantities by resource name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Resources {
    /// Reserved for the container.
    pub requests: BTreeMap<String, IntOrString>,
    /// The most that it may use.
    pub limits: BTreeMap<String, IntOrString>,
}

/// When an image is pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "documented variants would make the schema a oneOf")]
pub enum PullPolicy {
    Always,
    IfNotPresent,
    Never,
}

/// A volume and its mount point. It has exactly one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "[has(self.claimName), has(self.configMap), has(self.secret), has(self.hostPath)].exists_one(x, x)",
    "message": "needs exactly one of claimName, configMap, secret and hostPath",
}]))]
pub struct Volume {
    /// The path in the container.
    #[schemars(regex(pattern = "^/"))]
    pub mount_path: String,
    /// Mounts only this file or directory of the volume.
    pub sub_path: Option<String>,
    /// Mounts it read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Source: a PersistentVolumeClaim.
    pub claim_name: Option<String>,
    /// Source: a ConfigMap.
    pub config_map: Option<String>,
    /// Source: a Secret.
    pub secret: Option<String>,
    /// Source: a path on the Kubernetes node.
    pub host_path: Option<String>,
}
