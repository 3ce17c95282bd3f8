//! Serves the requests of `flurm` (see [`crate::admin`]). Any controller takes any request, and
//! forwards those that need the leader.

mod backup;
mod conf;
pub(crate) mod error;
mod files;
mod leader;
mod nodes;
mod status;
mod version;

use flurm_rt::{Clock, Env, Net};

use crate::admin::error::RequestError;
use crate::admin::user::UserRequest;
use crate::admin::{self, Request, json};
use crate::auth::Verified;
use crate::controller::dashboard::{goodput, sign_in};
use crate::controller::state::Controller;
use crate::controller::{inspect, own_job};

pub(crate) use files::compare_with_leader;
pub(crate) use leader::serve_peer;
pub(crate) use status::role_name;
pub(crate) use version::begin_new_cluster;

/// [`super::peers::Forwarded::release`] of a request.
pub(crate) const RELEASE: u16 = 2;
pub(crate) const NO_QUORUM: &str = "the controllers have no quorum; see `flurm status`";

/// Answers an authorized request.
pub(crate) async fn serve<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    request: Result<Request, RequestError>,
    sender: &Verified,
) {
    let uid = sender.identity.uid;
    let reply = match request {
        Err(error) => Err(error.to_string()),
        Ok(Request::Daemon) => json(status::daemon(controller).await),
        Ok(Request::Clock) => json(controller.env().clock().wall().micros()),
        Ok(Request::Status) => json(status::own(controller, uid).await),
        Ok(Request::Files) => json(files::report(controller).await),
        Ok(Request::Daemons) => admin::json_of(status::daemons(controller, uid)),
        Ok(Request::Reload { .. }) => return reload(controller, stream).await,
        Ok(Request::Backup) => return backup::send(controller, stream).await,
        Ok(Request::Inspect(query)) => json(inspect::answer(controller, sender, &query).await),
        Ok(Request::Forecast(id)) => {
            json(Box::pin(inspect::forecast(controller, sender, id)).await)
        }
        Ok(Request::Goodput(query)) => Box::pin(goodput::answer(controller, sender, query)).await,
        Ok(request) => leader::ask(controller, &request, sender).await,
    };
    admin::send_reply::<E>(stream, &reply).await;
}

/// Answers a request that every user may send.
pub(crate) async fn serve_user<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    request: UserRequest,
    sender: &Verified,
) {
    let (caller, admitted) = (sender.identity, own_job::admit(controller, sender.identity.uid));
    let reply = match (request, &admitted) {
        (UserRequest::SignInLink, _) => json(sign_in::issue_link(controller, caller.uid)),
        (UserRequest::Output(query), Ok(_)) => {
            json(own_job::output(controller, caller, &query).await)
        }
        (UserRequest::Output(_), Err(busy)) => json(Err::<(), _>(busy)),
    };
    admin::send_reply::<E>(stream, &reply).await;
}

async fn reload<E: Env>(controller: &Controller<E>, stream: &mut <E::Net as Net>::Stream) {
    let (executable, version) = (controller.executable(), controller.locked().cluster().version());
    let checked = admin::check_installed(executable, version).await;
    let prepared = checked.and_then(|build| {
        executable.prepare_exec().map(|()| build).map_err(RequestError::Executable)
    });
    admin::send_reply::<E>(stream, &admin::json_of(prepared.as_ref())).await;
    if prepared.is_ok() {
        controller.local().retirement.notify();
    }
}
