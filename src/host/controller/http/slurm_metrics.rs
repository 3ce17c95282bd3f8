//! slurmctld's index pages and metrics endpoints, and the access check of everything under
//! `/metrics`.

use std::fmt::Write as _;

use flurm_conf::Conf;
use flurm_query::metrics::{Endpoint, MetricsAccess, Scrape, Sources};
use flurm_rt::{AsyncRuntime, Clock, Env};
use http::StatusCode;

use super::{refusal, required_caller, token_required};
use crate::controller::job_counters;
use crate::controller::state::Controller;
use crate::http::{Request, Response};

/// The content type of all of slurmctld's responses. Prometheus reads it as its text format.
const CONTENT_TYPE: &str = "text/plain";

/// Answers `/`.
pub(super) fn root() -> Response {
    let text = "flurmctld endpoints:\n  \
        '/readyz': whether the controller can serve requests\n  \
        '/livez': whether the controller is running\n  \
        '/healthz': the same as /livez\n  \
        '/metrics': the list of metrics endpoints\n";
    Response::bytes(StatusCode::OK, CONTENT_TYPE, text)
}

/// Answers `/metrics` and the paths below it that slurmctld has.
pub(super) async fn serve<E: Env>(controller: &Controller<E>, request: &Request) -> Response {
    let path = request.path();
    let response = match Endpoint::ALL.into_iter().find(|endpoint| endpoint.path() == path) {
        Some(endpoint) => scrape(controller, request, endpoint).await,
        None if path == "/metrics" => authorize(controller, request).await.map(|()| index()),
        None => Err(Response::not_found()),
    };
    response.unwrap_or_else(|refusal| refusal)
}

/// Verifies a token with the keys of `SlurmctldHttpAuthParameters`, or else with those of RPCs.
pub(super) async fn monitoring_uid<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<u32, Response> {
    let (setup, files) = (controller.setup(), controller.setup().files());
    let caller = match &files.metrics_keys {
        Some(keys) => {
            let token = request.token().ok_or_else(token_required)?;
            let user_name = request.header("x-slurm-user-name");
            setup.auth().verify_jwt_with(keys, token, user_name).await.map_err(refusal)?
        }
        None => required_caller(controller, request).await?,
    };
    Ok(caller.identity.uid)
}

/// Checks that metrics are enabled and that the caller may read them. The error is the response.
pub(super) async fn authorize<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<(), Response> {
    let (setup, files) = (controller.setup(), controller.setup().files());
    let access = MetricsAccess::of(&files.conf);
    if !access.is_enabled(&files.flurm) {
        return Err(disabled());
    }
    if !access.needs_token() {
        return Ok(());
    }
    let uid = monitoring_uid(controller, request).await?;
    if setup.auth().is_slurm_user(uid) {
        return Ok(());
    }
    match setup.users().current_user(uid).await {
        Ok(Some(user)) if access.lists(&user.name) => Ok(()),
        Ok(_) => Err(Response::text(
            StatusCode::FORBIDDEN,
            "only root, SlurmUser and the users in MetricsAuthUsers may read the metrics\n",
        )),
        Err(error) => Err(unavailable(&format!("could not look up uid {uid}: {error}"))),
    }
}

async fn scrape<E: Env>(
    controller: &Controller<E>,
    request: &Request,
    endpoint: Endpoint,
) -> Result<Response, Response> {
    let conf = controller.setup().conf();
    if !MetricsAccess::of(&conf).is_enabled(&controller.setup().flurm()) {
        return Err(disabled());
    }
    let standby = Standby::of(request).ok_or_else(|| {
        Response::text(StatusCode::BAD_REQUEST, "standby must be `redirect` or `empty`\n")
    })?;
    let status = controller.raft().status();
    // As in Slurm, the token is checked by the controller that the client is sent to.
    if status.leading().is_none() && standby == Standby::Redirect {
        let leader = status.leader.map(|leader| leader.id).filter(|id| *id != status.id);
        let position = leader.and_then(|id| controller.setup().position_of(id));
        return Ok(redirect(&conf, position, endpoint));
    }
    authorize(controller, request).await?;
    job_counters::poll(controller);
    let (estimates, now) = (controller.estimates(), controller.env().clock().wall());
    let scrape = job_counters::read(controller, |replica, counters| {
        let (cluster, diagnostics) = (replica.cluster(), &mut *replica.diagnostics().lock());
        let sources = Sources { cluster, counters, diagnostics, now };
        Scrape::take(endpoint, sources)
    });
    let text = match (scrape.await, standby) {
        (Some(scrape), _) => {
            let text = E::Rt::spawn_blocking(move || scrape.render(&estimates)).await;
            text.map_err(|error| unavailable(&error.to_string()))?
        }
        (None, Standby::Empty) => String::new(),
        (None, Standby::Redirect) => return Err(unavailable("this controller no longer leads")),
    };
    Ok(Response::bytes(StatusCode::OK, CONTENT_TYPE, text))
}

/// The answer of a follower, selected by the query parameter `standby`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standby {
    /// A redirect to the leader, as from a backup slurmctld.
    Redirect,
    /// No series, so that a scrape of all controllers counts everything once.
    Empty,
}

impl Standby {
    fn of(request: &Request) -> Option<Self> {
        match request.query("standby").as_deref() {
            None | Some("redirect") => Some(Self::Redirect),
            Some("empty") => Some(Self::Empty),
            Some(_) => None,
        }
    }
}

/// Redirects to the `SlurmctldHost` at `position`.
fn redirect(conf: &Conf, position: Option<usize>, endpoint: Endpoint) -> Response {
    let Some(leader) = position.and_then(|position| conf.controllers.get(position)) else {
        return unavailable("no SlurmctldHost leads at the moment; see `flurm status`");
    };
    let (host, port, path) = (&leader.addr, conf.slurmctld_ports.first, endpoint.path());
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    Response::see_other(&format!("http://{host}:{port}{path}"))
}

fn index() -> Response {
    let mut text = String::from("flurmctld metrics endpoints:\n");
    let slurm = Endpoint::ALL.map(|endpoint| (endpoint.path(), endpoint.summary()));
    let own = ("/metrics/flurm", "Raft, latencies and backlogs of this controller");
    for (path, summary) in slurm.into_iter().chain([own]) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  '{path}': {summary}");
    }
    Response::bytes(StatusCode::OK, CONTENT_TYPE, text)
}

fn disabled() -> Response {
    let text = "metrics are disabled; set MetricsType=metrics/openmetrics in slurm.conf\n";
    Response::text(StatusCode::NOT_FOUND, text)
}

fn unavailable(text: &str) -> Response {
    Response::text(StatusCode::SERVICE_UNAVAILABLE, format!("{text}\n"))
}
