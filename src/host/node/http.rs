//! Routes the HTTP requests that arrive on the node daemon's port: probes and metrics.

use flurm_query::metrics::MetricsAccess;
use flurm_rt::Env;
use futures_util::future::BoxFuture;
use http::StatusCode;

use crate::http::{Request, Response};
use crate::metrics::probe::{self, Checks, require};
use crate::node::{NodeDaemon, metrics};

const INDEX: &str = "flurmd endpoints:\n  /livez\n  /healthz\n  /readyz\n  /metrics/flurm\n";

/// Answers a GET or HEAD request.
pub(crate) async fn route<E: Env>(daemon: &NodeDaemon<E>, request: Request) -> Response {
    match request.path() {
        "/" => Response::text(StatusCode::OK, INDEX),
        "/livez" | "/healthz" => probe::verdict(true),
        "/readyz" => {
            // Like slurmd, which has no tokens to ask for.
            let is_verbose = probe::is_verbose(&request) && daemon.setup().conf().private_data == 0;
            let readiness = &daemon.metrics().readiness;
            readiness.check(daemon.env(), checks(daemon.clone())).await.response(is_verbose)
        }
        crate::metrics::PATH => scrape(daemon).await,
        _ => Response::not_found(),
    }
}

async fn scrape<E: Env>(daemon: &NodeDaemon<E>) -> Response {
    let conf = daemon.setup().conf();
    let access = MetricsAccess::of(&conf);
    if !access.is_enabled(&daemon.setup().flurm()) {
        let text = "metrics are disabled; set MetricsType=metrics/openmetrics in slurm.conf\n";
        return Response::text(StatusCode::NOT_FOUND, text);
    }
    if access.needs_token() {
        let text = "PrivateData or MetricsAuthUsers requires a token, and flurmd has no key to \
                    verify one; set MetricsParameters=ignore_private_data and no MetricsAuthUsers\n";
        return Response::text(StatusCode::FORBIDDEN, text);
    }
    let checks = daemon.metrics().readiness.sample(daemon.env(), checks(daemon.clone())).await;
    metrics::page(daemon, &checks).await.into_response()
}

fn checks<E: Env>(daemon: NodeDaemon<E>) -> BoxFuture<'static, Checks> {
    Box::pin(async move {
        let auth = probe::check_auth(daemon.setup()).await;
        let reason = "no controller has accepted the registration, so launches are refused";
        let registered = require(daemon.registrar().is_registered(), reason);
        Checks(vec![("registered", registered), ("auth", auth)])
    })
}
