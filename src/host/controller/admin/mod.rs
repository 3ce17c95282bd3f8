//! Serves the requests of `flurm` (see [`crate::admin`]). Any controller takes any request, and
//! forwards those that need the leader.

mod backup;
mod conf;
mod nodes;
mod status;
mod version;

use std::time::Duration;

use flurm_base::Span;
use flurm_rt::{AsyncRuntime, Clock, Env, Net};

use crate::admin::{self, Json, Request, json};
use crate::auth::Verified;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::state::Controller;
use crate::controller::{digest, inspect};

pub(crate) use status::role_name;
pub(crate) use version::begin_new_cluster;

/// [`Forwarded::release`] of a request.
pub(crate) const RELEASE: u16 = 2;
/// How long the leader may take.
const LEADER_WAIT: Span = Span::secs(60);
const LEADER_RETRY: Duration = Duration::from_millis(50);
pub(crate) const NO_QUORUM: &str = "the controllers have no quorum; see `flurm status`";

/// Answers an authorized request.
pub(crate) async fn serve<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    request: Result<Request, String>,
    sender: &Verified,
) {
    let uid = sender.identity.uid;
    let reply = match request {
        Err(text) => Err(text),
        Ok(Request::Daemon) => json(status::daemon(controller).await),
        Ok(Request::Clock) => json(controller.env().clock().wall().0),
        Ok(Request::Status) => json(status::own(controller, uid).await),
        Ok(Request::Daemons) => status::daemons(controller, uid).and_then(json),
        Ok(Request::Reload { .. }) => return reload(controller, stream).await,
        Ok(Request::Backup) => return backup::send(controller, stream).await,
        Ok(Request::Inspect(query)) => json(inspect::answer(controller, sender, &query).await),
        Ok(request) => through_leader(controller, &request, uid).await,
    };
    admin::send_reply::<E>(stream, &reply).await;
}

async fn reload<E: Env>(controller: &Controller<E>, stream: &mut <E::Net as Net>::Stream) {
    let (executable, version) = (controller.executable(), controller.replica().cluster().version());
    let checked = admin::check_installed(executable, version).await;
    let prepared = checked.and_then(|build| executable.prepare_exec().map(|()| build));
    admin::send_reply::<E>(stream, &prepared.as_ref().map_err(String::clone).and_then(json)).await;
    if prepared.is_ok() {
        controller.retirement().ring();
    }
}

async fn through_leader<E: Env>(controller: &Controller<E>, request: &Request, uid: u32) -> Json {
    let body = serde_json::to_vec(request).expect("a request can be written as JSON");
    let forwarded = Forwarded::between_peers(uid, RELEASE, body);
    let (clock, raft) = (controller.env().clock(), controller.raft());
    let deadline = clock.monotonic() + controller.hold_max();
    while clock.monotonic() < deadline {
        let answer = match raft.leader() {
            Some(leader) if leader.id == raft.status().id => {
                serve_peer(controller, &forwarded).await
            }
            Some(leader) => match raft.forward(leader.id, forwarded.encode(), LEADER_WAIT).await {
                Ok(bytes) => ForwardedAnswer::decode(&bytes)?,
                Err(flurm_raft::ForwardError::Unknown) => {
                    return Err(
                        "the leader did not reply; the request may have taken effect".into()
                    );
                }
                Err(_) => ForwardedAnswer::NotLeader,
            },
            None => ForwardedAnswer::NotLeader,
        };
        match answer {
            ForwardedAnswer::Reply { body, .. } => {
                return serde_json::from_slice(&body).map_err(|error| error.to_string())?;
            }
            ForwardedAnswer::NotLeader => E::Rt::sleep(LEADER_RETRY).await,
        }
    }
    Err(NO_QUORUM.to_owned())
}

/// Answers a request that needs the leader.
pub(crate) async fn serve_peer<E: Env>(
    controller: &Controller<E>,
    forwarded: &Forwarded,
) -> ForwardedAnswer {
    let request = serde_json::from_slice(&forwarded.body);
    if let Ok(Request::Inspect(query)) = &request {
        return inspect::serve_peer(controller, forwarded, query).await;
    }
    let is_current = controller.raft().read_barrier().await.is_ok();
    if !is_current || controller.leading().is_none() {
        return ForwardedAnswer::NotLeader;
    }
    let reply = match request {
        Ok(Request::Verify) => match digest::verify(controller).await {
            Some(verification) => json(verification),
            None => return ForwardedAnswer::NotLeader,
        },
        Ok(Request::Finalize) => version::finalize(controller, forwarded.uid).await.and_then(json),
        Ok(Request::Nodes | Request::ChangeNodes { .. })
            if !controller.replica().cluster().is_configured() =>
        {
            return ForwardedAnswer::NotLeader;
        }
        Ok(Request::Nodes) => nodes::list(controller).await,
        Ok(Request::ChangeNodes { nodes, action }) => {
            match Box::pin(nodes::change(controller, &nodes, &action, forwarded.uid)).await {
                Some(reply) => reply,
                None => return ForwardedAnswer::NotLeader,
            }
        }
        Ok(Request::ConfApply) => {
            let Some(_counted) = controller.leader_requests().try_enter() else {
                return ForwardedAnswer::NotLeader;
            };
            Box::pin(conf::apply(controller)).await
        }
        Ok(Request::ConfDiff) => conf::diff(controller).await,
        Ok(Request::ConfHistory) => conf::history(controller).await,
        Ok(Request::ConfRollbackConfirmed { number, replaces }) => {
            conf::rollback(controller, Some(number), Some(replaces), forwarded.uid).await
        }
        Ok(Request::ConfRollback(number)) => {
            conf::rollback(controller, number, None, forwarded.uid).await
        }
        Ok(_) | Err(_) => Err("the leader does not know the request; it is older".to_owned()),
    };
    let body = serde_json::to_vec(&reply).expect("a JSON value can be written");
    ForwardedAnswer::Reply { msg_type: admin::MSG_TYPE, body }
}
