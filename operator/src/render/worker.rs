//! Worker pods.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Value, json};

use super::config::{SLURMCTLD_PORT, SLURMD_PORT, SPOOL_DIR};
use super::pod::Template;
use super::{digest, owner};
use crate::api::NodeSetSpec;
use crate::names::{self, Names};

const SHM_DIR: &str = "/dev/shm";
/// The extended resources of the device plugins whose GPUs flurmd can detect.
const GPU_RESOURCES: [&str; 2] = ["nvidia.com/gpu", "amd.com/gpu"];

/// The `Gres` of the GPUs that each pod gets from a device plugin.
fn requested_gpus(spec: &NodeSetSpec) -> Option<String> {
    let limit = GPU_RESOURCES.iter().find_map(|name| spec.pod.resources.limits.get(*name))?;
    let count: i32 = match limit {
        IntOrString::Int(count) => *count,
        IntOrString::String(text) => text.parse().ok()?,
    };
    (count > 0).then(|| format!("gpu:{count}"))
}

/// The pod template of a node set.
#[derive(Clone, Debug)]
pub struct Workers {
    template: Value,
    owner: Value,
    /// Identifies the template. A pod with another digest is outdated.
    pub digest: String,
}

impl Workers {
    /// `cluster_image` applies unless the spec names an image.
    pub fn new(
        names: &Names,
        (name, uid): (&str, &str),
        spec: &NodeSetSpec,
        cluster_image: &str,
        key_secret: &str,
    ) -> Self {
        let features: Vec<&str> =
            [name].into_iter().chain(spec.features.iter().map(String::as_str)).collect();
        let mut node = format!(
            "CPUs={} RealMemory={} Feature={}",
            spec.cpus,
            spec.memory_mib,
            features.join(",")
        );
        if let Some(gres) = spec.gres.clone().or_else(|| requested_gpus(spec)) {
            node += &format!(" Gres={gres}");
        }
        let server = format!("{}:{SLURMCTLD_PORT}", names.host(&names.cluster));
        let command = ["/usr/sbin/flurmd", "-D", "-Z", "--conf-server", &server, "--conf", &node];
        let image = spec.image.as_deref().unwrap_or(cluster_image);
        let mut pod = Template::new(names, "worker", image, &command, &spec.pod);
        pod.add_config(key_secret, Vec::new());
        pod.add_volume("spool", SPOOL_DIR, json!({ "emptyDir": {} }));
        // The runtime's 64 MiB are too few for MPI, NCCL and data loaders.
        if spec.pod.volumes.iter().all(|volume| volume.mount_path.trim_end_matches('/') != SHM_DIR)
        {
            pod.add_volume("shm", SHM_DIR, json!({ "emptyDir": { "medium": "Memory" } }));
        }
        pod.search_workers(names);
        // No liveness probe: jobs may starve the daemon, and a restart would kill them.
        pod.serve(SLURMD_PORT);
        if spec.privileged {
            pod.container()["securityContext"] = json!({ "privileged": true });
        }
        let mut template = pod.0;
        // The end of the container is the end of the pod, which is the evidence for a fence.
        template["spec"]["restartPolicy"] = "Never".into();
        template["spec"]["subdomain"] = names.of("worker").into();
        template["metadata"]["labels"][names::NODE_SET] = name.into();
        let digest = digest(template.to_string());
        Self { template, owner: owner("NodeSet", name, uid), digest }
    }

    /// Adds Linux capabilities to the runtime's. An empty list keeps the digest.
    #[must_use]
    pub fn with_capabilities(mut self, capabilities: &[String]) -> Self {
        if !capabilities.is_empty() {
            let context = &mut self.template["spec"]["containers"][0]["securityContext"];
            context["capabilities"] = json!({ "add": capabilities });
            self.digest = digest(self.template.to_string());
        }
        self
    }

    /// The pod of the node `name`.
    pub fn pod(&self, name: &str) -> Value {
        let mut pod = self.template.clone();
        pod["apiVersion"] = "v1".into();
        pod["kind"] = "Pod".into();
        pod["spec"]["hostname"] = name.into();
        let metadata = &mut pod["metadata"];
        metadata["name"] = name.into();
        metadata["annotations"][names::DIGEST] = self.digest.as_str().into();
        metadata["finalizers"] = json!([names::FENCE]);
        metadata["ownerReferences"] = self.owner.clone();
        pod
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workers(pod: Value) -> Workers {
        let spec = json!({ "cluster": "c", "replicas": 1, "cpus": 1, "memoryMiB": 1, "pod": pod });
        let spec = serde_json::from_value(spec).unwrap();
        let names =
            Names { cluster: "c".into(), namespace: "ns".into(), domain: "cluster.local".into() };
        Workers::new(&names, ("w", "uid"), &spec, "image", "key")
    }

    fn rendered(pod: Value) -> Value {
        workers(pod).pod("w-0")
    }

    #[test]
    fn capabilities_are_granted_in_a_rollout_without_privilege() {
        let plain = workers(json!({}));
        assert_eq!(plain.clone().with_capabilities(&[]).pod("w-0"), plain.pod("w-0"));
        let granted = plain.clone().with_capabilities(&["IPC_LOCK".into()]);
        assert_ne!(granted.digest, plain.digest);
        let context = &granted.pod("w-0")["spec"]["containers"][0]["securityContext"];
        assert_eq!(*context, json!({ "capabilities": { "add": ["IPC_LOCK"] } }));
    }

    #[test]
    fn gpus_of_a_device_plugin_are_registered() {
        let pod = rendered(json!({ "resources": { "limits": { "nvidia.com/gpu": 8 } } }));
        assert!(pod["spec"]["containers"][0].to_string().contains("Feature=w Gres=gpu:8"));
        // A variable of the pod would override the device plugin's.
        assert!(!pod.to_string().contains("NVIDIA_VISIBLE_DEVICES"));
        assert!(!rendered(json!({})).to_string().contains("Gres="));
    }

    #[test]
    fn shared_memory_is_mounted_once() {
        assert!(rendered(json!({})).to_string().contains(r#""medium":"Memory""#));
        let own = rendered(json!({ "volumes": [{ "mountPath": "/dev/shm", "hostPath": "/x" }] }));
        assert_eq!(own.to_string().matches(SHM_DIR).count(), 1);
    }
}
