//! The web dashboard under `/dashboard/`, if flurm.conf has `Dashboard=yes`.
//!
//! The page's files are public and contain no cluster data. Everything under `api/` is answered for
//! the user of a JWT or a session token, or whom the site's proxy names.

mod api;
mod error;
mod files;
pub(super) mod goodput;
mod rpc;
pub(super) mod sign_in;
pub(super) mod storage;

use flurm_model::{Cluster, Storage};
use flurm_query::inspect::{ErrorKind, NodeMap, QueryError, Reply, node_gpus};
use flurm_rt::{Clock, Env};
use http::{StatusCode, header};
use serde_json::json;

use self::api::Resource;
use crate::auth::Verified;
use crate::controller::http::required_caller;
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::controller::{events, inspect, own_job};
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
        Some("sign-in") => Box::pin(sign_in::redeem(controller, &request)).await,
        Some("sign-out") => Box::pin(sign_in::sign_out(controller, &request)).await,
        Some(resource) => query(controller, resource, &request).await.unwrap_or_else(|error| error),
    }
}

async fn query<E: Env>(
    controller: &Controller<E>,
    resource: &str,
    request: &Request,
) -> Result<Response, Response> {
    let caller = required_caller(controller, request).await?;
    let now = controller.env().clock().wall();
    let resource = api::parse(resource, &|name| request.query(name), now).map_err(api::failure)?;
    Box::pin(answer(controller, &caller, resource, request)).await.map_err(api::failure)
}

async fn answer<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    resource: Resource,
    request: &Request,
) -> Result<Response, QueryError> {
    let uid = caller.identity.uid;
    let _admitted = match resource {
        // The query layer counts its own queries.
        Resource::Query(_) | Resource::Explain(_) => None,
        Resource::JobUsage(_) | Resource::JobOutput(_) => Some(own_job::admit(controller, uid)?),
        _ => Some(controller.queries().admission.admit(uid)?),
    };
    Ok(match resource {
        Resource::Query(query) => match inspect::answer(controller, caller, &query).await? {
            Reply::NodeMap(map) => node_map(controller, map).await?,
            reply => Response::json(StatusCode::OK, &reply),
        },
        Resource::JobUsage(id) => {
            Response::json(StatusCode::OK, &own_job::usage(controller, caller.identity, &id).await?)
        }
        Resource::JobOutput(query) => Response::json(
            StatusCode::OK,
            &own_job::output(controller, caller.identity, &query).await?,
        ),
        Resource::Explain(id) => {
            Response::json(StatusCode::OK, &inspect::forecast(controller, caller, id).await?)
        }
        Resource::Report(report) => {
            Response::json(StatusCode::OK, &storage::answer(controller, caller, report).await?)
        }
        Resource::Viewer => viewer(controller, caller).await,
        Resource::Reservations => rpc::reservations(controller, caller).await?,
        Resource::Licenses => rpc::licenses(controller, caller).await?,
        Resource::Qos => {
            let rows = flurm_query::dashboard::qos(&controller.cluster());
            Response::json(StatusCode::OK, &json!({ "rows": rows }))
        }
        Resource::Action(action) => rpc::act(controller, caller, request, action).await,
    })
}

/// Adds the nodes' GPUs, for which the released reply has no fields.
async fn node_map<E: Env>(
    controller: &Controller<E>,
    map: NodeMap,
) -> Result<Response, QueryError> {
    let complete = move |cluster: &Cluster| {
        let (gpus, allocated) = node_gpus(cluster, &map);
        let mut reply = json!(Reply::NodeMap(map));
        (reply["gpus"], reply["gpus_allocated"]) = (gpus.into(), allocated.into());
        reply
    };
    let reply = scan(controller, Cluster::nodes_count, complete).await;
    let reply =
        reply.ok_or_else(|| QueryError::new(ErrorKind::Internal, "could not read the nodes"))?;
    Ok(Response::json(StatusCode::OK, &reply))
}

/// Tells the page which controls to offer. The handlers of the RPCs decide what is permitted.
async fn viewer<E: Env>(controller: &Controller<E>, caller: &Verified) -> Response {
    let user = controller.setup().users().user_by_id(caller.identity.uid).await.ok().flatten();
    let (cluster, identity) = (controller.cluster(), caller.identity);
    let viewer = json!({
        "uid": identity.uid,
        "user": user.map_or_else(|| identity.uid.to_string(), |user| user.name),
        "allows_actions": rpc::allows_actions(controller),
        "is_operator": identity.is_operator(cluster.settings()),
        "is_administrator": identity.is_administrator(cluster.settings()),
        "has_accounting": cluster.settings().recording.storage != Storage::None,
    });
    Response::json(StatusCode::OK, &viewer)
}
