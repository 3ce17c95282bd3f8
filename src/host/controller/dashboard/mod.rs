//! The read-only web dashboard under `/dashboard/`, if flurm.conf has `Dashboard=yes`.
//!
//! The page's files are public and contain no cluster data. Everything under `api/` needs a JWT,
//! and is answered by the query layer for the token's user.

mod api;
mod files;

use flurm_rt::Env;
use http::{StatusCode, header};

use crate::controller::http::required_caller;
use crate::controller::state::Controller;
use crate::controller::{events, inspect};
use crate::http::{Request, Response};

const PREFIX: &str = "/dashboard";

/// Whether a path belongs to the dashboard.
pub(crate) fn owns(path: &str) -> bool {
    path.strip_prefix(PREFIX).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Answers a request for a path that the dashboard [`owns`].
pub(crate) async fn serve<E: Env>(controller: &Controller<E>, request: Request) -> Response {
    if !controller.setup().flurm().dashboard {
        let text = "the dashboard is off; Dashboard=yes in flurm.conf enables it\n";
        return Response::text(StatusCode::NOT_FOUND, text);
    }
    let Some(path) = request.path().strip_prefix("/dashboard/") else {
        // Relative, because a reverse proxy may have removed a prefix.
        return Response::text(StatusCode::FOUND, "").with_header(header::LOCATION, "dashboard/");
    };
    match path.strip_prefix("api/") {
        None => files::get(path),
        // The same as `/events`, so that a reverse proxy need expose only one prefix.
        Some("events") => events::sse::respond(controller, request).await,
        Some(resource) => query(controller, resource, &request).await.unwrap_or_else(|error| error),
    }
}

async fn query<E: Env>(
    controller: &Controller<E>,
    resource: &str,
    request: &Request,
) -> Result<Response, Response> {
    let caller = required_caller(controller, request).await?;
    let query = api::parse(resource, &|name| request.query(name)).map_err(api::failure)?;
    let reply = inspect::answer(controller, &caller, &query).await.map_err(api::failure)?;
    Ok(Response::json(StatusCode::OK, &reply))
}
