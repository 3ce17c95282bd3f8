//! The operator's HTTP port: pending work for autoscalers, and a liveness probe.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

use crate::flurm::Partition;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const CONNECTION_MAX: Duration = Duration::from_secs(10);
/// A further connection displaces the oldest.
const OPEN_MAX: usize = 256;
const HEAD_BYTES_MAX: usize = 32 << 10;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

type Series = Family<[(&'static str, String); 2], Gauge>;

/// The latest pending work of each cluster.
#[derive(Clone, Debug, Default)]
pub struct Metrics(Arc<Mutex<BTreeMap<String, Vec<Partition>>>>);

impl Metrics {
    /// Records a cluster's partitions. `None` drops its series, so that no autoscaler acts on
    /// stale values or mistakes an outage for an empty queue.
    pub fn set(&self, cluster: &str, partitions: Option<Vec<Partition>>) {
        let mut clusters = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match partitions {
            Some(partitions) => clusters.insert(cluster.to_owned(), partitions),
            None => clusters.remove(cluster),
        };
    }

    fn encode(&self) -> String {
        let mut registry = Registry::with_prefix("flurm_pending");
        let [jobs, cpus, nodes] = [
            ("jobs", "Pending jobs that more nodes could start"),
            ("cpus", "CPUs that these jobs request"),
            ("nodes", "Nodes that these jobs request"),
        ]
        .map(|(name, help)| {
            let series = Series::default();
            registry.register(name, help, series.clone());
            series
        });
        for (cluster, partitions) in self.0.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            for partition in partitions {
                let labels = [("cluster", cluster.clone()), ("partition", partition.name.clone())];
                jobs.get_or_create(&labels).set(partition.pending_jobs);
                cpus.get_or_create(&labels).set(partition.pending_cpus);
                nodes.get_or_create(&labels).set(partition.pending_nodes);
            }
        }
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry)
            .expect("writing to a string succeeds");
        text
    }

    fn respond(&self, request: &Request<Incoming>) -> Response<String> {
        let mut response = Response::default();
        match request.uri().path() {
            "/metrics" => {
                *response.body_mut() = self.encode();
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(OPEN_METRICS));
            }
            "/livez" => *response.status_mut() = StatusCode::NO_CONTENT,
            _ => *response.status_mut() = StatusCode::NOT_FOUND,
        }
        response
    }

    /// Serves `/metrics` and `/livez` until the process ends.
    pub async fn serve(self, listener: TcpListener) {
        let mut open = VecDeque::<AbortHandle>::new();
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            };
            let metrics = self.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                std::future::ready(Ok::<_, Infallible>(metrics.respond(&request)))
            });
            let connection = http1::Builder::new()
                .keep_alive(false)
                .max_buf_size(HEAD_BYTES_MAX)
                .serve_connection(TokioIo::new(stream), service);
            let task = tokio::spawn(tokio::time::timeout(CONNECTION_MAX, connection));
            open.retain(|task| !task.is_finished());
            open.push_back(task.abort_handle());
            open.drain(..open.len().saturating_sub(OPEN_MAX)).for_each(|oldest| oldest.abort());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_escaped_and_vanish_with_their_cluster() {
        let metrics = Metrics::default();
        let partition =
            Partition { name: "a\"b".into(), pending_jobs: 2, pending_cpus: 8, pending_nodes: 3 };
        metrics.set("lab", Some(vec![partition]));
        let text = metrics.encode();
        assert!(text.contains(r#"flurm_pending_cpus{cluster="lab",partition="a\"b"} 8"#), "{text}");
        metrics.set("lab", None);
        assert!(!metrics.encode().contains("lab"));
    }
}
