//! slurmdbd.conf, and flurmdbd for PostgreSQL.

use serde_json::{Value, json};

use super::config::{PASSWORD_DIR, SLURMDBD_PORT};
use super::pod::{self, Template};
use super::{Cluster, Kind, Manifest, digest, selector, service};
use crate::api::Postgres;
use crate::names;

const COMPONENT: &str = "accounting";

pub(super) fn manifests(cluster: &Cluster<'_>) -> Vec<Manifest> {
    let postgres = cluster.spec.accounting.postgres.as_ref();
    [
        (
            Kind::ConfigMap,
            Some(json!({ "data": { "slurmdbd.conf": cluster.config.slurmdbd_conf } })),
        ),
        (Kind::Service, postgres.map(|_| service(cluster.names, COMPONENT, SLURMDBD_PORT, false))),
        (Kind::Deployment, postgres.map(|postgres| deployment(cluster, postgres))),
    ]
    .map(|(kind, body)| cluster.manifest(kind, cluster.names.of(COMPONENT), body))
    .into()
}

/// Instances may overlap during a rollout: an advisory lock serializes their writes.
fn deployment(cluster: &Cluster<'_>, postgres: &Postgres) -> Value {
    let Cluster { names, spec, config, .. } = cluster;
    let command = ["/usr/sbin/flurmdbd", "-D"];
    let mut pod = Template::new(names, COMPONENT, &spec.image, &command, &postgres.pod);
    pod.add_config(&cluster.key_secret(), vec![pod::slurmdbd_conf(cluster)]);
    let item = json!({ "key": postgres.password_secret.key, "path": "password", "mode": 0o400 });
    let secret = json!({ "secretName": postgres.password_secret.name, "items": [item] });
    pod.add_volume("password", PASSWORD_DIR, json!({ "secret": secret }));
    pod.restrict();
    pod.serve(SLURMDBD_PORT);
    pod.watch();
    // The storage keys take effect only at a restart.
    pod.0["metadata"]["annotations"][names::DIGEST] = digest(&config.slurmdbd_conf).into();
    json!({ "spec": {
        "replicas": 1,
        "selector": { "matchLabels": selector(names, COMPONENT) },
        "template": pod.0,
    }})
}
