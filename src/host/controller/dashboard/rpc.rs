//! The listings and actions that are one RPC each, made as the viewer.

use flurm_query::dashboard::{self, Action, ActionError};
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_rt::Env;
use flurm_wire::Message;
use http::StatusCode;
use serde_json::json;

use crate::auth::Verified;
use crate::controller::rpc::route::call_as;
use crate::controller::state::Controller;
use crate::http::{Request, Response};

/// The word of `SlurmctldParameters` that allows actions.
const OPT_IN: &str = "dashboard_actions";
/// A page of another site can send this header only after a preflight request, which is refused.
const ACTION_HEADER: &str = "x-flurm-action";

pub(super) fn allows_actions<E: Env>(controller: &Controller<E>) -> bool {
    controller.setup().conf().slurmctld_parameters.has(OPT_IN)
}

pub(super) async fn reservations<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
) -> Result<Response, QueryError> {
    match call_as(controller, caller, &Message::RequestReservationInfo(Default::default())).await {
        Message::ResponseReservationInfo(listing) => {
            let rows = dashboard::reservations(&listing.reservations);
            Ok(Response::json(
                StatusCode::OK,
                &json!({ "rows": rows, "now": listing.last_update.0 }),
            ))
        }
        other => Err(refusal(&other)),
    }
}

pub(super) async fn licenses<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
) -> Result<Response, QueryError> {
    match call_as(controller, caller, &Message::RequestLicenseInfo(Default::default())).await {
        Message::ResponseLicenseInfo(listing) => {
            let rows = dashboard::licenses(&listing.licenses);
            Ok(Response::json(StatusCode::OK, &json!({ "rows": rows })))
        }
        other => Err(refusal(&other)),
    }
}

fn refusal(reply: &Message) -> QueryError {
    match Action::outcome(reply) {
        Err(ActionError::Denied(text)) => QueryError::new(ErrorKind::Denied, text),
        Err(error) => QueryError::new(ErrorKind::Unavailable, error.to_string()),
        Ok(()) => QueryError::new(ErrorKind::Unavailable, "the controller sent no listing"),
    }
}

/// Carries out an action, if the site allows them and the request is the dashboard's own.
pub(super) async fn act<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    request: &Request,
    action: Result<Action, ActionError>,
) -> Response {
    if !allows_actions(controller) {
        let text = format!("actions are off; SlurmctldParameters={OPT_IN} enables them\n");
        return Response::text(StatusCode::FORBIDDEN, text);
    }
    // A proxy may add the token to every request of a browser, as it would a cookie.
    let is_same_origin = request.header("sec-fetch-site").is_none_or(|it| it == "same-origin");
    if !is_same_origin || request.header(ACTION_HEADER).is_none() {
        return Response::text(StatusCode::FORBIDDEN, "cross-site requests are refused\n");
    }
    let action = match action {
        Ok(action) => action,
        Err(error) => return Response::text(StatusCode::BAD_REQUEST, format!("{error}\n")),
    };
    match Action::outcome(&call_as(controller, caller, action.request()).await) {
        Ok(()) => Response::text(StatusCode::OK, "done\n"),
        Err(ActionError::Denied(text)) => Response::text(StatusCode::FORBIDDEN, text + "\n"),
        Err(error) => Response::text(StatusCode::CONFLICT, format!("{error}\n")),
    }
}
