//! Applies the permission table of [`flurm_access`] to a request before it is dispatched.

use flurm_access::{Endpoint, Level};
use flurm_base::slurm::CONFIG_REQUEST_SLURMD;
use flurm_conf::Parameters;
use flurm_model::reservation_flags::SKIP;
use flurm_model::{Cluster, Refusal, Settings};
use flurm_wire::{Errno, Message};

use crate::access::identity::Identity;
use crate::job::update;

/// `sdiag --reset` (`STAT_COMMAND_RESET`).
pub(crate) const STATS_RESET: u16 = 0;

/// Authorizes a request that the leader serves, as far as that needs no lookup.
///
/// # Errors
/// The request has no rule, the caller's level is too low, or the caller may not update the job.
pub fn authorize(caller: Identity, message: &Message, cluster: &Cluster) -> Result<(), Refusal> {
    check_level(caller, caller.level(cluster.settings()), message)?;
    // Job submit plugins run next and skip a job that does not exist, so it must exist already.
    if let Message::RequestUpdateJob(desc) = message {
        update::updatable_target(caller, desc, cluster)?;
    }
    Ok(())
}

/// Authorizes a request that any controller answers itself. `slurm_uid` and `parameters`
/// (`SlurmctldParameters`) come from the local slurm.conf, because a controller without a quorum
/// may have no replicated settings.
///
/// # Errors
/// The request has no rule, the caller's level is too low, or configless mode is disabled.
pub fn authorize_local(
    caller: Identity,
    message: &Message,
    settings: &Settings,
    slurm_uid: u32,
    parameters: &Parameters,
) -> Result<(), Refusal> {
    if matches!(message, Message::RequestConfig(_)) && !parameters.has("enable_configless") {
        return Err(Refusal::from(Errno::ESLURM_CONFIGLESS_DISABLED));
    }
    let level = if caller.uid == slurm_uid { Level::SlurmUser } else { caller.level(settings) };
    check_level(caller, level, message)
}

/// The refusal of a request that this controller does not serve.
pub(crate) fn unsupported(message: &Message) -> Refusal {
    let text = format!("{} is not supported by this controller", message.name());
    Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text)
}

fn check_level(caller: Identity, level: Level, message: &Message) -> Result<(), Refusal> {
    let rule = Endpoint::Controller.rule(message.msg_type()).ok_or_else(|| unsupported(message))?;
    let uses_option = match message {
        Message::RequestStatsInfo(query) => query.command_id == STATS_RESET,
        Message::RequestConfig(query) => query.flags & CONFIG_REQUEST_SLURMD != 0,
        Message::RequestKillJobs(kill) => kill.admin_comment.is_some(),
        Message::RequestUpdateJob(desc) => update::acting_user(desc, caller) != caller,
        Message::RequestUpdateReservation(change) => {
            change.flags != SKIP || change.users.is_some() || change.groups.is_some()
        }
        _ => false,
    };
    rule.check_level(level, uses_option).map_err(Refusal::from)
}
