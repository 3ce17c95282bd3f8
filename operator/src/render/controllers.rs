//! The controllers' objects.

use serde_json::{Value, json};

use super::config::{SLURMCTLD_PORT, STATE_DIR};
use super::pod::{self, Template};
use super::{Cluster, Kind, Manifest, labels, selector, service};
use crate::api::AntiAffinity;
use crate::names::{self, STATE_VOLUME};

const COMPONENT: &str = "controller";

pub(super) fn manifests(cluster: &Cluster<'_>) -> Vec<Manifest> {
    let Cluster { names, config, .. } = cluster;
    let files = json!({
        "metadata": { "annotations": {
            names::DIGEST: config.digest,
            names::REVISION: config.revision.to_string(),
            names::MEMBERS: config.members.to_string(),
        }},
        "data": config.files,
    });
    let budget = json!({ "spec": {
        "maxUnavailable": 1,
        "selector": { "matchLabels": selector(names, COMPONENT) },
    }});
    [
        (Kind::ConfigMap, names.cluster.clone(), files),
        (Kind::Service, names.cluster.clone(), service(names, COMPONENT, SLURMCTLD_PORT, false)),
        // Peers must find each other before any of them is ready.
        (Kind::Service, names.of(COMPONENT), service(names, COMPONENT, SLURMCTLD_PORT, true)),
        (Kind::PodDisruptionBudget, names.of(COMPONENT), budget),
        (Kind::StatefulSet, names.of(COMPONENT), stateful_set(cluster)),
    ]
    .map(|(kind, name, body)| cluster.manifest(kind, name, Some(body)))
    .into()
}

fn stateful_set(cluster: &Cluster<'_>) -> Value {
    let storage = &cluster.spec.controllers.storage;
    let mut claim = json!({
        "metadata": { "name": STATE_VOLUME, "labels": labels(cluster.names) },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": storage.size } },
        },
    });
    if let Some(class) = &storage.storage_class_name {
        claim["spec"]["storageClassName"] = class.as_str().into();
    }
    json!({
        "metadata": { "annotations": { names::DIGEST: cluster.controller_digest() } },
        "spec": {
            "replicas": cluster.replicas,
            "serviceName": cluster.names.of(COMPONENT),
            "selector": { "matchLabels": selector(cluster.names, COMPONENT) },
            // No controller is ready before a quorum runs.
            "podManagementPolicy": "Parallel",
            // The operator chooses the order, with the leader last.
            "updateStrategy": { "type": "OnDelete" },
            "persistentVolumeClaimRetentionPolicy": {
                "whenDeleted": if storage.delete_with_cluster { "Delete" } else { "Retain" },
                // A removed member's log is of no use to a later one.
                "whenScaled": "Delete",
            },
            "volumeClaimTemplates": [claim],
            "template": template(cluster),
        },
    })
}

pub(super) fn template(cluster: &Cluster<'_>) -> Value {
    let Cluster { names, spec, .. } = cluster;
    let command = ["/usr/sbin/flurmctld", "-D"];
    let mut pod = Template::new(names, COMPONENT, &spec.image, &command, &spec.controllers.pod);
    pod.add_config(&cluster.key_secret(), vec![pod::files(cluster), pod::slurmdbd_conf(cluster)]);
    pod.mount(STATE_VOLUME, STATE_DIR);
    pod.restrict();
    pod.serve(SLURMCTLD_PORT);
    pod.watch();
    let term = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": selector(names, COMPONENT) },
    });
    pod.0["spec"]["affinity"]["podAntiAffinity"] = match spec.controllers.anti_affinity {
        AntiAffinity::Required => {
            json!({ "requiredDuringSchedulingIgnoredDuringExecution": [term] })
        }
        AntiAffinity::Preferred => {
            let weighted = json!({ "weight": 100, "podAffinityTerm": term });
            json!({ "preferredDuringSchedulingIgnoredDuringExecution": [weighted] })
        }
    };
    pod.0
}
