//! Reconciles a `FlurmCluster`.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret};
use kube::ResourceExt;
use kube::api::ListParams;
use kube::runtime::controller::Action as Requeue;
use kube::runtime::events::EventType;

use super::report::{self, Outcome};
use super::{Context, Error, key, objects, requeue};
use crate::api::{FlurmCluster, FlurmClusterStatus, VALID};
use crate::flurm::{Flurm, Status};
use crate::names::{self, KEY_FILE, Names, STATE_VOLUME};
use crate::plan::cluster::{self as plan, Action, Observed, Plan};
use crate::render::config::Stored;
use crate::validate::{self, Invalid};

/// One reconciliation.
struct Pass<'a> {
    context: &'a Context,
    cluster: &'a FlurmCluster,
    names: Names,
    secret: Option<Secret>,
    pods: BTreeMap<u32, Pod>,
    /// `None` before the cluster has a key and pods.
    flurm: Option<Flurm>,
}

pub(super) async fn reconcile(
    cached: Arc<FlurmCluster>,
    context: Arc<Context>,
) -> Result<Requeue, Error> {
    let name = cached.name_any();
    // The cached status may lack the revision that the last pass applied.
    let cluster = context.api::<FlurmCluster>().get_opt(&name).await?;
    let Some(cluster) = cluster.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        context.metrics.set(&name, None);
        return Ok(Requeue::await_change());
    };
    let before = cluster.status.clone().unwrap_or_default();
    let mut pass = Pass {
        context: &context,
        cluster: &cluster,
        names: context.names(&name),
        secret: key::get(&context, &cluster).await?,
        pods: BTreeMap::new(),
        flurm: None,
    };
    let (observed, report) = pass.observe(&before).await?;
    let plan =
        plan::plan(&pass.names, &cluster.uid().unwrap_or_default(), &cluster.spec, &observed);

    let mut status = before.clone();
    let valid = pass.validate(&before, &observed, &plan).await?;
    let mut progress = plan.progress.clone();
    if valid.is_ok()
        && let Err(error) = pass.execute(&plan, &mut status).await
    {
        progress = Some(report::failed(&error));
    }
    status.observed_generation = cluster.metadata.generation.unwrap_or(0);
    if report.leader.is_some() {
        status.voters = u32::try_from(observed.health.voters.len()).unwrap_or(u32::MAX);
        status.cluster_version = report.cluster_version;
    }
    let (has_quorum, problems) = (report.leader.is_some(), report.problems.join("; "));
    status.leader = report.leader;
    let ready = (has_quorum, if has_quorum { "Quorum" } else { "NoQuorum" }, problems);
    let outcome = Outcome { valid, ready, progress };
    context.conclude(&cluster, &mut status.conditions, &outcome).await;
    context.save(&cluster, &before, &status).await?;

    let inventory = match pass.flurm.filter(|_| has_quorum) {
        Some(flurm) => flurm.inventory().await.ok(),
        None => None,
    };
    context.metrics.set(&name, inventory.map(|inventory| inventory.partitions));
    Ok(requeue(outcome.valid.is_ok() && outcome.progress.is_some()))
}

fn stored(map: &ConfigMap) -> Option<Stored> {
    let annotations = map.annotations();
    Some(Stored {
        members: annotations.get(names::MEMBERS)?.parse().ok()?,
        revision: annotations.get(names::REVISION)?.parse().ok()?,
        digest: annotations.get(names::DIGEST)?.clone(),
    })
}

fn stateful_set(set: StatefulSet) -> Option<plan::StatefulSet> {
    let digest = set.annotations().get(names::DIGEST)?.clone();
    let status = set.status.filter(|status| status.observed_generation == set.metadata.generation);
    Some(plan::StatefulSet {
        replicas: set.spec?.replicas?.try_into().ok()?,
        digest,
        revision: status.and_then(|status| status.update_revision),
    })
}

fn controller(pod: &Pod) -> plan::Pod {
    plan::Pod {
        revision: pod.labels().get("controller-revision-hash").cloned().unwrap_or_default(),
        is_ready: crate::plan::pod::is_ready(pod),
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
    }
}

/// The image of a Deployment whose only pod is current and available.
fn available_image(deployment: Deployment) -> Option<String> {
    let status = deployment.status?;
    let counts = [status.replicas, status.updated_replicas, status.available_replicas];
    let is_current = status.observed_generation == deployment.metadata.generation;
    let image = deployment.spec?.template.spec?.containers.into_iter().next()?.image;
    image.filter(|_| is_current && counts == [Some(1); 3])
}

impl Pass<'_> {
    async fn observe(&mut self, status: &FlurmClusterStatus) -> Result<(Observed, Status), Error> {
        let (context, names) = (self.context, &self.names);
        let set = names.of("controller");
        let selected = ListParams::default().labels(&names.selector("controller"));
        let pods = context.api::<Pod>().list(&selected).await?.into_iter();
        self.pods =
            pods.filter_map(|pod| Some((names::ordinal(&set, &pod.name_any())?, pod))).collect();
        let claims = context.api::<PersistentVolumeClaim>().list_metadata(&selected).await?;
        let claim_prefix = format!("{STATE_VOLUME}-{set}");
        let config = context.api::<ConfigMap>().get_opt(&names.cluster).await?;
        let accounting = context.api::<Deployment>().get_opt(&names.of("accounting")).await?;
        let mut observed = Observed {
            config: config.as_ref().and_then(stored),
            applied_revision: status.applied_revision,
            image: status.image.clone(),
            stateful_set: context.api::<StatefulSet>().get_opt(&set).await?.and_then(stateful_set),
            pods: self.pods.iter().map(|(ordinal, pod)| (*ordinal, controller(pod))).collect(),
            claims: claims
                .iter()
                .filter_map(|it| names::ordinal(&claim_prefix, &it.name_any()))
                .collect(),
            accounting_image: accounting.and_then(available_image),
            health: plan::Health::default(),
        };
        let key = self.secret.as_ref().and_then(key::bytes);
        let Some((key, set)) = key.zip(observed.stateful_set.as_ref()) else {
            return Ok((observed, Status::default()));
        };
        let flurm = Flurm::connect(&context.settings.flurm, names, set.replicas.max(1), key)?;
        let report = flurm.status().await.unwrap_or_else(|error| {
            let mut report = Status::default();
            report.problems.push(error.to_string());
            report
        });
        observed.health = report.health(names);
        self.flurm = Some(flurm);
        Ok((observed, report))
    }

    async fn validate(
        &self,
        status: &FlurmClusterStatus,
        observed: &Observed,
        plan: &Plan,
    ) -> Result<Result<(), Invalid>, Error> {
        let Self { context, cluster, names, secret, .. } = self;
        // A new key would cut the running pods off from those that start later.
        let can_generate = secret.is_none()
            && cluster.spec.key_secret.is_none()
            && observed.stateful_set.is_none();
        if !can_generate && secret.as_ref().and_then(key::bytes).is_none() {
            let secret = key::name(context, cluster);
            let message = format!("Secret {secret} is missing, or has no entry {KEY_FILE}");
            return Ok(Err(Invalid { reason: "KeyMissing", message }));
        }
        if status.conditions.holds(VALID, cluster.metadata.generation.unwrap_or(0)) {
            return Ok(Ok(()));
        }
        if let Err(invalid) = validate::cluster(&names.cluster, &cluster.spec) {
            return Ok(Err(invalid));
        }
        if let Err(invalid) = Flurm::check(&context.settings.flurm, &plan.config).await? {
            return Ok(Err(invalid));
        }
        objects::dry_run(context, &names.cluster, &plan.manifests).await
    }

    async fn execute(&self, plan: &Plan, status: &mut FlurmClusterStatus) -> Result<(), Error> {
        let Self { context, cluster, names, .. } = self;
        key::provide(context, cluster, self.secret.as_ref()).await?;
        objects::apply(context, &names.cluster, &plan.manifests).await?;
        status.members = plan.config.members;
        status.image.clone_from(&plan.image);
        let (Some(action), Some(flurm)) = (plan.action, &self.flurm) else { return Ok(()) };
        let (reason, note) = match action {
            Action::Reconfigure => {
                flurm.run(&["conf", "apply"]).await?;
                status.applied_revision = plan.config.revision;
                let (revision, members) = (plan.config.revision, plan.config.members);
                ("Reconfigured", format!("applied revision {revision} with {members} controllers"))
            }
            Action::Restart(ordinal) => {
                context.delete_pod(&self.pods[&ordinal]).await?;
                (
                    "ControllerRestarted",
                    format!("deleted outdated pod {}", names.controller(ordinal)),
                )
            }
            Action::Finalize => {
                flurm.run(&["upgrade", "finalize"]).await?;
                ("Finalized", "raised the cluster version".to_owned())
            }
        };
        context.event(*cluster, EventType::Normal, reason, &note).await;
        Ok(())
    }
}
