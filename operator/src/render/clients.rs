//! Login pods, backups, and the objects that all workers share.

use serde_json::{Value, json};

use super::config::SLURMD_PORT;
use super::pod::{self, Template};
use super::{Cluster, Kind, Manifest, selector, service};
use crate::api::{Backup, Login};

const BACKUP_DIR: &str = "/backup";
/// A backup that hangs must not prevent all later ones.
const BACKUP_SECONDS_MAX: u32 = 4 * 3600;

pub(super) fn manifests(cluster: &Cluster<'_>) -> Vec<Manifest> {
    let Cluster { names, spec, .. } = cluster;
    // An eviction would kill jobs, so none is allowed. `kubectl drain` cordons first, and the
    // operator then deletes each pod once its jobs have ended.
    let budget = json!({ "spec": {
        "minAvailable": i32::MAX,
        "selector": { "matchLabels": selector(names, "worker") },
    }});
    [
        (Kind::Service, "worker", Some(service(names, "worker", SLURMD_PORT, true))),
        (Kind::PodDisruptionBudget, "worker", Some(budget)),
        (Kind::Deployment, "login", spec.login.as_ref().map(|it| login(cluster, it))),
        (Kind::CronJob, "backup", spec.backup.as_ref().map(|it| backup(cluster, it))),
    ]
    .map(|(kind, component, body)| cluster.manifest(kind, names.of(component), body))
    .into()
}

/// It runs as root without an `fsGroup`, so that its users cannot read the key.
fn login(cluster: &Cluster<'_>, login: &Login) -> Value {
    let image = login.image.as_deref().unwrap_or(cluster.rolled_image);
    let command = ["/usr/sbin/sackd", "-D", "-f", "/etc/slurm/slurm.conf"];
    let mut pod = Template::new(cluster.names, "login", image, &command, &login.pod);
    pod.add_config(&cluster.key_secret(), vec![pod::files(cluster)]);
    pod.search_workers(cluster.names);
    pod.container()["readinessProbe"] = json!({
        "exec": { "command": ["test", "-S", "/run/slurm/sack.socket"] },
        "periodSeconds": 5, "timeoutSeconds": 5,
    });
    json!({ "spec": {
        "replicas": login.replicas,
        "selector": { "matchLabels": selector(cluster.names, "login") },
        "template": pod.0,
    }})
}

fn backup(cluster: &Cluster<'_>, backup: &Backup) -> Value {
    let keep = backup.keep.to_string();
    let command = ["/usr/bin/flurm", "backup", "--dir", BACKUP_DIR, "--keep", &keep];
    let mut pod =
        Template::new(cluster.names, "backup", cluster.rolled_image, &command, &backup.pod);
    pod.add_config(&cluster.key_secret(), vec![pod::files(cluster)]);
    let claim = json!({ "persistentVolumeClaim": { "claimName": backup.claim_name } });
    pod.add_volume("backup", BACKUP_DIR, claim);
    pod.restrict();
    pod.0["spec"]["restartPolicy"] = "Never".into();
    json!({ "spec": {
        "schedule": backup.schedule,
        "concurrencyPolicy": "Forbid",
        "jobTemplate": { "spec": {
            "backoffLimit": 3,
            "activeDeadlineSeconds": BACKUP_SECONDS_MAX,
            "template": pod.0,
        }},
    }})
}
