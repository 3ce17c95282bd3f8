//! Parts that the pod templates share.

use serde_json::{Value, json};

use super::{Cluster, labels};
use crate::api::{PodOptions, Volume};
use crate::names::{self, KEY_FILE, Names};

/// The uid and gid of `slurm` in the image.
const SLURM_ID: u32 = 64030;

/// A pod with one container.
pub(super) struct Template(pub(super) Value);

impl Template {
    /// Runs `command` under an init process, which reaps the orphans of jobs and scripts.
    pub(super) fn new(
        names: &Names,
        component: &str,
        image: &str,
        command: &[&str],
        options: &PodOptions,
    ) -> Self {
        let mut labels = labels(names);
        labels[names::COMPONENT] = component.into();
        let env = options.env.iter().map(|(name, value)| json!({ "name": name, "value": value }));
        let secrets = options.image_pull_secrets.iter().map(|name| json!({ "name": name }));
        let mut template = Self(json!({
            "metadata": { "labels": labels, "annotations": options.annotations },
            "spec": {
                "automountServiceAccountToken": false,
                // A Service named slurm would otherwise define SLURM_* variables.
                "enableServiceLinks": false,
                "nodeSelector": options.node_selector,
                "tolerations": options.tolerations,
                "imagePullSecrets": secrets.collect::<Vec<_>>(),
                "volumes": [],
                "containers": [{
                    "name": component,
                    "image": image,
                    "command": (["/usr/bin/tini", "--"].iter().chain(command).collect::<Vec<_>>()),
                    "env": env.collect::<Vec<_>>(),
                    "resources": options.resources,
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                    "volumeMounts": [],
                }],
            },
        }));
        if let Some(class) = &options.priority_class_name {
            template.0["spec"]["priorityClassName"] = class.as_str().into();
        }
        if let Some(policy) = options.image_pull_policy {
            template.container()["imagePullPolicy"] = json!(policy);
        }
        for (index, volume) in options.volumes.iter().enumerate() {
            template.add_extra_volume(&format!("extra-{index}"), volume);
        }
        template
    }

    pub(super) fn container(&mut self) -> &mut Value {
        &mut self.0["spec"]["containers"][0]
    }

    pub(super) fn mount(&mut self, name: &str, path: &str) {
        push(&mut self.container()["volumeMounts"], json!({ "name": name, "mountPath": path }));
    }

    pub(super) fn add_volume(&mut self, name: &str, path: &str, mut source: Value) {
        source["name"] = name.into();
        push(&mut self.0["spec"]["volumes"], source);
        self.mount(name, path);
    }

    fn add_extra_volume(&mut self, name: &str, volume: &Volume) {
        let mut source = match volume {
            Volume { claim_name: Some(claim), .. } => {
                json!({ "persistentVolumeClaim": { "claimName": claim } })
            }
            Volume { config_map: Some(name), .. } => json!({ "configMap": { "name": name } }),
            Volume { secret: Some(name), .. } => {
                json!({ "secret": { "secretName": name, "defaultMode": 0o440 } })
            }
            Volume { host_path, .. } => json!({ "hostPath": { "path": host_path } }),
        };
        source["name"] = name.into();
        push(&mut self.0["spec"]["volumes"], source);
        let mut mount =
            json!({ "name": name, "mountPath": volume.mount_path, "readOnly": volume.read_only });
        if let Some(path) = &volume.sub_path {
            mount["subPath"] = path.as_str().into();
        }
        push(&mut self.container()["volumeMounts"], mount);
    }

    /// Mounts the key and `sources` at /etc/slurm. Files are executable, since some are scripts.
    pub(super) fn add_config(&mut self, key_secret: &str, mut sources: Vec<Value>) {
        let key = json!({ "key": KEY_FILE, "path": KEY_FILE, "mode": 0o400 });
        sources.push(json!({ "secret": { "name": key_secret, "items": [key] } }));
        let volume = json!({ "projected": { "defaultMode": 0o555, "sources": sources } });
        self.add_volume("config", "/etc/slurm", volume);
    }

    /// Runs as SlurmUser within the `restricted` Pod Security Standard.
    pub(super) fn restrict(&mut self) {
        self.0["spec"]["securityContext"] = json!({
            "runAsNonRoot": true, "runAsUser": SLURM_ID, "runAsGroup": SLURM_ID,
            "fsGroup": SLURM_ID, "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": { "type": "RuntimeDefault" },
        });
        self.container()["securityContext"] = json!({
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        });
        self.add_volume("run", "/run", json!({ "emptyDir": { "medium": "Memory" } }));
        self.add_volume("tmp", "/tmp", json!({ "emptyDir": {} }));
    }

    /// Declares the daemon's port, and its readiness probe.
    pub(super) fn serve(&mut self, port: u16) {
        let container = self.container();
        container["ports"] = json!([{ "name": "slurm", "containerPort": port, "protocol": "TCP" }]);
        container["readinessProbe"] = probe("/readyz", 2, 3);
    }

    /// Restarts a daemon that hangs. Loading its state may take an hour.
    pub(super) fn watch(&mut self) {
        self.container()["startupProbe"] = probe("/livez", 1, 3600);
        self.container()["livenessProbe"] = probe("/livez", 5, 3);
    }

    /// Lets the pod resolve workers by their node names, as MPI launchers do.
    pub(super) fn search_workers(&mut self, names: &Names) {
        self.0["spec"]["dnsConfig"] = json!({ "searches": [names.host(&names.of("worker"))] });
    }
}

/// The source of slurm.conf and the other files.
pub(super) fn files(cluster: &Cluster<'_>) -> Value {
    json!({ "configMap": { "name": cluster.names.cluster } })
}

/// The source of slurmdbd.conf.
pub(super) fn slurmdbd_conf(cluster: &Cluster<'_>) -> Value {
    let item = json!({ "key": "slurmdbd.conf", "path": "slurmdbd.conf", "mode": 0o640 });
    json!({ "configMap": { "name": cluster.names.of("accounting"), "items": [item] } })
}

/// The daemons answer within 6 s, also without a quorum.
fn probe(path: &str, period_seconds: u32, failures: u32) -> Value {
    json!({
        "httpGet": { "path": path, "port": "slurm" },
        "periodSeconds": period_seconds, "timeoutSeconds": 6, "failureThreshold": failures,
    })
}

fn push(list: &mut Value, item: Value) {
    list.as_array_mut().expect("the template has this list").push(item);
}
