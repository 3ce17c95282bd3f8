//! Routes the HTTP requests that arrive on the accounting port.

use flurm_rt::Env;

use crate::dbd::Backend;
use crate::dbd::server::Server;
use crate::http::{Request, Response};

/// Answers a GET or HEAD request.
pub(super) async fn route<E: Env>(
    server: &Server,
    backend: &impl Backend<E>,
    request: Request,
) -> Response {
    Response::not_found()
}
