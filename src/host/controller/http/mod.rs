//! Routes the HTTP requests that arrive on the controller port.

use flurm_rt::Env;
use flurm_wire::AuthBlock;
use http::{StatusCode, header};

use crate::auth::Verified;
use crate::controller::state::Controller;
use crate::http::{Request, Response};
use crate::net::rpc::TRY_AGAIN;

/// Answers a GET or HEAD request.
pub(crate) async fn route<E: Env>(controller: &Controller<E>, request: Request) -> Response {
    match request.path() {
        "/events" => super::events::sse::respond(controller, request).await,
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
    match controller.setup().auth().verify(Some(&block), 0, &[]).await {
        Ok(verified) => Ok(Some(verified)),
        Err(failure) if failure.errno == TRY_AGAIN => {
            Err(Response::text(StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", failure.text)))
        }
        Err(failure) => Err(unauthorized(&format!("invalid token: {}", failure.text))),
    }
}

/// Like [`caller`], for an endpoint that needs a token.
pub(crate) async fn required_caller<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<Verified, Response> {
    let missing = || unauthorized("a token is required; `scontrol token` prints one");
    caller(controller, request).await?.ok_or_else(missing)
}

fn unauthorized(text: &str) -> Response {
    Response::text(StatusCode::UNAUTHORIZED, format!("{text}\n"))
        .with_header(header::WWW_AUTHENTICATE, "Bearer")
}
