//! The probes, metrics and dashboard of the controllers.

use flurm_query::metrics::Endpoint;
use flurm_wire::Message;
use flurm_wire::messages::TokenRequest;

use super::{Client, Jobs, require};
use crate::cluster;

/// Statuses that send the client to another controller, or ask it to wait.
const TRANSIENT: [u16; 3] = [303, 429, 503];

pub(super) async fn run(client: &mut Client, jobs: &Jobs) -> Result<(), String> {
    let token =
        match client.session.request(&Message::RequestAuthToken(TokenRequest::default())).await {
            Message::ResponseAuthToken(reply) => reply.token.unwrap_or_default(),
            other => return Err(format!("no token was issued: {other:?}")),
        };
    let job = format!("/dashboard/api/job?id={}", jobs.held);
    let metrics = Endpoint::ALL.map(|endpoint| (endpoint.path(), 200, ""));
    let pages = [
        ("/", 200, "/readyz"),
        ("/livez", 204, ""),
        ("/readyz?verbose", 200, "quorum"),
        ("/metrics", 200, "/metrics/flurm"),
        ("/metrics/flurm", 200, "# TYPE flurm_"),
        ("/metrics/partitions", 200, "partition=\"main\""),
        ("/metrics/nodes", 200, "node=\"n1\""),
        ("/dashboard/", 200, "<html"),
        ("/dashboard/api/jobs?filter=name~queried&limit=9", 200, jobs.name.as_str()),
        (job.as_str(), 200, jobs.name.as_str()),
        ("/dashboard/api/job", 400, "`id` is missing"),
        ("/missing", 404, ""),
    ];
    for (path, status, expected) in pages.into_iter().chain(metrics) {
        let (found, text) = get(client, path, &token).await;
        let is_right = found == status && text.contains(expected);
        require(is_right, || format!("{path} lacks {status} or {expected}: {text:.600}"))?;
    }
    let (status, _) = get(client, "/dashboard/api/summary", "invalid").await;
    require(status == 401, || format!("an invalid token got the status {status}"))
}

/// Asks random controllers until one gives a final response.
async fn get(client: &mut Client, path: &str, token: &str) -> (u16, String) {
    let cluster = cluster::current().expect("clients run within a cluster");
    loop {
        for _ in &cluster.controllers {
            let at = client.ctx.rng.below(cluster.controllers.len() as u64) as usize;
            let server = (cluster.controllers[at], cluster.client_port);
            match client.session.http("GET", server, path, token).await {
                // A probe fails while there is no quorum.
                Some((500, _)) if path.starts_with("/readyz") || path == "/livez" => {}
                Some(response) if !TRANSIENT.contains(&response.0) => return response,
                _ => {}
            }
        }
        client.pause().await;
    }
}
