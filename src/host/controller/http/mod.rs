//! Routes the HTTP requests that arrive on the controller port.

mod monitoring;
mod slurm_metrics;

use flurm_rt::Env;
use flurm_wire::{AuthBlock, Errno};
use http::{StatusCode, header};

use crate::auth::{Unverified, Verified};
use crate::controller::dashboard;
use crate::controller::state::Controller;
use crate::http::{Request, Response};

/// Answers a request.
pub(crate) async fn route<E: Env>(controller: &Controller<E>, request: Request) -> Response {
    match request.path() {
        "/livez" | "/healthz" => monitoring::live(controller).await,
        "/readyz" => monitoring::ready(controller, &request).await,
        crate::metrics::PATH => monitoring::scrape(controller, &request).await,
        "/events" => super::events::sse::respond(controller, request).await,
        "/" => slurm_metrics::root(),
        path if path.starts_with("/metrics") => slurm_metrics::serve(controller, &request).await,
        path if dashboard::owns(path) => dashboard::serve(controller, request).await,
        _ => Response::not_found(),
    }
}

/// Verifies the request's JWT as that of an RPC. Returns `None` if it has none, and the response
/// to send if it is not valid.
pub(crate) async fn caller<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<Option<Verified>, Response> {
    let Some(token) = request.token() else { return Ok(None) };
    let username = request.header("x-slurm-user-name").map(str::to_owned);
    let block = AuthBlock::Jwt { token: Some(token.to_owned()), username };
    controller.setup().auth().verify(Some(&block), 0, &[]).await.map(Some).map_err(refusal)
}

/// The response to a token that could not be verified.
pub(crate) fn refusal(failure: Unverified) -> Response {
    match failure.errno == Errno::EAGAIN {
        true => Response::text(StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", failure.text)),
        false => unauthorized(&format!("invalid token: {}", failure.text)),
    }
}

/// Like [`caller`], for an endpoint that needs a token.
pub(crate) async fn required_caller<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<Verified, Response> {
    if dashboard::owns(request.path())
        && let Some(viewer) = Box::pin(dashboard::sign_in::viewer(controller, request)).await?
    {
        return Ok(viewer);
    }
    caller(controller, request).await?.ok_or_else(token_required)
}

fn token_required() -> Response {
    unauthorized("a token is required; `scontrol token` prints one")
}

pub(crate) fn unauthorized(text: &str) -> Response {
    Response::text(StatusCode::UNAUTHORIZED, format!("{text}\n"))
        .with_header(header::WWW_AUTHENTICATE, "Bearer")
}
