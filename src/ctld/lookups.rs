//! Selects the user, group and file lookups that a request needs. The host performs them.

use flurm_model::{Cluster, Refusal};
use flurm_wire::records::{JobDesc, UpdateReservation};
use flurm_wire::{Errno, Message};

use crate::access;
use crate::admin::trigger;
use crate::job::submit::owner_uid;
use crate::job::update;
use crate::requests::table::needs;

/// The subject of a request's lookups. If it names no user, the caller is looked up where MCS
/// labels restrict what they see.
#[derive(Clone, Copy)]
pub(crate) enum Needs<'a> {
    Nothing,
    Caller,
    /// The caller's groups, if a partition has `AllowGroups`.
    CallerGroups,
    /// The owner of a new job, with their groups. All components of a hetjob have the same.
    Owner(Option<&'a JobDesc>),
    /// This user, with their groups.
    User(u32),
    /// The groups that are stored with the job.
    UpdatedJob(&'a JobDesc),
    /// The users and groups that it names.
    NewReservation(&'a UpdateReservation),
    /// Those, and the caller.
    UpdatedReservation(&'a UpdateReservation),
    TriggerProgram,
}

/// The lookups that must precede the decision on a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lookups<'a> {
    /// The uid to resolve into [`crate::Request::user`]: the owner of a submitted job, or the caller
    /// if permissions depend on their name or groups. [`groups_to_name`] builds on the result.
    pub uid: Option<u32>,
    /// User names that must exist.
    pub users: Vec<&'a str>,
    /// Group names to resolve into [`crate::Request::named_groups`].
    pub groups: Vec<&'a str>,
    /// A trigger program to check with [`crate::Identity::may_execute`].
    pub program: Option<&'a str>,
}

/// A lookup result that causes the request to be refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupFailure<'a> {
    /// The user does not exist.
    UnknownUser(&'a str),
    /// The group does not exist.
    UnknownGroup(&'a str),
    /// The name service failed for the group, with this error.
    GroupUnavailable(&'a str, String),
    /// The program is missing, or the caller may not execute it.
    NotExecutable,
    /// The name service failed; the text names the entry and the error.
    Unavailable(String),
}

impl LookupFailure<'_> {
    /// The refusal of `message`. For a new reservation's unknown user, Slurm has no error number.
    pub fn refusal_of(self, message: &Message) -> Refusal {
        match (&self, message) {
            (Self::UnknownUser(_), Message::RequestCreateReservation(_)) => {
                Refusal { errno: Errno::SLURM_ERROR, ..self.into() }
            }
            _ => self.into(),
        }
    }
}

impl From<LookupFailure<'_>> for Refusal {
    fn from(failure: LookupFailure<'_>) -> Self {
        let (user, group) = (Errno::ESLURM_USER_ID_MISSING, Errno::ESLURM_GROUP_ID_MISSING);
        match failure {
            LookupFailure::UnknownUser(name) => Self::new(user, format!("unknown user {name}")),
            LookupFailure::UnknownGroup(name) => Self::new(group, format!("unknown group {name}")),
            LookupFailure::GroupUnavailable(name, error) => {
                Self::new(group, format!("could not look up group {name}: {error}"))
            }
            LookupFailure::Unavailable(text) => {
                Self::new(Errno::EAGAIN, format!("could not look up {text}"))
            }
            LookupFailure::NotExecutable => Errno::ESLURM_ACCESS_DENIED.into(),
        }
    }
}

/// Returns the lookups that `message` needs.
pub fn lookups<'a>(message: &'a Message, caller_uid: u32, cluster: &Cluster) -> Lookups<'a> {
    let (needs, mut lookups) = (needs(message), Lookups::default());
    lookups.uid = match needs {
        Needs::Owner(desc) => desc.map(|desc| owner_uid(desc, caller_uid)),
        Needs::User(uid) => Some(uid),
        Needs::Caller | Needs::UpdatedReservation(_) => Some(caller_uid),
        Needs::Nothing
        | Needs::CallerGroups
        | Needs::UpdatedJob(_)
        | Needs::NewReservation(_)
        | Needs::TriggerProgram => {
            (cluster.settings().mcs.shown || is_for_groups(message, cluster)).then_some(caller_uid)
        }
    };
    if let Needs::TriggerProgram = needs {
        lookups.program = trigger::program_of(message);
    }
    if let Needs::NewReservation(change) | Needs::UpdatedReservation(change) = needs {
        lookups.users = names(change.users.as_deref()).collect();
        lookups.groups = names(change.groups.as_deref()).filter(|name| !name.is_empty()).collect();
    }
    lookups
}

/// Splits a reservation's list of names and strips the `+` and `-` prefixes.
fn names(list: Option<&str>) -> impl Iterator<Item = &str> {
    let entries = list.unwrap_or("").split(',').filter(|entry| !entry.is_empty());
    entries.map(|entry| entry.trim_start_matches(['+', '-']))
}

/// Returns the gids to check against `AllowGroups`: the job owner's, or the caller's
/// for a listing. `user` is the result of looking up [`Lookups::uid`].
pub fn groups_to_name(
    message: &Message,
    user: Option<&(String, Vec<u32>)>,
    cluster: &Cluster,
) -> Vec<u32> {
    if !access::uses_allow_groups(cluster) {
        return Vec::new();
    }
    match needs(message) {
        Needs::Owner(_) | Needs::User(_) | Needs::CallerGroups => {
            user.map(|(_, groups)| groups.clone())
        }
        Needs::UpdatedJob(desc) => {
            let found = update::target_of(desc, cluster).and_then(|target| target.find(cluster));
            found.ok().map(|(_, job)| job.spec.groups.clone())
        }
        Needs::Nothing
        | Needs::Caller
        | Needs::NewReservation(_)
        | Needs::UpdatedReservation(_)
        | Needs::TriggerProgram => None,
    }
    .unwrap_or_default()
}

/// Returns whether the reply is filtered by the caller's groups (`AllowGroups`).
pub fn is_for_groups(message: &Message, cluster: &Cluster) -> bool {
    matches!(needs(message), Needs::CallerGroups) && access::uses_allow_groups(cluster)
}
