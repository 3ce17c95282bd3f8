//! Names, labels and annotations of the objects that the operator manages.

/// The operator's field manager, and the value of [`MANAGED_BY`].
pub const OPERATOR: &str = "flurm-operator";
/// Label of every managed object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Label: `controller`, `worker`, `accounting`, `login` or `backup`.
pub const COMPONENT: &str = "app.kubernetes.io/component";
/// Label: the name of the cluster.
pub const CLUSTER: &str = "flurm.dev/cluster";
/// Label: the name of a worker's node set.
pub const NODE_SET: &str = "flurm.dev/node-set";
/// Annotation: a digest of a pod template, or of the configuration files.
pub const DIGEST: &str = "flurm.dev/digest";
/// Annotation of the ConfigMap: the revision of the configuration.
pub const REVISION: &str = "flurm.dev/revision";
/// Annotation of the ConfigMap: the number of controllers in slurm.conf.
pub const MEMBERS: &str = "flurm.dev/members";
/// Finalizer of a worker pod. It keeps the evidence of termination until the node is fenced.
pub const FENCE: &str = "flurm.dev/fence";
/// Finalizer of a node set. It keeps the workers until their jobs have ended.
pub const DRAIN: &str = "flurm.dev/drain";
/// Prefix of the operator's drain reasons. Any other drain is an administrator's.
pub const REASON_PREFIX: &str = "flurm-operator:";
/// The entry of the key Secret.
pub const KEY_FILE: &str = "slurm.key";
/// The claim template of the controllers.
pub const STATE_VOLUME: &str = "state";

/// Identifies a cluster, and names its objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    /// The name of the `FlurmCluster`, of its ConfigMap, and of the Service of ready controllers.
    pub cluster: String,
    /// Its namespace.
    pub namespace: String,
    /// The DNS domain of the Kubernetes cluster.
    pub domain: String,
}

impl Names {
    /// The name of a component's objects.
    pub fn of(&self, component: &str) -> String {
        format!("{}-{component}", self.cluster)
    }

    /// The name of a controller and of its pod.
    pub fn controller(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.of("controller"))
    }

    /// The DNS name of a Service.
    pub fn host(&self, service: &str) -> String {
        format!("{service}.{}.svc.{}", self.namespace, self.domain)
    }

    /// The DNS name of a controller.
    pub fn controller_host(&self, ordinal: u32) -> String {
        format!("{}.{}", self.controller(ordinal), self.host(&self.of("controller")))
    }

    /// The Secret with the cluster's key.
    pub fn key_secret(&self, chosen: Option<&str>) -> String {
        chosen.map_or_else(|| self.of("key"), str::to_owned)
    }

    /// The label selector of a component's pods.
    pub fn selector(&self, component: &str) -> String {
        format!("{CLUSTER}={},{COMPONENT}={component}", self.cluster)
    }
}

/// Returns N if `name` is `PREFIX-N`, with N in its shortest form.
pub fn ordinal(prefix: &str, name: &str) -> Option<u32> {
    let digits = name.strip_prefix(prefix)?.strip_prefix('-')?;
    digits.parse().ok().filter(|ordinal: &u32| ordinal.to_string() == digits)
}

#[cfg(test)]
mod tests {
    use super::ordinal;

    #[test]
    fn names_of_other_sets_have_no_ordinal() {
        assert_eq!(ordinal("gpu", "gpu-12"), Some(12));
        for other in ["gpu-1-2", "gpu-01", "gpu-+1", "gpu12", "gpus-1", "gpu-"] {
            assert_eq!(ordinal("gpu", other), None, "{other}");
        }
    }
}
