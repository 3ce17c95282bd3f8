//! Worker pods.

use serde_json::{Value, json};

use super::config::{SLURMCTLD_PORT, SLURMD_PORT, SPOOL_DIR};
use super::pod::Template;
use super::{digest, owner};
use crate::api::NodeSetSpec;
use crate::names::{self, Names};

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
        if let Some(gres) = &spec.gres {
            node += &format!(" Gres={gres}");
        }
        let server = format!("{}:{SLURMCTLD_PORT}", names.host(&names.cluster));
        let command = ["/usr/sbin/flurmd", "-D", "-Z", "--conf-server", &server, "--conf", &node];
        let image = spec.image.as_deref().unwrap_or(cluster_image);
        let mut pod = Template::new(names, "worker", image, &command, &spec.pod);
        pod.add_config(key_secret, Vec::new());
        pod.add_volume("spool", SPOOL_DIR, json!({ "emptyDir": {} }));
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
