//! Serves the requests of `flurm` (see [`crate::admin`]).

use std::time::Duration;

use flurm_base::Span;
use flurm_rt::{AsyncRuntime, Clock, Env, Net};

use crate::admin::error::RequestError;
use crate::admin::node::{NodeQuery, NodeRequest};
use crate::admin::{self, Build, Request, json};
use crate::node::job::{attempts, output};
use crate::node::resources::{device_monitor, usage_sampler};
use crate::node::state::NodeDaemon;

/// How long a reload waits for prologs, epilogs, launches and broadcasts to finish.
const BUSY_MAX: Span = Span::secs(90);
/// How long new connections wait in the backlog for one try; well below `MessageTimeout`.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Time to serve them before the next try.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Answers an authorized request. The caller's connection must not count as a session.
pub(crate) async fn serve<E: Env>(
    daemon: &NodeDaemon<E>,
    stream: &mut <E::Net as Net>::Stream,
    request: Result<Request, RequestError>,
) {
    if !matches!(request, Ok(Request::Lease { .. })) {
        daemon.startup().opened().await;
    }
    let reloads = matches!(request, Ok(Request::Reload { .. }));
    let reply = match request {
        Ok(Request::Daemon) => {
            let is_ready = daemon.registrar().is_registered();
            json(admin::describe(daemon.executable(), daemon.setup().started(), is_ready))
        }
        Ok(Request::Clock) => json(daemon.env().clock().wall().micros()),
        Ok(Request::Files) => {
            let dynamic = daemon.dynamic().map(|_| daemon.conf().name.as_str());
            json(admin::drift::of_daemon(daemon.setup(), dynamic).await)
        }
        Ok(Request::Reload { cluster_version }) => {
            admin::json_of(prepare_reload(daemon, cluster_version).await)
        }
        Ok(Request::Lease { holder, witness, action }) => {
            super::lease::serve(daemon, &holder, &witness, action).await
        }
        Ok(_) => Err("this is a node daemon".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    admin::send_reply::<E>(stream, &reply).await;
    if reloads && reply.is_ok() {
        daemon.end();
    }
}

/// Answers a controller's query.
pub(crate) async fn serve_query<E: Env>(
    daemon: &NodeDaemon<E>,
    stream: &mut <E::Net as Net>::Stream,
    request: NodeRequest,
) {
    daemon.startup().opened().await;
    let reply = match request.query {
        _ if request.node.as_str() != daemon.conf().name => {
            Err(format!("this is node {}", daemon.conf().name))
        }
        NodeQuery::RecordedOutput(query) => json(output::read(daemon, &query).await),
        NodeQuery::Usage(job) => json(usage_sampler::series(daemon, job).await),
        NodeQuery::IdleGpus => json(device_monitor::idle_gpus(daemon)),
    };
    admin::send_reply::<E>(stream, &reply).await;
}

/// Answers a request without a credential, which can only renew a lease.
pub(crate) async fn serve_unsigned<E: Env>(
    daemon: &NodeDaemon<E>,
    stream: &mut <E::Net as Net>::Stream,
    body: &[u8],
) {
    admin::send_reply::<E>(stream, &super::lease::serve_unsigned(daemon, body).await).await;
}

/// Stops accepting at a moment when the next executable has nothing to redo.
async fn prepare_reload<E: Env>(
    daemon: &NodeDaemon<E>,
    version: u8,
) -> Result<Build, RequestError> {
    let build = admin::check_installed(daemon.executable(), version).await?;
    let (clock, sessions) = (daemon.env().clock(), daemon.sessions());
    let deadline = clock.monotonic() + BUSY_MAX;
    tracing::info!("finishing the work in progress before reloading");
    while clock.monotonic() < deadline {
        if daemon.background().idle_within::<E>(PAUSE_MAX).await && !sessions.is_closed() {
            sessions.set_closed(true);
            let is_quiet = E::Rt::timeout(PAUSE_MAX, quiesce(daemon)).await.unwrap_or(false);
            let prepared = is_quiet.then(|| daemon.executable().prepare_exec());
            if matches!(prepared, Some(Ok(()))) {
                return Ok(build);
            }
            sessions.set_closed(false);
            prepared.transpose().map_err(RequestError::Executable)?;
        }
        flurm_base::sometimes!("a node was too busy to reload at once");
        E::Rt::sleep(RETRY_PAUSE).await;
    }
    Err(RequestError::NodeBusy)
}

async fn quiesce<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    let is_idle = daemon.sessions().idle_within::<E>(PAUSE_MAX).await
        && daemon.background().idle_within::<E>(PAUSE_MAX).await;
    if !is_idle || daemon.broadcasts().is_busy() {
        return false;
    }
    // The next executable would take a step daemon that does not listen yet for dead.
    for attempt in daemon.live_attempts() {
        for part in attempt.parts().await {
            attempts::wait_for_stepd_start(daemon, &part.dir).await;
        }
    }
    true
}
