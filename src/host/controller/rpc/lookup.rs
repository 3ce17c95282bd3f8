//! Performs the user, group and file lookups that [`flurm_ctld::lookups()`] selects.
//!
//! A request is refused if a lookup fails, because policies depend on the results.

use std::path::Path;

use flurm_base::RequestKey;
use flurm_ctld::{Identity, LookupFailure};
use flurm_rt::{Env, Fs};
use flurm_wire::Message;

use super::error::HandlerError;
use crate::auth::Verified;
use crate::controller::leader::owners::allowed_groups;
use crate::controller::peers::Forwarded;
use crate::controller::state::Controller;
use crate::log_target::TRIGGER;

/// Lookup results for the fields of the same names in [`flurm_ctld::Request`].
pub(super) struct Resolved {
    pub(super) group_names: Vec<String>,
    pub(super) named_groups: Vec<(String, u32)>,
}

/// Resolves [`flurm_ctld::Lookups::uid`] to a name and gids: from the sender's credential if it has
/// them, or else from the name service. Runs on the replica that received the request.
pub(super) async fn user_of<E: Env>(
    controller: &Controller<E>,
    message: &Message,
    sender: &Verified,
) -> Result<Option<(String, Vec<u32>)>, HandlerError> {
    let caller = sender.identity.uid;
    let uid = flurm_ctld::lookups(message, caller, controller.locked().cluster()).uid;
    let Some(uid) = uid else { return Ok(None) };
    if let Some(user) = sender.user.as_ref().filter(|_| uid == caller) {
        return Ok(Some((user.name.clone(), user.groups.clone())));
    }
    match controller.setup().users().current_user(uid).await {
        Ok(user) => Ok(user.map(|user| (user.name, user.groups))),
        Err(_) if needs_no_lookup(controller, uid, sender.key) => Ok(None),
        Err(error) => Err(HandlerError::UserLookup { uid, source: error }),
    }
}

/// Whether a request can be decided without the name service. No policy restricts root and
/// SlurmUser, as which nodes report, and the retry of an accepted submission is not checked again.
fn needs_no_lookup<E: Env>(controller: &Controller<E>, uid: u32, key: Option<RequestKey>) -> bool {
    controller.setup().auth().is_slurm_user(uid)
        || flurm_ctld::is_accepted(key, controller.locked().cluster())
}

/// Performs the remaining lookups, on the leader.
pub(super) async fn resolve<'a, E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &'a Message,
) -> Result<Resolved, LookupFailure<'a>> {
    let (env, users) = (controller.env(), controller.setup().users());
    let lookups = flurm_ctld::lookups(message, request.uid, controller.locked().cluster());
    for name in lookups.users {
        match users.user_ids(name).await {
            Ok(Some(_)) => {}
            Ok(None) => return Err(LookupFailure::UnknownUser(name)),
            Err(error) => return Err(LookupFailure::Unavailable(format!("user {name}: {error}"))),
        }
    }
    if let Some(program) = lookups.program
        && !is_executable(env, request.identity(), program).await
    {
        return Err(LookupFailure::NotExecutable);
    }
    let mut named_groups = Vec::new();
    for name in lookups.groups {
        match users.group_id(name).await {
            Ok(Some(gid)) => named_groups.push((name.to_owned(), gid)),
            Ok(None) => return Err(LookupFailure::UnknownGroup(name)),
            Err(error) => return Err(LookupFailure::GroupUnavailable(name, error.to_string())),
        }
    }
    Ok(Resolved { group_names: group_names(controller, request, message).await?, named_groups })
}

async fn is_executable<E: Env>(env: &E, caller: Identity, program: &str) -> bool {
    match env.fs().access(Path::new(program)).await {
        Ok(file) => caller.may_execute(file.uid, file.unix_mode),
        Err(error) => {
            tracing::info!(target: TRIGGER, uid = caller.uid, "trigger program {program}: {error}");
            false
        }
    }
}

/// Resolves the group names needed for `AllowGroups`.
async fn group_names<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &Message,
) -> Result<Vec<String>, LookupFailure<'static>> {
    let groups = {
        let replica = controller.locked();
        flurm_ctld::groups_to_name(message, request.user.as_ref(), replica.cluster())
    };
    match allowed_groups(controller, &groups).await {
        // A missing name grants nothing.
        Err(_) if needs_no_lookup(controller, request.uid, request.key()) => Ok(Vec::new()),
        found => found.map_err(|error| LookupFailure::Unavailable(error.to_string())),
    }
}
