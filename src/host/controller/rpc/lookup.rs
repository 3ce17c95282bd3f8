//! Performs the user, group and file lookups that [`flurm_ctld::lookups()`] selects.

use std::path::Path;

use flurm_ctld::{Identity, LookupFailure};
use flurm_rt::{Env, Fs, Ident};
use flurm_wire::Message;

use crate::auth::Verified;
use crate::controller::peers::Forwarded;
use crate::controller::state::Controller;
use crate::log_target::{CONTROLLER_RPC, TRIGGER};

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
) -> Option<(String, Vec<u32>)> {
    let uid =
        flurm_ctld::lookups(message, sender.identity.uid, controller.replica().cluster()).uid?;
    if let Some(user) = sender.user.as_ref().filter(|_| uid == sender.identity.uid) {
        return Some((user.name.clone(), user.groups.clone()));
    }
    match controller.env().ident().user_by_id(uid).await {
        Ok(user) => user.map(|user| (user.name, user.groups)),
        Err(error) => {
            tracing::warn!(target: CONTROLLER_RPC, "could not look up uid {uid}: {error}");
            None
        }
    }
}

/// Performs the remaining lookups, on the leader.
pub(super) async fn resolve<'a, E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &'a Message,
) -> Result<Resolved, LookupFailure<'a>> {
    let env = controller.env();
    let lookups = flurm_ctld::lookups(message, request.uid, controller.replica().cluster());
    for name in lookups.users {
        match env.ident().user_by_name(name).await {
            Ok(Some(_)) => {}
            Ok(None) => return Err(LookupFailure::UnknownUser(name)),
            Err(error) => tracing::warn!("could not look up user {name}: {error}"),
        }
    }
    if let Some(program) = lookups.program
        && !is_executable(env, request.identity(), program).await
    {
        return Err(LookupFailure::NotExecutable);
    }
    let mut named_groups = Vec::new();
    for name in lookups.groups {
        match env.ident().group_id(name).await {
            Ok(Some(gid)) => named_groups.push((name.to_owned(), gid)),
            Ok(None) => return Err(LookupFailure::UnknownGroup(name)),
            Err(error) => return Err(LookupFailure::GroupUnavailable(name, error.to_string())),
        }
    }
    Ok(Resolved { group_names: group_names(controller, request, message).await, named_groups })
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

/// Resolves the group names needed for `AllowGroups`. A gid without a name matches no entry.
async fn group_names<E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    message: &Message,
) -> Vec<String> {
    let groups = {
        let replica = controller.replica();
        flurm_ctld::groups_to_name(message, request.user.as_ref(), replica.cluster())
    };
    let mut names = Vec::with_capacity(groups.len());
    for gid in groups {
        match controller.env().ident().group_name(gid).await {
            Ok(name) => names.extend(name),
            Err(error) => tracing::warn!("could not look up gid {gid}: {error}"),
        }
    }
    names
}
