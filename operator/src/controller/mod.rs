//! The control loops: they observe, call [`crate::plan`], and execute the result.
//!
//! Watches only trigger a reconciliation. It reads pods and workloads from the API server, because
//! a plan must never see a pod that an earlier one has already replaced.

mod cluster;
mod key;
mod node_set;
mod objects;
mod report;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, Preconditions};
use kube::runtime::controller::{self, Action, Controller};
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource, ResourceExt};

use crate::api::{FlurmCluster, NodeSet};
use crate::metrics::Metrics;
use crate::names::{self, Names};

/// The time until the next reconciliation of a resource that has not reached its spec. Nothing
/// notifies the operator of jobs and elections.
const POLL_BUSY: Duration = Duration::from_secs(2);
/// The same for one that has. It bounds the age of the metrics and the reaction to a cordon.
const POLL_IDLE: Duration = Duration::from_secs(5);
const DEBOUNCE: Duration = Duration::from_millis(250);
/// The number of resources of each kind that are reconciled at a time.
const CONCURRENCY: u16 = 8;

/// The operator's options.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The namespace that it manages.
    pub namespace: String,
    /// The DNS domain of the Kubernetes cluster.
    pub domain: String,
    /// The path of the `flurm` command.
    pub flurm: PathBuf,
    /// This instance's name.
    pub identity: String,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{}", api_message(.0))]
    Api(#[from] kube::Error),
    #[error(transparent)]
    Flurm(#[from] crate::flurm::Error),
    #[error("could not generate a key: {0}")]
    Random(#[from] std::io::Error),
    #[error("invalid manifest: {0}")]
    Manifest(#[from] serde_json::Error),
}

fn api_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}

struct Context {
    client: Client,
    settings: Settings,
    nodes: Store<Node>,
    events: Recorder,
    metrics: Metrics,
}

impl Context {
    fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.settings.namespace)
    }

    fn names(&self, cluster: &str) -> Names {
        let Settings { namespace, domain, .. } = self.settings.clone();
        Names { cluster: cluster.to_owned(), namespace, domain }
    }

    /// Deletes this very pod, and never a successor of the same name.
    async fn delete_pod(&self, pod: &Pod) -> Result<(), Error> {
        let preconditions = Preconditions { uid: pod.uid(), resource_version: None };
        let params = DeleteParams::default().preconditions(preconditions);
        ignore_missing(self.api::<Pod>().delete(&pod.name_any(), &params).await)
    }
}

fn ignore_missing<T>(result: kube::Result<T>) -> Result<(), Error> {
    match result {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        result => Ok(result.map(drop)?),
    }
}

fn requeue(is_progressing: bool) -> Action {
    Action::requeue(if is_progressing { POLL_BUSY } else { POLL_IDLE })
}

fn retry<K: Resource>(resource: Arc<K>, error: &Error, _: Arc<Context>) -> Action {
    tracing::warn!(name = resource.name_any(), error = ?error.to_string(), "reconciliation failed");
    requeue(true)
}

/// Reconciles the resources of one namespace. Returns only if a watch ends.
pub async fn run(client: Client, settings: Settings, metrics: Metrics) {
    let (nodes, writer) = reflector::store();
    let node_events = watcher(Api::<Node>::all(client.clone()), watcher::Config::default())
        .default_backoff()
        .modify(|node: &mut Node| (node.status, node.metadata.managed_fields) = (None, None))
        .reflect(writer)
        .for_each(async |event| {
            if let Err(error) = event {
                tracing::warn!("could not watch the Kubernetes nodes: {error}");
            }
        });
    let reporter =
        Reporter { controller: names::OPERATOR.into(), instance: Some(settings.identity.clone()) };
    let events = Recorder::new(client.clone(), reporter);
    let context = Arc::new(Context { client, settings, nodes, events, metrics });

    let config = controller::Config::default().debounce(DEBOUNCE).concurrency(CONCURRENCY);
    let all = watcher::Config::default;
    let managed = || all().labels(&format!("{}={}", names::MANAGED_BY, names::OPERATOR));
    let clusters = Controller::new(context.api::<FlurmCluster>(), all())
        .owns(context.api::<StatefulSet>(), managed())
        .with_config(config.clone())
        .run(cluster::reconcile, retry, Arc::clone(&context))
        .for_each(async |result| match result {
            Err(controller::Error::ObjectNotFound(cluster)) => {
                context.metrics.set(&cluster.name, None);
            }
            Err(controller::Error::QueueError(error)) => tracing::warn!("watch failed: {error}"),
            _ => {}
        });
    let node_sets = Controller::new(context.api::<NodeSet>(), all())
        .owns(context.api::<Pod>(), managed())
        .with_config(config)
        .run(node_set::reconcile, retry, Arc::clone(&context))
        .for_each(async |result| {
            if let Err(controller::Error::QueueError(error)) = result {
                tracing::warn!("watch failed: {error}");
            }
        });
    let node_sets = async {
        // Without the nodes, a cordoned worker would be resumed.
        if context.nodes.wait_until_ready().await.is_ok() {
            node_sets.await;
        }
    };
    tokio::select! {
        () = node_events => {}
        () = clusters => {}
        () = node_sets => {}
    }
}
