//! Reconciles a `NodeSet`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::runtime::controller::Action as Requeue;
use kube::runtime::events::EventType;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::report::{self, Outcome};
use super::{Context, Error, ignore_missing, key, requeue};
use crate::api::{FlurmCluster, FullNodeSet, NodeSet, NodeSetStatus, VALID};
use crate::flurm::Flurm;
use crate::names::{self, Names, REASON_PREFIX};
use crate::plan::Progress;
use crate::plan::node_set::{self as plan, Action, Cause, Goal, Nodes, Phase};
use crate::render::worker::Workers;
use crate::validate::{self, Invalid};

/// The number of workers that one pass acts on, which bounds the age of its observation.
const WORKERS_MAX: usize = 100;

/// A cluster that has controllers.
struct Link {
    flurm: Flurm,
    workers: Workers,
}

/// One reconciliation.
struct Pass<'a> {
    context: &'a Context,
    set: &'a FullNodeSet,
    pods: BTreeMap<u32, Pod>,
    link: Option<Link>,
}

pub(super) async fn reconcile(
    cached: Arc<NodeSet>,
    context: Arc<Context>,
) -> Result<Requeue, Error> {
    let name = cached.name_any();
    let Some(set) = context.api::<FullNodeSet>().get_opt(&name).await? else {
        return Ok(Requeue::await_change());
    };
    let is_deleted = set.metadata.deletion_timestamp.is_some();
    if !is_deleted && !set.finalizers().iter().any(|it| it == names::DRAIN) {
        set_finalizer(&context, &set, names::DRAIN, true).await?;
    }
    let before = set.status.clone().unwrap_or_default();
    let cluster = context.api::<FlurmCluster>().get_opt(&set.spec.base.cluster).await?;
    let link = connect(&context, &set, cluster.as_ref()).await?;
    let mut pass = Pass { context: &context, set: &set, pods: BTreeMap::new(), link };
    let valid = pass.validate(&before).await?;
    // The pods are read first, so that a ready pod's node is in the listing.
    let pods = pass.observe_pods().await?;
    let (nodes, outage) = pass.observe_nodes(cluster.is_some()).await;
    let goal = match (is_deleted, &valid) {
        (true, _) => Goal::Delete,
        (false, Err(_)) => Goal::Freeze,
        (false, Ok(())) => Goal::Run {
            replicas: set.spec.base.replicas,
            max_unavailable: set.spec.base.max_unavailable,
        },
    };
    let plan = plan::plan(goal, &pods, &nodes);
    if plan.is_gone {
        set_finalizer(&context, &set, names::DRAIN, false).await?;
        return Ok(Requeue::await_change());
    }
    let failure = pass.execute(&plan.actions).await;

    let count = |is_counted: fn(&plan::Pod) -> bool| {
        u32::try_from(pods.values().filter(|pod| is_counted(pod)).count()).unwrap_or(u32::MAX)
    };
    let mut status = NodeSetStatus {
        observed_generation: set.metadata.generation.unwrap_or(0),
        conditions: before.conditions.clone(),
        replicas: count(|_| true),
        ready_replicas: count(|pod| pod.phase == Phase::Ready && !pod.is_terminating),
        updated_replicas: count(|pod| pod.is_current),
        selector: format!("{}={name}", names::NODE_SET),
    };
    let (ready, wanted) = (status.ready_replicas, set.spec.base.replicas);
    let reason = if ready >= wanted { "WorkersReady" } else { "WorkersMissing" };
    let ready = (ready >= wanted, reason, format!("{ready} of {wanted} workers are ready"));
    let progress = failure.as_ref().map(report::failed).or_else(|| plan.progress(&name)).or(outage);
    let outcome = Outcome { valid, ready, progress };
    context.conclude(&set, &mut status.conditions, &outcome).await;
    context.save(&set, &before, &status).await?;
    Ok(requeue(outcome.progress.is_some() || !plan.actions.is_empty()))
}

/// Uses the cluster's status and immutable fields only, so an invalid spec there has no effect here.
async fn connect(
    context: &Context,
    set: &FullNodeSet,
    cluster: Option<&FlurmCluster>,
) -> Result<Option<Link>, Error> {
    let Some((cluster, status)) = cluster.and_then(|it| Some((it, it.status.as_ref()?))) else {
        return Ok(None);
    };
    let secret = key::get(context, cluster).await?;
    let Some((key, image)) = secret.as_ref().and_then(key::bytes).zip(status.image.as_ref()) else {
        return Ok(None);
    };
    let names = context.names(&set.spec.base.cluster);
    Ok(Some(Link {
        flurm: Flurm::connect(&context.settings.flurm, &names, status.members.max(1), key)?,
        workers: workers(&names, set, image, &key::name(context, cluster)),
    }))
}

fn workers(names: &Names, set: &FullNodeSet, image: &str, key_secret: &str) -> Workers {
    let (name, uid) = (set.name_any(), set.uid().unwrap_or_default());
    Workers::new(names, (&name, &uid), &set.spec.base, image, key_secret)
        .with_capabilities(&set.spec.capabilities)
}

/// Adds or removes a finalizer. It fails if the object has changed since it was read.
async fn set_finalizer<K>(context: &Context, object: &K, name: &str, has: bool) -> Result<(), Error>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + DeserializeOwned
        + Debug,
{
    let others = object.finalizers().iter().map(String::as_str).filter(|it| *it != name);
    let finalizers: Vec<&str> = others.chain(has.then_some(name)).collect();
    let metadata =
        json!({ "resourceVersion": object.resource_version(), "finalizers": finalizers });
    let (api, patch) = (context.api::<K>(), Patch::Merge(json!({ "metadata": metadata })));
    ignore_missing(api.patch(&object.name_any(), &PatchParams::default(), &patch).await)
}

impl Pass<'_> {
    async fn validate(&self, status: &NodeSetStatus) -> Result<Result<(), Invalid>, Error> {
        let Self { context, set, link, .. } = self;
        let name = set.name_any();
        if let Err(invalid) = validate::node_set(&name, &set.spec.base) {
            return Ok(Err(invalid));
        }
        if status.conditions.holds(VALID, set.metadata.generation.unwrap_or(0)) {
            return Ok(Ok(()));
        }
        // The cluster need not exist yet; its image and key do not affect the result.
        let names = context.names(&set.spec.base.cluster);
        let stand_in = || workers(&names, set, "flurm", "key");
        let workers = link.as_ref().map_or_else(stand_in, |link| link.workers.clone());
        let pod = serde_json::from_value(workers.pod(&format!("{name}-dry-run")));
        let pod: Pod = match pod {
            Ok(pod) => pod,
            Err(error) => {
                return Ok(Err(Invalid { reason: "Rejected", message: error.to_string() }));
            }
        };
        let params = PostParams { dry_run: true, ..PostParams::default() };
        match context.api::<Pod>().create(&params, &pod).await {
            // A full quota must not prevent scale-in.
            Err(kube::Error::Api(status)) if status.message.contains("exceeded quota") => {
                Ok(Ok(()))
            }
            result => report::admitted(result),
        }
    }

    async fn observe_pods(&mut self) -> Result<BTreeMap<u32, plan::Pod>, Error> {
        let (context, name) = (self.context, self.set.name_any());
        let selected = ListParams::default().labels(&format!("{}={name}", names::NODE_SET));
        let pods = context.api::<Pod>().list(&selected).await?.into_iter();
        self.pods =
            pods.filter_map(|pod| Some((names::ordinal(&name, &pod.name_any())?, pod))).collect();
        let digest = self.link.as_ref().map_or("", |link| &link.workers.digest);
        let now = Timestamp::now();
        let describe = |(ordinal, pod): (&u32, &Pod)| {
            let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
            let node = node.and_then(|node| context.nodes.get(&ObjectRef::new(node)));
            (*ordinal, crate::plan::pod::worker(pod, node.as_deref(), digest, now))
        };
        Ok(self.pods.iter().map(describe).collect())
    }

    /// Lists the nodes, or says why that is impossible.
    async fn observe_nodes(&self, has_cluster: bool) -> (Nodes, Option<Progress>) {
        let cluster = &self.set.spec.base.cluster;
        let (nodes, message) = match &self.link {
            None if has_cluster => (Nodes::Unknown, format!("FlurmCluster {cluster} is not ready")),
            None => (Nodes::NoCluster, format!("FlurmCluster {cluster} does not exist")),
            Some(link) => match link.flurm.inventory().await {
                Ok(it) => return (Nodes::Listed(it.nodes_of(&self.set.name_any())), None),
                Err(error) => (Nodes::Unknown, error.to_string()),
            },
        };
        (nodes, Some(Progress { reason: "WaitingForCluster", message }))
    }

    /// Returns the first failure. It stops only the actions of its own worker.
    async fn execute(&self, actions: &[(u32, Action)]) -> Option<Error> {
        let (mut done, mut failures) = (BTreeSet::new(), BTreeMap::new());
        for (ordinal, action) in actions {
            if done.len() >= WORKERS_MAX && !done.contains(ordinal) {
                break;
            }
            if failures.contains_key(ordinal) {
                continue;
            }
            if let Err(error) = self.act(*ordinal, *action).await {
                failures.insert(*ordinal, error);
            } else {
                done.insert(*ordinal);
            }
        }
        failures.into_values().next()
    }

    async fn act(&self, ordinal: u32, action: Action) -> Result<(), Error> {
        let (context, name) = (self.context, format!("{}-{ordinal}", self.set.name_any()));
        let (reason, note) = match (action, &self.link) {
            (Action::Stop, _) => {
                context.delete_pod(&self.pods[&ordinal]).await?;
                ("Stopping", format!("deleted pod {name}"))
            }
            (Action::Release, _) => return self.release(&self.pods[&ordinal]).await,
            (_, None) => unreachable!("other actions are planned only after a listing"),
            (Action::Create, Some(Link { workers, .. })) => {
                let pod: Pod = serde_json::from_value(workers.pod(&name))?;
                context.api::<Pod>().create(&PostParams::default(), &pod).await?;
                ("Created", format!("created pod {name}"))
            }
            (Action::Drain(cause), Some(Link { flurm, .. })) => {
                let text = format!("{REASON_PREFIX} {}", describe(cause));
                let options = ["--reason", &text, "--keep-other", REASON_PREFIX];
                flurm.run(&[&["node", "drain", &name][..], &options].concat()).await?;
                ("Draining", format!("drained {name}: {}", describe(cause)))
            }
            (Action::Resume, Some(Link { flurm, .. })) => {
                flurm.run(&["node", "resume", &name, "--only-reason", REASON_PREFIX]).await?;
                ("Resumed", format!("resumed {name}"))
            }
            (Action::Fence, Some(Link { flurm, .. })) => {
                flurm.run(&["node", "fence", &name]).await?;
                ("Fenced", format!("fenced {name}: {}", describe_end(&self.pods[&ordinal])))
            }
            (Action::Remove, Some(Link { flurm, .. })) => {
                flurm.run(&["node", "delete", &name, "--only-reason", REASON_PREFIX]).await?;
                ("Removed", format!("deleted node {name}"))
            }
        };
        context.event(self.set, EventType::Normal, reason, &note).await;
        Ok(())
    }

    /// The finalizer goes first, while the observed version is current. If the operator dies in
    /// between, the next pass finds the same terminated pod.
    async fn release(&self, pod: &Pod) -> Result<(), Error> {
        set_finalizer(self.context, pod, names::FENCE, false).await?;
        self.context.delete_pod(pod).await
    }
}

const fn describe(cause: Cause) -> &'static str {
    match cause {
        Cause::ScaleIn => "scale-in",
        Cause::Cordon => "Kubernetes node cordoned",
        Cause::Update => "rollout",
        Cause::Deleted => "pod deleted",
    }
}

/// Keeps the cause of a failure, since the pod and its log are about to be deleted.
fn describe_end(pod: &Pod) -> String {
    let status = pod.status.as_ref();
    let mut containers = status.into_iter().flat_map(|it| it.container_statuses.iter().flatten());
    match containers.find_map(|container| container.state.as_ref()?.terminated.as_ref()) {
        Some(end) => {
            let last_line = end.message.as_deref().and_then(|log| log.lines().last());
            let detail = last_line.or(end.reason.as_deref()).unwrap_or_default();
            format!("its pod exited with {} ({detail})", end.exit_code)
        }
        None => status.and_then(|it| it.message.clone()).unwrap_or("its pod has stopped".into()),
    }
}
