//! Routes the HTTP requests that arrive on the node daemon's port.

use flurm_rt::Env;

use crate::http::{Request, Response};
use crate::node::NodeDaemon;

/// Answers a GET or HEAD request.
pub(crate) async fn route<E: Env>(daemon: &NodeDaemon<E>, request: Request) -> Response {
    Response::not_found()
}
