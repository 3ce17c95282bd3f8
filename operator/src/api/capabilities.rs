//! The `capabilities` of a `NodeSet`.
//!
//! Callers build [`NodeSetSpec`] as a literal, so it gains no field. [`FullNodeSet`] is the same
//! resource with the later fields, and supplies its schema.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{NodeSetSpec, NodeSetStatus};

/// The names of capabilities(7), without `CAP_`. Container runtimes ignore any other name.
const CAPABILITIES: &str = "AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF \
    CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL \
    LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST \
    NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE \
    SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM";

/// Identical workers. Each is a pod and a dynamic node named NAME-0, NAME-1 and so on.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema, CustomResource)]
#[kube(
    group = "flurm.dev",
    version = "v1alpha1",
    kind = "NodeSet",
    root = "FullNodeSet",
    doc = "Workers of a FlurmCluster.",
    namespaced,
    status = "NodeSetStatus"
)]
pub(crate) struct FullNodeSetSpec {
    #[serde(flatten)]
    pub(crate) base: NodeSetSpec,
    /// Linux capabilities that the workers get in addition to the runtime's, such as IPC_LOCK.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("items" = {
        "type": "string",
        "enum": CAPABILITIES.split(' ').collect::<Vec<_>>(),
    }))]
    pub(crate) capabilities: Vec<String>,
}

#[cfg(test)]
mod tests {
    use kube::{CustomResourceExt, Resource};
    use serde_json::{Value, json};

    use super::*;
    use crate::api::NodeSet;

    const FIELDS: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";

    #[test]
    fn the_schema_admits_only_single_capabilities() {
        let crd = json!(FullNodeSet::crd());
        let names = crd.pointer(FIELDS).unwrap()["capabilities"]["items"]["enum"].as_array();
        let admits = |name: &str| names.unwrap().contains(&name.into());
        // linux/capability.h: CAP_LAST_CAP is 40.
        assert_eq!(names.unwrap().len(), 41);
        assert!(admits("IPC_LOCK"));
        assert!(!["ALL", "CAP_IPC_LOCK", "ipc_lock", ""].into_iter().any(admits));
    }

    #[test]
    fn the_released_resource_is_otherwise_unchanged() {
        let (mut full, released) = (json!(FullNodeSet::crd()), json!(NodeSet::crd()));
        let fields = full.pointer_mut(FIELDS).and_then(Value::as_object_mut).unwrap();
        fields.remove("capabilities").unwrap();
        let schema = |crd: &Value| crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone();
        assert_eq!(schema(&full)["properties"], schema(&released)["properties"]);
        assert_eq!(FullNodeSet::url_path(&(), Some("ns")), NodeSet::url_path(&(), Some("ns")));
    }

    #[test]
    fn capabilities_are_optional() {
        let limits = json!({ "resources": { "limits": { "cpu": 1, "memory": "1Gi" } } });
        let mut spec = json!({ "cluster": "c", "cpus": 1, "memoryMiB": 1, "pod": limits });
        let read = |spec: &Value| FullNodeSetSpec::deserialize(spec).unwrap();
        assert_eq!(read(&spec).base, NodeSetSpec::deserialize(&spec).unwrap());
        assert!(read(&spec).capabilities.is_empty());
        spec["capabilities"] = json!(["IPC_LOCK"]);
        assert_eq!(read(&spec).capabilities, ["IPC_LOCK"]);
    }
}
