//! The Kubernetes objects and configuration files of a cluster and its workers.

mod accounting;
mod clients;
pub mod config;
mod controllers;
mod pod;
pub mod worker;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use self::config::Config;
use crate::api::FlurmClusterSpec;
use crate::names::{self, Names};

/// The kinds of objects that a cluster owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "Kubernetes' own kinds")]
pub enum Kind {
    ConfigMap,
    Service,
    StatefulSet,
    Deployment,
    PodDisruptionBudget,
    CronJob,
}

impl Kind {
    /// Its API group, which has version `v1` for all of them.
    pub const fn group(self) -> &'static str {
        match self {
            Self::ConfigMap | Self::Service => "",
            Self::StatefulSet | Self::Deployment => "apps",
            Self::PodDisruptionBudget => "policy",
            Self::CronJob => "batch",
        }
    }
}

/// One object that a cluster has, or must not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// The object for server-side apply, or `None` if the spec does not ask for it.
    pub object: Option<Value>,
}

/// Everything that a cluster's objects depend on.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    /// Its names.
    pub names: &'a Names,
    /// The UID of the `FlurmCluster`.
    pub uid: &'a str,
    /// Its spec.
    pub spec: &'a FlurmClusterSpec,
    /// Its files.
    pub config: &'a Config,
    /// The number of controller pods.
    pub replicas: u32,
    /// The image that the controllers run, which clients must not be ahead of.
    pub rolled_image: &'a str,
}

impl Cluster<'_> {
    /// The objects in the order in which they are applied: files before the pods that read them.
    pub fn manifests(&self) -> Vec<Manifest> {
        let mut manifests = accounting::manifests(self);
        manifests.extend(controllers::manifests(self));
        manifests.extend(clients::manifests(self));
        manifests
    }

    /// The digest of the controllers' pod template.
    pub fn controller_digest(&self) -> String {
        digest(controllers::template(self).to_string())
    }

    fn manifest(&self, kind: Kind, name: String, body: Option<Value>) -> Manifest {
        let object = body.map(|mut object| {
            object["apiVersion"] = format!("{}/v1", kind.group()).trim_start_matches('/').into();
            object["kind"] = format!("{kind:?}").into();
            let metadata = &mut object["metadata"];
            metadata["name"] = name.as_str().into();
            metadata["labels"] = labels(self.names);
            metadata["ownerReferences"] = owner("FlurmCluster", &self.names.cluster, self.uid);
            object
        });
        Manifest { kind, name, object }
    }

    fn key_secret(&self) -> String {
        self.names.key_secret(self.spec.key_secret.as_deref())
    }
}

/// The labels of every object of a cluster.
pub fn labels(names: &Names) -> Value {
    json!({ names::MANAGED_BY: names::OPERATOR, names::CLUSTER: names.cluster })
}

/// The `ownerReferences` of an object that one of the custom resources controls.
pub fn owner(kind: &str, name: &str, uid: &str) -> Value {
    json!([{
        "apiVersion": "flurm.dev/v1alpha1", "kind": kind, "name": name, "uid": uid,
        "controller": true,
    }])
}

/// SHA-256 in hexadecimal.
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn selector(names: &Names, component: &str) -> Value {
    json!({ names::CLUSTER: names.cluster, names::COMPONENT: component })
}

/// A headless Service. Daemons address each other directly, so no proxy is involved.
fn service(names: &Names, component: &str, port: u16, includes_unready: bool) -> Value {
    json!({ "spec": {
        "clusterIP": "None",
        "selector": selector(names, component),
        "publishNotReadyAddresses": includes_unready,
        "ports": [{ "name": "slurm", "port": port, "protocol": "TCP" }],
    }})
}
